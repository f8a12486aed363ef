"""Locks on any backend: a key that names its holder, and expires unless it is renewed by compare-and-set."""

import os
import secrets
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from typing import Final

from nfvportal.sdk.store.contract import (
    RETRY_S,
    Backend,
    LockTimeoutError,
    StoreError,
    StoreUnavailableError,
    UncertainWriteError,
    VersionConflictError,
    Write,
)

# The holder counts from before its request, and allows for a cluster whose clocks run faster.
SAFE_TTL_RATIO: Final = 0.9
UNCERTAIN_MAX: Final = 3


@dataclass
class Lock:
    """A lock is lost when it cannot be renewed in time, so check ``is_held`` before each step.

    Attributes:
        token: a fencing token, higher for each new holder.
        until_s: when it is lost without a renewal, on the monotonic clock.
    """

    key: str
    ttl_s: float
    token: int = 0
    until_s: float = 0.0

    @property
    def is_held(self) -> bool:
        """Whether this client holds the lock now. It does not use the network."""
        return time.monotonic() < self.until_s


@contextmanager
def holding(backend: Backend, lock: Lock, wait_s: float, timeout_s: float) -> Iterator[None]:
    """Acquire a lock, renew it in a thread, and release it. If the release fails, the lock expires."""
    holder, stop = _Holder(backend, lock, timeout_s), threading.Event()
    holder.acquire(time.monotonic() + wait_s)
    renewer = threading.Thread(target=holder.renew, args=(stop,), name="store lock", daemon=True)
    renewer.start()
    try:
        yield
    finally:
        stop.set()
        renewer.join()
        lock.until_s = 0.0
        with suppress(StoreError):
            holder.write(None, min(timeout_s, lock.ttl_s))


class _Holder:
    def __init__(self, backend: Backend, lock: Lock, timeout_s: float) -> None:
        self._backend, self._lock, self._timeout_s = backend, lock, timeout_s
        self._name = f"{socket.gethostname()} {os.getpid()} {secrets.token_hex(8)}"
        self._version = 0

    def acquire(self, deadline_s: float) -> None:
        lock, uncertain_count = self._lock, 0
        while True:
            self._version = 0
            try:
                until_s = self.write(self._name, self._timeout_s)
            except VersionConflictError:
                with suppress(StoreUnavailableError):  # the next write reports a lasting outage
                    self._wait_until_free(deadline_s)
                continue
            except UncertainWriteError:
                if (uncertain_count := uncertain_count + 1) < UNCERTAIN_MAX:
                    continue  # if it took effect, the next write finds our name
                raise
            if time.monotonic() < until_s:
                lock.token, lock.until_s = self._version, until_s
                return
            if time.monotonic() >= deadline_s:
                raise LockTimeoutError(f"acquiring {lock.key!r} took longer than its ttl_s")

    def _wait_until_free(self, deadline_s: float) -> None:
        key = self._lock.key
        with closing(self._backend.updates(key, self._timeout_s)) as updates:
            while time.monotonic() < deadline_s:
                entries, is_snapshot = next(updates)
                if (is_snapshot or key in entries) and entries.get(key) is None:
                    return
        raise LockTimeoutError(f"another client holds {key!r}")

    def renew(self, stop: threading.Event) -> None:
        lock = self._lock
        while (
            not stop.wait(max(RETRY_S, lock.until_s - time.monotonic() - 0.65 * lock.ttl_s)) and lock.is_held
        ):
            try:
                until_s = self.write(self._name, min(self._timeout_s, lock.ttl_s / 4))
            except VersionConflictError:
                until_s = 0.0
            except StoreError:
                continue
            if lock.is_held:  # a lost lock stays lost
                lock.until_s = until_s

    def write(self, value: str | None, timeout_s: float) -> float:
        """Write the key unless it is another holder's; return until when that write protects the lock."""
        lock = self._lock
        while True:
            until_s = time.monotonic() + lock.ttl_s * SAFE_TTL_RATIO
            write = Write(lock.key, value, self._version, lock.ttl_s if value else None)
            try:
                self._version = self._backend.write(write, timeout_s)
            except VersionConflictError as conflict:
                if conflict.current is None or conflict.current.value != self._name:
                    raise
                self._version = conflict.current.version  # an uncertain write of ours took effect
            else:
                return until_s
