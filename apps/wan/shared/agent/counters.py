"""The growth of kernel counters between two readings."""

from collections.abc import Mapping
from typing import TypeVar

Key = TypeVar("Key")


def growth(before: Mapping[Key, int], now: Mapping[Key, int]) -> dict[Key, int]:
    """Return the counters that have grown. One that has shrunk was removed, and has started again.

    >>> growth({"a": 5, "b": 5, "c": 5}, {"a": 7, "b": 5, "c": 1, "d": 3})
    {'a': 2, 'c': 1, 'd': 3}
    """
    grown = {
        key: value - before[key] if value >= before.get(key, value + 1) else value
        for key, value in now.items()
    }
    return {key: value for key, value in grown.items() if value}
