"""Availability, and arithmetic on spans of time."""

from collections.abc import Iterable
from dataclasses import dataclass
from math import inf

Span = tuple[float, float]


@dataclass(frozen=True, slots=True)
class Availability:
    """What the failures of a link made of a time.

    Args:
        known_s: how long anybody watched the link, in seconds; nothing is said of the rest.
        down_s: how long it was down.
        failures: from when to when, ascending.
    """

    known_s: float
    down_s: float
    failures: tuple[Span, ...]

    @property
    def ratio(self) -> float | None:
        """Share of the known time in which the link was there; ``None`` when nobody watched."""
        return 1 - self.down_s / self.known_s if self.known_s else None

    @property
    def longest_s(self) -> float:
        """Length of the longest failure."""
        return max((end_s - start_s for start_s, end_s in self.failures), default=0.0)


def availability(failures: Iterable[Span], heard_s: float, window: Span) -> Availability:
    """Return what failures made of a window of time, in O(n log n).

    Failures that overlap are one. Those that reach beyond the window count with their part inside.

    Args:
        failures: from when to when, in any order.
        heard_s: for how long probes came through, to the minute: one that a failure cuts may count in both. Time
            without probes and without a failure is unknown.
        window: from when to when.

    >>> availability([(10, 20), (15, 30), (90, 200)], 100, (0, 100))
    Availability(known_s=100, down_s=30, failures=((10, 30), (90, 100)))
    """
    spans = overlap(failures, [window])
    return Availability(min(heard_s + length_s(spans), window[1] - window[0]), length_s(spans), tuple(spans))


def merged(spans: Iterable[Span]) -> list[Span]:
    """Return spans in ascending order, with those that touch joined and empty ones left out."""
    joined: list[Span] = []
    for start_s, end_s in sorted(each for each in spans if each[0] < each[1]):
        if joined and start_s <= joined[-1][1]:
            start_s, end_s = joined[-1][0], max(joined.pop()[1], end_s)
        joined.append((start_s, end_s))
    return joined


def overlap(first: Iterable[Span], second: Iterable[Span]) -> list[Span]:
    """Return the times that both cover."""
    if not first:  # most links have no failure
        return []
    found, one, other = [], merged(first), merged(second)
    while one and other:
        found.append((max(one[-1][0], other[-1][0]), min(one[-1][1], other[-1][1])))
        (one if one[-1][0] > other[-1][0] else other).pop()
    return merged(found)


def without(spans: Iterable[Span], removed: Iterable[Span]) -> list[Span]:
    """Return the times that only the first cover.

    >>> without([(0, 10), (20, 30)], [(5, 22), (25, 26)])
    [(0, 5), (22, 25), (26, 30)]
    """
    if not spans:
        return []
    ends = [-inf, *(at_s for span in merged(removed) for at_s in span), inf]
    return overlap(spans, zip(ends[::2], ends[1::2], strict=True))


def length_s(spans: Iterable[Span]) -> float:
    """Return the sum of the lengths."""
    return sum(end_s - start_s for start_s, end_s in spans)
