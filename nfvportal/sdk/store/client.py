"""The store as scripts use it."""

import logging
import math
import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Self

from nfvportal.common.checks import number_of, text_of
from nfvportal.sdk.store.connection import Connection, open_backend
from nfvportal.sdk.store.contract import (
    KEY_MAX,
    RETRY_S,
    Backend,
    Change,
    Entry,
    StoreUnavailableError,
    checked_delete,
    checked_put,
)
from nfvportal.sdk.store.locks import Lock, holding
from nfvportal.sdk.store.reloading import ReloadingBackend

logger = logging.getLogger(__name__)


class Store:
    """A linearizable map of texts on a cluster. It talks to the members, not to the portal. Threads may share it.

    Args:
        connection: the path of a connection file, or its fields. A file is read again when it changes.
        timeout_s: how long each request tries the members.

    Methods raise ``InvalidInputError`` for bad arguments, and otherwise a subclass of ``StoreError``.
    """

    def __init__(self, connection: Connection, *, timeout_s: float = 10.0) -> None:
        self._timeout_s = number_of("timeout_s", timeout_s, 0.01, 86_400)
        self._backend: Backend = (
            open_backend(connection)
            if isinstance(connection, Mapping)
            else ReloadingBackend(Path(connection))
        )
        self._is_closed = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections, and end the watches."""
        self._is_closed = True
        self._backend.close()

    def get(self, key: str) -> Entry | None:
        """Return a key's value and version, or ``None``."""
        return self._backend.get(text_of("key", key, KEY_MAX, 1), self._timeout_s)

    def items(self, prefix: str = "") -> dict[str, Entry]:
        """Return the entries under a prefix at one instant, sorted by key."""
        return dict(sorted(self._backend.items(text_of("prefix", prefix, KEY_MAX), self._timeout_s).items()))

    def put(self, key: str, value: str, *, if_version: int | None = None, ttl_s: float | None = None) -> int:
        """Write a value and return its version.

        Args:
            if_version: write only if the key has this version; 0 if it must not exist.
            ttl_s: delete the key after at least this time, unless it is written again.
        """
        return self._backend.write(checked_put(key, value, if_version, ttl_s), self._timeout_s)

    def delete(self, key: str, *, if_version: int | None = None) -> None:
        """Delete a key, if it exists."""
        self._backend.write(checked_delete(key, if_version), self._timeout_s)

    def watch(self, prefix: str = "") -> Generator[Change, None, None]:
        """Yield the entries under a prefix, then their changes. Short-lived values may be skipped.

        Once it has reached the cluster, it outlasts outages and catches up after them.
        """
        text_of("prefix", prefix, KEY_MAX)
        known: dict[str, Entry] = {}
        was_reached = False
        while not self._is_closed:
            try:
                with closing(self._backend.updates(prefix, self._timeout_s)) as updates:
                    for update in updates:
                        was_reached = True
                        yield from update.apply(known)
            except StoreUnavailableError as error:
                if not was_reached:
                    raise
                if not self._is_closed:
                    logger.warning("reconnecting the watch of %r: %s", prefix, error)
                time.sleep(RETRY_S)

    @contextmanager
    def lock(self, key: str, *, ttl_s: float = 10.0, wait_s: float = math.inf) -> Iterator[Lock]:
        """Wait for a lock, and renew it until the block ends. It can be lost: see ``Lock``.

        Args:
            ttl_s: how long it stays locked after its holder dies.
            wait_s: raise ``LockTimeoutError`` if others hold it for this long.
        """
        checked_put(key, "", None, ttl_s)
        number_of("wait_s", wait_s, 0, math.inf)
        with holding(self._backend, lock := Lock(key, ttl_s), wait_s, self._timeout_s):
            yield lock
