"""Follows a connection file that is replaced, as in a rotation of credentials or after a change of members."""

import logging
import threading
from collections.abc import Generator
from contextlib import closing, suppress
from pathlib import Path

from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.store.connection import open_backend
from nfvportal.sdk.store.contract import Backend, Entry, StoreAccessError, Update, Write

logger = logging.getLogger(__name__)


class ReloadingBackend:
    """See ``Backend``. A file that is missing or invalid leaves the last connection in use."""

    def __init__(self, path: Path) -> None:
        self._path, self._mutex, self._is_closed = path, threading.Lock(), False
        self._stamp = self._current_stamp()
        self._backends = [open_backend(path)]
        self._path = path.expanduser().absolute()

    def get(self, key: str, timeout_s: float) -> Entry | None:
        """Read a key."""
        return self._backend().get(key, timeout_s)

    def items(self, prefix: str, timeout_s: float) -> dict[str, Entry]:
        """Read all keys under a prefix."""
        return self._backend().items(prefix, timeout_s)

    def write(self, write: Write, timeout_s: float) -> int:
        """Apply a write."""
        return self._backend().write(write, timeout_s)

    def updates(self, prefix: str, timeout_s: float) -> Generator[Update, None, None]:
        """Watch a prefix, and start again with a snapshot when the file changes."""
        while True:
            backend = self._backend()
            try:
                with closing(backend.updates(prefix, timeout_s)) as updates:
                    for update in updates:
                        yield update
                        if self._backend() is not backend:
                            break
            except StoreAccessError:
                if self._backend() is backend:
                    raise

    def close(self) -> None:
        """Close the connections."""
        with self._mutex:
            self._is_closed = True
            for backend in self._backends:
                backend.close()

    def _current_stamp(self) -> object:
        with suppress(OSError, ValueError):
            status = self._path.expanduser().stat()
            return status.st_ino, status.st_size, status.st_mtime_ns
        return None

    def _backend(self) -> Backend:
        with self._mutex:
            if not self._is_closed and (stamp := self._current_stamp()) not in (None, self._stamp):
                self._stamp = stamp
                try:
                    self._backends.append(open_backend(self._path))
                except InvalidInputError as error:
                    logger.warning("keeping the last connection: %s", error)
                # The previous one stays open for the requests that other threads have under way.
                while len(self._backends) > 2:
                    self._backends.pop(0).close()
            return self._backends[-1]
