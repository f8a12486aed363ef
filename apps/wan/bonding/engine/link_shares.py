"""Which links get new flows, or hosts, in what proportion. A far worse link gets none while a better one has room."""

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, NamedTuple, TypeVar

K = TypeVar("K")
# A new flow gets at least this share of a full link.
FULL_LINK_SHARE: Final = 0.25
# A link takes part if it offers this share of the best one, and adds at most so much round-trip time.
FLOW_SHARE, HOST_SHARE, EXTRA_RTT_MS = 0.25, 1 / 3, 50.0
# Another link replaces the usual one if it is better by this factor.
MIN_GAIN: Final = 1.2
# The proxy starts a transfer on the link that is fastest for this size and so many round trips.
SHORT_BITS, SHORT_ROUND_TRIPS = 800_000, 4
# MPTCP gives each subflow this much at a time, and a transfer ends only when the slowest has delivered it.
TURN_BITS, STALL_S = 512_000, 0.3
# A transfer uses all links once it has lasted this multiple of what they may delay its end.
PATIENCE: Final = 10


class Offer(NamedTuple):
    """A working, unmetered link in one direction. ``stalls``: it pauses at times, as LTE does."""

    name: str
    rate_bps: float
    rtt_ms: float
    load_bps: float = 0.0
    stalls: bool = False

    @property
    def free_bps(self) -> float:
        """What a new flow can expect."""
        return max(self.rate_bps - self.load_bps, FULL_LINK_SHARE * self.rate_bps)


def flow_shares(offers: Sequence[Offer]) -> dict[str, float]:
    """Return the weights of links for flows that begin together. A single flow takes the first.

    Args:
        offers: first the link that all flows would take otherwise.

    >>> flow_shares([Offer("fibre", 30e6, 20), Offer("dsl", 10e6, 30), Offer("satellite", 20e6, 600)])
    {'fibre': 30000000.0, 'dsl': 10000000.0}
    """
    usual = offers[0]
    is_full = usual.free_bps <= FULL_LINK_SHARE * usual.rate_bps

    def is_alike(each: Offer, other: Offer) -> bool:
        return each.rtt_ms <= other.rtt_ms + EXTRA_RTT_MS and each.stalls <= other.stalls

    allowed = [each for each in offers if is_full or is_alike(each, usual)]
    best = max(allowed, key=lambda each: each.free_bps * (MIN_GAIN if each is usual else 1))
    others = (
        each for each in allowed if each.free_bps >= FLOW_SHARE * best.free_bps and is_alike(each, best)
    )
    return {each.name: each.free_bps for each in (best, *others)}


def transfer_start(offers: Sequence[Offer]) -> tuple[str, float]:
    """Return the link for a short transfer, and after how many seconds all links make it no slower.

    Args:
        offers: first the usual link.

    >>> name, after_s = transfer_start([Offer("fibre", 30e6, 20), Offer("lte", 10e6, 150)])
    >>> name, round(after_s, 1)
    ('fibre', 1.6)
    >>> transfer_start([Offer("fibre", 30e6, 20), Offer("lte", 5e6, 150)])
    ('fibre', inf)
    """

    def duration_s(each: Offer, bits: float, round_trips: int) -> float:
        return round_trips * each.rtt_ms / 1000 + bits / each.rate_bps + STALL_S * each.stalls

    best = min(
        offers,
        key=lambda each: (
            duration_s(each, SHORT_BITS, SHORT_ROUND_TRIPS) / (MIN_GAIN if each is offers[0] else 1)
        ),
    )
    lag_s = max(duration_s(each, TURN_BITS, 1) for each in offers) - duration_s(best, TURN_BITS, 1)
    added_bps = sum(each.rate_bps for each in offers if each is not best)
    # Small and slow links stall a transfer for longer than they save.
    extra_ms = max(each.rtt_ms for each in offers) - best.rtt_ms
    is_harmful = added_bps < FLOW_SHARE * best.rate_bps and extra_ms > EXTRA_RTT_MS
    return best.name, inf if is_harmful else PATIENCE * lag_s


def interleaved(weights: Mapping[K, float], count: int) -> list[K]:
    """Return a sequence in which every stretch has the keys in about the proportion of their weights.

    >>> "".join(interleaved({"a": 2, "b": 1}, 6))
    'abaaba'
    """
    credits, total, sequence = dict.fromkeys(weights, 0.0), sum(weights.values()), []
    for _ in range(count):
        for key, weight in weights.items():
            credits[key] += weight
        sequence.append(chosen := max(credits, key=credits.__getitem__))
        credits[chosen] -= total
    return sequence


def host_shares(weights: Mapping[K, float], working: Sequence[K], count: int) -> tuple[K, ...]:
    """Return the provider for each of ``count`` groups of hosts. A failure moves only that provider's groups.

    >>> ["".join(host_shares(dict.fromkeys("abc", 1), working, 6)) for working in ("abc", "ac")]
    ['abcabc', 'aacacc']
    """
    substitutes = iter(interleaved({key: weights[key] for key in working}, count))
    return tuple(key if key in working else next(substitutes) for key in interleaved(weights, count))
