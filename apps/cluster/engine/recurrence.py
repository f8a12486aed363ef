"""What only shows over time: leadership that moves on and on, and members whose network comes and goes. Pure.

Source: incident reports of etcd (#12959, #14893) and dledger (#25). Each moment by itself looks almost well there.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from apps.cluster.engine.values import Finding, FindingKind, Pair, Snapshot

WINDOW_S: Final = 60.0
OFTEN: Final = 3
FLAP_WITHIN_S: Final = 20.0  # two outages this close are flapping already


@dataclass(frozen=True, slots=True)
class Past:
    """What happened lately, in epoch seconds; older moments are passed over.

    Args:
        led: moments at which somebody began to lead, with the name.
        falls: path (from, to) -> moments at which packets stopped to pass.
    """

    led: Sequence[tuple[float, str]] = ()
    falls: Mapping[Pair, Sequence[float]] = field(default_factory=dict)


def is_same_leadership(before: Sequence[object], after: Sequence[object]) -> bool:
    """Return whether two observations of (leader, term) show no election. A term of ``None`` or 0 is unknown."""
    return before[0] == after[0] and (before[1] == after[1] or not before[1] or not after[1])


def recurring(snapshot: Snapshot, past: Past, now_s: float) -> Iterator[Finding]:
    """Yield what happened repeatedly within the last minute and goes on. Complexity: linear."""
    since_s = now_s - WINDOW_S
    led = [(at_s, name) for at_s, name in past.led if since_s < at_s <= now_s]
    leaders = [name for _, name in led]
    if _goes_on([at_s for at_s, _ in led], now_s):
        says = (
            f"The leader changed {len(leaders)} times within a minute, most recently to {leaders[-1]}. "
            "Client requests fail during each election."
        )
        names = tuple(name for name in snapshot.names if name in leaders)
        yield Finding(FindingKind.OSCILLATING_LEADERSHIP, names, (), says, None, True)
    lately = {
        pair: [at_s for at_s in falls if since_s < at_s <= now_s]
        for pair, falls in past.falls.items()
        if {*pair} <= {*snapshot.names}
    }
    often = {pair: len(falls) for pair, falls in lately.items() if _flaps(falls, now_s)}
    if often:
        # Whoever has the trouble is on most of the paths that come and go; the others are only its peers.
        counts = {name: sum(name in pair for pair in often) for name in snapshot.names}
        worst = tuple(name for name, count in counts.items() if count == max(counts.values()))
        pairs = tuple(pair for pair in often if {*pair} & {*worst})
        says = f"Connectivity of {' and '.join(worst)} is flapping: {max(often.values())} outages within a minute."
        if not snapshot.variant.pre_vote:
            says += " Without pre-vote, a member that rejoins forces an election."
        yield Finding(FindingKind.FLAPPING_MEMBER, worst, pairs, says, False, False)


def _flaps(falls: Sequence[float], now_s: float) -> bool:
    is_rapid = len(falls) == 2 and falls[1] - falls[0] <= FLAP_WITHIN_S
    return _goes_on(falls, now_s, 2 if is_rapid else OFTEN)


def _goes_on(moments: Sequence[float], now_s: float, often: int = OFTEN) -> bool:
    """Return whether something happens often; it is over after twice the longest pause that it made."""
    if len(moments) < often:
        return False
    return now_s - moments[-1] <= 2 * max(later - earlier for earlier, later in pairwise(moments))
