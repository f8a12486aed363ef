"""An NF's view of a store. Threads in the NF's process talk to the members, and end with that process."""

import fcntl
import logging
import math
import queue
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.packages.store_folders import file_name
from nfvportal.agent.files import read_json, replace_json
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.store.connection import open_backend
from nfvportal.sdk.store.contract import (
    Backend,
    Entry,
    StoreAccessError,
    StoreError,
    StoreUnavailableError,
    Write,
)
from nfvportal.sdk.store.locks import Lock, holding
from nfvportal.sdk.store.view import StoreView

logger = logging.getLogger(__name__)
TIMEOUT_S, FIRST_COPY_S, PAUSE_S, DENIED_PAUSE_S, REPORT_AFTER_S = 10.0, 3.0, 0.5, 5.0, 30.0
WRITES_MAX, LOCKS_MAX = 1000, 16
_NO_CLIENT: Final = "there is no such client, or it is not available to network functions"


class DeviceStoreView(StoreView):
    """See ``StoreView``. Without a saved copy, creating it waits briefly for the first one.

    Args:
        settings: returns the ``connection`` and ``folder`` that the agent delivered last.
        report: raises the NF's alarm with a message.

    Raises:
        InvalidInputError: there are neither credentials for the prefix nor a saved copy.
    """

    def __init__(
        self, name: str, prefix: str, settings: Callable[[], Mapping[str, Any]], report: Callable[[str], None]
    ) -> None:
        super().__init__(prefix, {})
        self._name, self._settings, self._report = name, settings, report
        self._started_s, self._confirmed_s = time.monotonic(), -math.inf
        self._connecting = threading.Lock()
        self._connected: tuple[Mapping[str, Any], Backend] | None = None
        self._writes: queue.Queue[tuple[Write, Future[int], float]] = queue.Queue(WRITES_MAX)
        self._has_copy, self._is_unsaved = threading.Event(), threading.Event()
        self._path = Path(settings().get("folder", ""), f"{file_name(prefix)}.json")
        self._load()
        if not self._has_copy.is_set():
            try:
                self._backend()
            except StoreAccessError as error:
                raise InvalidInputError(f"store {name}", str(error)) from error
        for step in (self._synchronise, self._write_next, self._save):
            self._repeat(step)
        self._has_copy.wait(FIRST_COPY_S)

    @property
    def age_s(self) -> float:
        """See ``StoreView``."""
        return time.monotonic() - self._confirmed_s

    def _repeat(self, step: Callable[[], None]) -> None:
        def run() -> None:
            while True:
                try:
                    step()
                except Exception as error:  # a thread that ended would leave the NF stale for good
                    self._report(f"cannot use the store {self._name}: {error}")
                    time.sleep(DENIED_PAUSE_S)

        threading.Thread(target=run, name=f"store {self._name}", daemon=True).start()

    def _backend(self) -> Backend:
        """Return a client with the newest credentials and endpoints."""
        with self._connecting:
            connection = self._settings().get("connection")
            if self._connected and self._connected[0] != connection:
                self._connected[1].close()
                self._connected = None
            if connection is None:
                raise StoreAccessError(_NO_CLIENT)
            if not self.prefix.startswith(allowed := connection.get("prefix", "")):
                raise StoreAccessError(f"{self.prefix!r} is outside the client's prefix {allowed!r}")
            self._connected = self._connected or (connection, open_backend(connection))
            return self._connected[1]

    def _synchronise(self) -> None:
        try:
            backend = self._backend()
            with closing(backend.updates(self.prefix, TIMEOUT_S)) as updates:
                for update in updates:
                    if self._apply(update) or not self._has_copy.is_set():
                        self._is_unsaved.set()
                    self._confirmed_s, self.error = time.monotonic(), ""
                    self._has_copy.set()
                    if self._backend() is not backend:
                        return
        except StoreError as error:
            self.error = str(error)
            if time.monotonic() - max(self._confirmed_s, self._started_s) >= REPORT_AFTER_S:
                raise
            time.sleep(PAUSE_S)

    def _submit(self, write: Write) -> Future[int]:
        future: Future[int] = Future()
        try:
            self._writes.put_nowait((write, future, time.monotonic() + TIMEOUT_S))
        except queue.Full:
            future.set_exception(StoreUnavailableError(f"{WRITES_MAX} writes are already queued"))
        return future

    def _write_next(self) -> None:
        write, future, send_by_s = self._writes.get()
        if not future.set_running_or_notify_cancel():
            return
        try:
            if time.monotonic() > send_by_s:
                raise StoreUnavailableError(f"the write was queued for more than {TIMEOUT_S:g} s")
            future.set_result(self._backend().write(write, TIMEOUT_S))
        except Exception as error:
            future.set_exception(error)
            if isinstance(error, StoreAccessError):  # many NFs never read the future
                self._report(f"cannot write to the store {self._name}: {error}")

    def _compete(self, lock: Lock) -> None:
        if len(self._locks) >= LOCKS_MAX:
            raise ValueError(f"a store view has at most {LOCKS_MAX} locks")
        self._repeat(partial(self._hold, lock))

    def _hold(self, lock: Lock) -> None:
        try:
            with holding(self._backend(), lock, math.inf, TIMEOUT_S):
                while lock.is_held:
                    time.sleep(PAUSE_S)
        except StoreAccessError:
            raise
        except StoreError:  # _synchronise reports a lasting outage
            time.sleep(PAUSE_S)

    def _load(self) -> None:
        try:
            if (saved := read_json(self._path, None)) is not None:
                self._entries = {key: Entry(*entry) for key, entry in saved.items()}
                self._has_copy.set()
        except (OSError, ValueError, TypeError, AttributeError) as error:
            logger.warning("ignoring the saved copy of the store %s: %s", self._name, error)

    def _save(self) -> None:
        self._is_unsaved.wait()
        self._is_unsaved.clear()
        try:
            self._path.parent.mkdir(0o700, parents=True, exist_ok=True)
            with self._path.with_suffix(".lock").open("w") as guard:
                fcntl.flock(guard, fcntl.LOCK_EX)  # NFs with the same store and prefix share the file
                replace_json(self._path, self._entries.copy())
        except OSError:
            self._is_unsaved.set()
            raise
        time.sleep(PAUSE_S)
