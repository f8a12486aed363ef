"""Separates the engine's byte ratio into coverage and duplicates.

The engine divides the bytes that the observed subflows carried by the progress of the data sequence number. That ratio
exceeds 1 when a sender repeats data on another subflow, when both sides of a NAT are observed, and by a fraction of a
percent through the estimate's correction for sampling. It is therefore not a share, and is never shown as one.
"""


def coverage_ratio(carried_ratio: float | None) -> float | None:
    """Return the share of a connection's bytes that was observed, 0..1.

    >>> coverage_ratio(0.6), coverage_ratio(1.001), coverage_ratio(None)
    (0.6, 1.0, None)
    """
    return None if carried_ratio is None else min(carried_ratio, 1.0)


def duplicate_ratio(carried_ratio: float | None) -> float | None:
    """Return the share of the observed bytes that were duplicates, 0..1; a lower bound if subflows were missed.

    >>> duplicate_ratio(0.6), duplicate_ratio(2.0), duplicate_ratio(None)
    (0.0, 0.5, None)
    """
    return None if carried_ratio is None else 1.0 - 1.0 / max(carried_ratio, 1.0)
