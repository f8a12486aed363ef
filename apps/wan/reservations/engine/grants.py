"""Bandwidth reservations: which link each one uses, and what it is granted there.

Both gateways run ``allocate`` on the same link states, so they agree without messages.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import attrgetter, le
from typing import Final, NamedTuple

MAX_PER_PAIR: Final = 32
MAX_PRIORITY: Final = 1000
MAX_QUEUE_MS: Final = 1000
MIN_RATE_BPS, MAX_RATE_BPS = 10_000, 10**13
# The rest of a link is for its probes and for best effort.
RESERVABLE_PERCENT: Final = 90
MIN_UNRESERVED_BPS: Final = 250_000


class Rates(NamedTuple):
    """Bandwidth from the branch, and to it."""

    up_bps: int
    down_bps: int

    def sent_by(self, side: str) -> int:
        """Return the rate of the direction in which a gateway sends."""
        return self.up_bps if side == "a" else self.down_bps


@dataclass(frozen=True, slots=True)
class Demand:
    """What a reservation asks for. Older ones have lower numbers; ``links`` are in order of preference."""

    number: int
    priority: int
    links: tuple[str, ...]
    rates: Rates


class Grant(NamedTuple):
    """What a reservation gets. ``link`` is ``None`` if none of its links works."""

    link: str | None
    rates: Rates


def reservable(capacity_bps: int, upload_bps: int | None) -> Rates:
    """Return how much of a link can be reserved."""
    rates = (upload_bps or capacity_bps, capacity_bps)
    return Rates(*(max(0, min(bps * RESERVABLE_PERCENT // 100, bps - MIN_UNRESERVED_BPS)) for bps in rates))


def allocate(
    demands: Iterable[Demand], capacities: Mapping[str, Rates], tiers: Sequence[Collection[str]]
) -> dict[int, Grant]:
    """Return the grant of each demand by number.

    In order of priority, each takes its first link with enough room, or else the link with the most. A demand never
    displaces one of equal priority from the link on which that one is booked.

    Args:
        tiers: sets of usable links, the healthiest first. A demand uses the first that has any of its links.
    """
    room, grants = dict(capacities), {}
    usable = {demand: _usable_links(demand, tiers) for demand in demands}

    def rank(demand: Demand) -> tuple[int, bool, int]:
        return -demand.priority, usable[demand][:1] != demand.links[:1], demand.number

    def place(demand: Demand) -> None:
        offers = (Grant(link, Rates(*map(min, demand.rates, room[link]))) for link in usable[demand])
        link, rates = grants[demand.number] = max(
            offers, key=lambda offer: _coverage(demand, offer), default=Grant(None, Rates(0, 0))
        )
        if link is not None:
            room[link] = Rates(room[link].up_bps - rates.up_bps, room[link].down_bps - rates.down_bps)

    for _, equals in groupby(sorted(usable, key=rank), key=attrgetter("priority")):
        displaced = []
        for demand in equals:
            booked = demand.links[0] if demand.links else ""
            if booked in usable[demand] and all(map(le, demand.rates, room[booked])):
                place(demand)
            else:
                displaced.append(demand)
        for demand in displaced:
            place(demand)
    return grants


def _usable_links(demand: Demand, tiers: Sequence[Collection[str]]) -> tuple[str, ...]:
    return next(filter(None, (tuple(link for link in demand.links if link in tier) for tier in tiers)), ())


def _coverage(demand: Demand, grant: Grant) -> float:
    return min(granted / wanted for granted, wanted in zip(grant.rates, demand.rates, strict=True))
