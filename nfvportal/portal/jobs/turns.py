"""Periodic checks of large tables: each run takes one share of the rows, so that its cost is bounded."""

from collections.abc import Iterable
from math import ceil

from django.core.cache import cache


def next_turn(name: str, ids: Iterable[int], size: int) -> list[int]:
    """Return all ids if there are at most ``size``, and otherwise the next of the shares that together cover them.

    Args:
        name: identifies the check; all workers share its position.
    """
    ordered = sorted(ids)
    if len(ordered) <= size:
        return ordered
    key, share_count = f"turn:{name}", ceil(len(ordered) / size)
    cache.add(key, 0, timeout=None)
    return ordered[cache.incr(key) % share_count :: share_count]
