"""Chooses a link for each leg of a slice and a place for its chain, or finds the nearest demand that fits.

A slice has at most two legs with a few links each, so every combination is examined.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from itertools import product
from math import ceil, inf, log, prod
from typing import Final, NamedTuple

from nfvportal.common.inputs.values import format_rate

MIN_RATE_BPS: Final = 10_000
# A suggested objective must still fit after the next measurement.
MARGIN: Final = 1.1
MAX_REASONS: Final = 4
# By percentile: the multiple of a link's jitter that is added to its lowest round-trip time.
JITTER_FACTORS: Final = {50: 1, 95: 2, 99: 3}
FRAME_BITS: Final = 1514 * 8


@dataclass(frozen=True, slots=True)
class Demand:
    """The negotiable fields of a request."""

    guaranteed_bps: int
    reverse_guaranteed_bps: int | None = None
    max_bps: int | None = None
    latency_ms: float | None = None
    loss_ratio: float | None = None
    requires_encryption: bool = False

    @property
    def rates_bps(self) -> tuple[int, int]:
        """The guarantees to the destination, and back."""
        return self.guaranteed_bps, self.reverse_guaranteed_bps or self.guaranteed_bps

    @property
    def chain_bps(self) -> int:
        """The rate that the chain must sustain."""
        return self.max_bps or self.guaranteed_bps


@dataclass(frozen=True, slots=True)
class Link:
    """A working link. ``free_bps`` is free throughout the slice's window: to the destination, and back."""

    name: str
    free_bps: tuple[float, float]
    latency_ms: float
    loss_ratio: float = 0
    is_encrypted: bool = False
    is_metered: bool = False


@dataclass(frozen=True, slots=True)
class Place:
    """Where the chain could run, and the resource that limits its rate. The default stands for no chain."""

    name: str = ""
    latency_ms: float = 0
    max_rate_bps: float = inf
    resource: str = "cpu"


@dataclass(frozen=True, slots=True)
class Path:
    """One link per leg, and the chain's place."""

    links: tuple[Link, ...]
    place: Place

    @property
    def latency_ms(self) -> float:
        """The predicted round trip."""
        return sum(link.latency_ms for link in self.links) + self.place.latency_ms

    @property
    def loss_ratio(self) -> float:
        """The predicted round-trip loss."""
        return round(1 - prod(1 - link.loss_ratio for link in self.links), 9)

    @property
    def names(self) -> list[str]:
        """The names of its links and place."""
        return [link.name for link in self.links] + ([self.place.name] if self.place.name else [])


class Shortage(NamedTuple):
    """Why a demand does not fit, and the nearest one that does."""

    resource: str
    reason: str
    nearest: Demand | None = None


def link_latency_ms(
    rtt_ms: float, jitter_ms: float, capacities_bps: Sequence[float], percentile: int
) -> float:
    """Return the round trip of a saturated link, where a packet waits for one other frame in each direction."""
    return (
        rtt_ms
        + JITTER_FACTORS[percentile] * jitter_ms
        + sum(1000 * FRAME_BITS / bps for bps in capacities_bps)
    )


def admit(
    demand: Demand, legs: Sequence[Sequence[Link]], places: Sequence[Place], current: Collection[str] = ()
) -> Path | Shortage:
    """Return the best path: the fewest moves from the ``current`` names, the fewest metered links, the lowest latency.

    Each leg needs a link, and there must be a place.
    """

    def rank(path: Path) -> tuple[int, int, float]:
        moves = sum(name not in current for name in path.names)
        return moves, sum(link.is_metered for link in path.links), path.latency_ms

    paths = sorted((Path(links, place) for links in product(*legs) for place in places), key=rank)
    for path in paths:
        if not shortages(demand, path):
            return path
    paths.sort(key=lambda path: _distance(demand, _relaxed(demand, path)))
    found = list(dict.fromkeys(each for path in paths for each in shortages(demand, path)))
    reason = "; ".join(each.reason for each in found[:MAX_REASONS])
    return Shortage(found[0].resource, reason, _relaxed(demand, paths[0]))


def shortages(demand: Demand, path: Path) -> list[Shortage]:
    """Return everything that keeps a demand from a path."""
    found, place, route = [], path.place, " and ".join(path.names)
    for link in path.links:
        if demand.requires_encryption and not link.is_encrypted:
            found.append(Shortage("encryption", f"{link.name} is not encrypted"))
        for wanted_bps, free_bps, end in zip(
            demand.rates_bps, link.free_bps, ("destination", "source"), strict=True
        ):
            if wanted_bps > free_bps:
                free = format_rate(_floor_bps(free_bps))
                found.append(Shortage("bandwidth", f"{link.name} has {free} free towards the {end}"))
                break
    if demand.chain_bps > place.max_rate_bps:
        most = format_rate(_floor_bps(place.max_rate_bps))
        found.append(Shortage(place.resource, f"{place.name} can run the functions at up to {most}"))
    if demand.latency_ms is not None and path.latency_ms > demand.latency_ms:
        found.append(Shortage("latency", f"the round trip over {route} takes {path.latency_ms:.1f} ms"))
    if demand.loss_ratio is not None and path.loss_ratio > demand.loss_ratio:
        found.append(Shortage("loss", f"the loss over {route} is {100 * path.loss_ratio:.3g} %"))
    return found


def _relaxed(demand: Demand, path: Path) -> Demand | None:
    """Return the demand, weakened only where the path requires it; ``None`` if the path is full."""

    def within(wanted_bps: int, *limits_bps: float) -> int:
        return wanted_bps if wanted_bps <= min(limits_bps) else _floor_bps(min(limits_bps))

    chain_bps = within(demand.chain_bps, path.place.max_rate_bps)
    max_bps = demand.max_bps and chain_bps
    forward = within(demand.rates_bps[0], chain_bps, *(link.free_bps[0] for link in path.links))
    reverse = within(demand.rates_bps[1], max_bps or inf, *(link.free_bps[1] for link in path.links))
    if min(forward, reverse) < MIN_RATE_BPS:
        return None
    if demand.latency_ms is not None and path.latency_ms > demand.latency_ms:
        demand = replace(demand, latency_ms=ceil(path.latency_ms * MARGIN))
    if demand.loss_ratio is not None and path.loss_ratio > demand.loss_ratio:
        demand = replace(demand, loss_ratio=min(1, ceil(path.loss_ratio * MARGIN * 1000) / 1000))
    return replace(
        demand,
        guaranteed_bps=forward,
        reverse_guaranteed_bps=reverse if demand.reverse_guaranteed_bps or reverse != forward else None,
        max_bps=max_bps,
        requires_encryption=demand.requires_encryption and all(link.is_encrypted for link in path.links),
    )


def _distance(wanted: Demand, offered: Demand | None) -> tuple[float, float]:
    """Giving up encryption comes last. Otherwise, half the rate counts as much as twice the latency or loss."""
    if offered is None:
        return inf, inf
    rates = zip((*wanted.rates_bps, wanted.chain_bps), (*offered.rates_bps, offered.chain_bps), strict=True)
    factors = (
        max(before / after for before, after in rates),
        (offered.latency_ms or 1) / (wanted.latency_ms or 1),
        (offered.loss_ratio or 1e-6) / (wanted.loss_ratio or 1e-6),
    )
    return wanted.requires_encryption != offered.requires_encryption, sum(map(log, factors))


def _floor_bps(rate_bps: float) -> int:
    return max(0, int(rate_bps // MIN_RATE_BPS)) * MIN_RATE_BPS
