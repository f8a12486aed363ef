"""Lets the open dashboards of a large network share one computation."""

import threading
import time
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

T = TypeVar("T")
# A result is reused for this many times the CPU time that it took.
REUSE_FACTOR: Final = 25
MAX_AGE_S: Final = 20.0


class SharedResult(Generic[T]):
    """Of one process. Threads that ask while a result is renewed get the previous one, so that they stay free."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._results: dict[Hashable, tuple[float, T]] = {}

    def get(self, key: Hashable, compute: Callable[[], T]) -> T:
        """Return a recent result with this key, or a new one. Callers must not change it."""
        known = self._results.get(key)
        if known and self._lock.locked() and time.monotonic() < known[0] + MAX_AGE_S:
            return known[1]
        with self._lock:
            known = self._results.get(key)
            if known is None or known[0] <= time.monotonic():
                began_s = time.thread_time()
                result = compute()
                age_s = min(MAX_AGE_S, REUSE_FACTOR * (time.thread_time() - began_s))
                known = time.monotonic() + age_s, result
                kept = {name: each for name, each in self._results.items() if each[0] > time.monotonic()}
                self._results = kept | {key: known}
            return known[1]
