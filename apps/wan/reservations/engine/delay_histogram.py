"""Delay distributions that can be added up: counts by bucket, on a fixed logarithmic grid."""

import math
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

FIRST_MS, STEP = 0.1, 1.05
MAX_BUCKET: Final = 220
# Pairs of bucket and count, ascending.
Histogram = Sequence[Sequence[int]]


def bucket_of(delay_ms: float) -> int:
    """Return the first bucket whose upper bound is at least the delay."""
    return min(MAX_BUCKET, math.ceil(math.log(max(delay_ms, FIRST_MS) / FIRST_MS, STEP)))


def upper_ms(bucket: int) -> float:
    """Return the upper bound of a bucket."""
    return round(FIRST_MS * STEP**bucket, 3)


def merged(histograms: Iterable[Histogram]) -> Histogram:
    """Return the sum of histograms."""
    counts: Counter[int] = Counter()
    for histogram in histograms:
        for bucket, count in histogram:
            counts[bucket] += count
    return sorted(counts.items())


def percentile_ms(histogram: Histogram, percent: float) -> float | None:
    """Return an upper bound of a percentile, at most one step too high; ``None`` without values."""
    remaining = sum(count for _, count in histogram) * percent / 100
    for bucket, count in histogram:
        remaining -= count
        if remaining <= 0:
            return upper_ms(bucket)
    return None
