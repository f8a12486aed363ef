"""The HTB classes of the reservations on one link.

HTB sends a class that is within its rate at once, so reserved traffic does not wait for best effort.
"""

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from apps.wan.reservations.engine.grants import Grant
from apps.wan.shared.agent.queue_layout import Lane

MIN_QUEUE_BYTES: Final = 4 * 1514
MAX_QUEUE_BYTES: Final = 1 << 30
# Of the link, for a reservation that is granted nothing. HTB keeps a class's debt as time, so at a lower rate one
# packet would still block it long after its guarantee is back.
FLOOR_SHARE: Final = 0.001


class ReservedClass(NamedTuple):
    """The settings of one class. On a backup link it has the whole guarantee, so a failover need not wait for tc."""

    slot: int
    rate_bps: int
    ceil_bps: int
    limit_bytes: int
    is_in_use: bool


def reserved_classes(lane: Lane, link_bps: int, grants: Mapping[int, Grant]) -> Iterator[ReservedClass]:
    """Yield a class for each reservation that may use the link, which is shaped to ``link_bps``."""
    link = lane.line
    for each in lane.reservations:
        if link.name in each.demand.links:
            rate_bps, is_in_use = each.demand.rates.sent_by(lane.sender), False
            if (grant := grants.get(each.demand.number)) and grant.link == link.name:
                floor_bps = min(rate_bps, max(8, int(link_bps * FLOOR_SHARE)))
                rate_bps, is_in_use = max(floor_bps, grant.rates.sent_by(lane.sender)), True
            ceil_bps = min(link_bps, each.maximum.sent_by(lane.sender))
            limit_bytes = min(MAX_QUEUE_BYTES, max(MIN_QUEUE_BYTES, int(rate_bps * each.queue_ms / 8000)))
            yield ReservedClass(each.slot, min(rate_bps, ceil_bps), ceil_bps, limit_bytes, is_in_use)
