"""The packet marks of reserved traffic. A mark is also the number of its routing table."""

from typing import Final

from apps.wan.engine.reservations import MAX_PER_PAIR
from apps.wan.formats.gateway_spec import MAX_PAIR_NUMBER, PairSpec

MARKS: Final = range(0x4D000000, 0x4D000000 + MAX_PER_PAIR * (MAX_PAIR_NUMBER + 1))
# Replaces the mark after routing, since VXLAN routes its outer packet by the mark of the inner one.
ROUTED_MARK: Final = MARKS.stop
IS_RESERVED: Final = f"meta mark {MARKS[0]:#x}-{MARKS[-1]:#x}"


def mark_of(pair: PairSpec, slot: int) -> int:
    """Return a reservation's mark. A headquarters shares marks between pairs, because routing rules are a list."""
    return MARKS[slot + (MAX_PER_PAIR * pair.number if pair.side == "a" else 0)]
