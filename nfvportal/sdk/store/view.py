"""The store as NFs use it: the methods of ``Store``, none of which waits for the network."""

import math
import threading
from collections.abc import Mapping
from concurrent.futures import Future
from typing import Self
from weakref import WeakSet

from nfvportal.sdk.store.contract import (
    Change,
    Entry,
    Update,
    VersionConflictError,
    Write,
    check_prefix,
    checked_delete,
    checked_put,
)
from nfvportal.sdk.store.locks import Lock


class ChangeFeed:
    """Each loop over it yields the keys that changed since the last loop, in no particular order."""

    def __init__(self, prefix: str) -> None:
        self._prefix = prefix
        self._mutex = threading.Lock()
        self._pending: dict[str, Entry | None] = {}
        self._delivered: set[str] = set()

    def add(self, key: str, entry: Entry | None) -> None:
        """Queue a change. A key that came and went unread leaves nothing, which bounds the queue of an idle NF."""
        with self._mutex:
            if entry is None and key not in self._delivered:
                self._pending.pop(key, None)
            elif key.startswith(self._prefix):
                self._pending[key] = entry

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Change:
        with self._mutex:
            if not self._pending:
                raise StopIteration
            key, entry = self._pending.popitem()
            (self._delivered.add if entry else self._delivered.discard)(key)
        return Change(key, entry)


class StoreView:
    """A local copy of the keys under a prefix. Reads may be stale; writes and locks are decided by the cluster.

    This class has no cluster and serves unit tests: writes apply at once, nothing expires and locks are held.
    On a device, the agent provides a subclass.

    Attributes:
        error: why the copy is not being updated; usually empty.
    """

    def __init__(self, prefix: str, values: Mapping[str, str]) -> None:
        self.prefix, self.error = prefix, ""
        self._version = 1
        self._entries = {key: Entry(value, 1) for key, value in values.items() if key.startswith(prefix)}
        self._mutex = threading.Lock()
        self._feeds: WeakSet[ChangeFeed] = WeakSet()
        self._locks: dict[str, Lock] = {}

    @property
    def age_s(self) -> float:
        """Seconds since the cluster last confirmed the copy; infinite if it has not since this process started."""
        return 0.0

    def get(self, key: str) -> Entry | None:
        """Return a key's last known entry."""
        check_prefix(key, self.prefix)
        return self._entries.get(key)

    def items(self, prefix: str = "") -> dict[str, Entry]:
        """Return the last known entries, sorted by key. This copies them, so use ``get`` or ``watch`` per packet."""
        with self._mutex:
            return {key: entry for key, entry in sorted(self._entries.items()) if key.startswith(prefix)}

    def watch(self, prefix: str = "") -> ChangeFeed:
        """Return a feed that starts with the known entries."""
        feed = ChangeFeed(prefix)
        with self._mutex:
            for key, entry in self._entries.items():
                feed.add(key, entry)
            self._feeds.add(feed)
        return feed

    def put(
        self, key: str, value: str, *, if_version: int | None = None, ttl_s: float | None = None
    ) -> Future[int]:
        """Queue a write. The future gets the result or error of ``Store.put``; check ``done()`` before reading it."""
        return self._submit(checked_put(key, value, if_version, ttl_s))

    def delete(self, key: str, *, if_version: int | None = None) -> Future[int]:
        """Queue a delete."""
        return self._submit(checked_delete(key, if_version))

    def lock(self, key: str, *, ttl_s: float = 10.0) -> Lock:
        """Compete for a lock for as long as the NF runs; ``is_held`` says whether this instance has it."""
        if key not in self._locks:
            checked_put(key, "", None, ttl_s)
            self._compete(lock := Lock(key, ttl_s))
            self._locks[key] = lock
        return self._locks[key]

    def _compete(self, lock: Lock) -> None:
        lock.token, lock.until_s = 1, math.inf

    def _submit(self, write: Write) -> Future[int]:
        future: Future[int] = Future()
        current = self._entries.get(write.key)
        if write.if_version in (None, current.version if current else 0):
            self._version += 1
            self._apply(
                Update({write.key: None if write.value is None else Entry(write.value, self._version)})
            )
            future.set_result(self._version)
        else:
            future.set_exception(VersionConflictError(write.key, current))
        return future

    def _apply(self, update: Update) -> bool:
        with self._mutex:
            changes = update.apply(self._entries)
            for feed in self._feeds:
                for change in changes:
                    feed.add(*change)
        return bool(changes)
