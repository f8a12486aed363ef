"""Lets the open dashboards of a large network share one computation."""

import threading
import time
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

T = TypeVar("T")
# A result is reused for this many times the CPU time that it took.
REUSE_FACTOR: Final = 25
MAX_AGE_S: Final = 10.0


class SharedResult(Generic[T]):
    """Of one process. Threads that ask while a result is computed wait for it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._results: dict[Hashable, tuple[float, T]] = {}

    def get(self, key: Hashable, compute: Callable[[], T]) -> T:
        """Return a recent result with this key, or a new one. Callers must not change it."""
        with self._lock:
            self._results = {name: each for name, each in self._results.items() if each[0] > time.monotonic()}
            if key not in self._results:
                began_s = time.thread_time()
                result = compute()
                age_s = min(MAX_AGE_S, REUSE_FACTOR * (time.thread_time() - began_s))
                self._results[key] = time.monotonic() + age_s, result
            return self._results[key][1]
