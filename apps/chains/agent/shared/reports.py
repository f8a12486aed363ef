"""The statistics in a device's reports."""

from collections.abc import Mapping, Sequence
from typing import Final

BINS: Final = 32


def percentile(ordered: Sequence[float], ratio: float) -> float | None:
    """Return the value that ``ratio`` of a sorted sequence do not exceed; ``None`` of an empty one."""
    return round(ordered[min(int(len(ordered) * ratio), len(ordered) - 1)], 2) if ordered else None


def bins_of(latencies_us: Sequence[float]) -> list[int] | None:
    """Return a histogram: bin i counts 2^i up to 2^(i+1) microseconds; ``None`` of no latencies.

    >>> bins_of([0, 1.5, 2, 1000])[:10]
    [2, 1, 0, 0, 0, 0, 0, 0, 0, 1]
    """
    if not latencies_us:
        return None
    bins = [0] * BINS
    for latency_us in latencies_us:
        bins[min((int(latency_us) | 1).bit_length(), BINS) - 1] += 1
    return bins


class OverflowShares:
    """Divides the frames that found the receive rings full among the paths, in proportion to their traffic.

    The kernel counts those frames without showing them, so a path's share is an estimate.
    """

    def __init__(self) -> None:
        self._shares: dict[int, float] = {}
        self._read: Mapping[int | None, int] = {}
        self._overflows = 0

    def update(self, overflows: int, read: Mapping[int | None, int]) -> dict[int, int]:
        """Return each path's share so far. Both arguments are totals; ``None`` stands for frames without a path."""
        grown = {path: max(0, count - self._read.get(path, 0)) for path, count in read.items()}
        each = 0.0
        if total := sum(grown.values()):
            each, self._overflows = (overflows - self._overflows) / total, overflows
        self._read = read
        self._shares = {
            path: self._shares.get(path, 0) + each * count
            for path, count in grown.items()
            if path is not None
        }
        return {path: round(share) for path, share in self._shares.items()}
