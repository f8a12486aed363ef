"""The store backend ``raft``: a ``MapClient`` on an event loop of its own."""

import asyncio
import re
import threading
import time
from collections.abc import Awaitable, Callable, Generator, Mapping
from concurrent.futures import CancelledError
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Address
from typing import Any, Final, TypeVar

from apps.cluster.agent.raft.client import MapClient, SessionEndedError
from apps.cluster.agent.raft.wire import address_of
from apps.cluster.engine.replicated_map import Value, fingerprint_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.store.contract import (
    Entry,
    StoreUnavailableError,
    UncertainWriteError,
    Update,
    VersionConflictError,
    Write,
)

T = TypeVar("T")
_NO_LEADER: Final = (
    "no leader responded: check the quorum, the members' UDP port and the connection file's key"
)


class RaftBackend:
    """See ``nfvportal.sdk.store.contract.Backend``."""

    def __init__(self, fields: Mapping[str, Any]) -> None:
        members, key = [_checked_endpoint(one) for one in fields["endpoints"]], str(fields.get("key"))
        if not re.fullmatch("[0-9a-fA-F]{64}", key):
            raise InvalidInputError("key", "must be 64 hexadecimal digits")

        async def connect() -> MapClient:
            return MapClient(members, bytes.fromhex(key))

        self._mutex = threading.Lock()
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="store client", daemon=True)
        self._thread.start()
        self._client = asyncio.run_coroutine_threadsafe(connect(), self._loop).result()

    def close(self) -> None:
        """Cancel the requests in progress, and end the thread."""

        async def disconnect() -> None:
            requests = asyncio.all_tasks() - {asyncio.current_task()}
            for request in requests:
                request.cancel()
            await asyncio.gather(*requests, return_exceptions=True)
            self._client.close()

        with self._mutex:
            if not self._loop.is_closed():
                asyncio.run_coroutine_threadsafe(disconnect(), self._loop).result()
                self._loop.call_soon_threadsafe(self._loop.stop)
                self._thread.join()
                self._loop.close()

    def get(self, key: str, timeout_s: float) -> Entry | None:
        """Read a key."""
        return _entry(self._run(partial(self._client.read, key), timeout_s))

    def items(self, prefix: str, timeout_s: float) -> dict[str, Entry]:
        """Read all keys under a prefix."""
        values = self._run(partial(self._client.read_prefix, prefix), timeout_s)
        return _entries(values or {})

    def write(self, write: Write, timeout_s: float) -> int:
        """Send a write until it is confirmed; its session keeps it from being applied twice."""
        deadline_s = time.monotonic() + timeout_s
        if not self._client.has_session:  # a cluster that was never reached leaves no uncertainty
            self.get(write.key, timeout_s)
        send = partial(
            self._client.write, write.key, write.value, if_version=write.if_version, ttl_s=write.ttl_s
        )
        try:
            is_done, value = self._run(send, deadline_s - time.monotonic())
        except (StoreUnavailableError, SessionEndedError) as error:
            cause = str(error) or "the session ended"
            raise UncertainWriteError(f"the write may or may not take effect ({cause})") from error
        if not is_done:
            raise VersionConflictError(write.key, _entry(value))
        return value.version

    def updates(self, prefix: str, timeout_s: float) -> Generator[Update, None, None]:
        """Yield a snapshot after each change, since members keep no history."""
        known = None
        while True:
            values = self._run(partial(self._client.read_prefix, prefix, known), timeout_s)
            if values is not None:
                known = fingerprint_of(values)
            yield Update(_entries(values or {}), is_snapshot=values is not None)
            self._run(partial(self._client.wait_for_prefix, prefix, known), None)

    def _run(self, request: Callable[[], Awaitable[T]], timeout_s: float | None) -> T:
        async def limited() -> T:
            async with asyncio.timeout(timeout_s):
                return await request()

        with self._mutex:
            if self._loop.is_closed():
                raise StoreUnavailableError("the store is closed")
            future = asyncio.run_coroutine_threadsafe(limited(), self._loop)
        try:
            return future.result()
        except TimeoutError:
            raise StoreUnavailableError(_NO_LEADER) from None
        except CancelledError:
            raise StoreUnavailableError("the store is closed") from None


def _checked_endpoint(endpoint: str) -> str:
    with suppress(ValueError):
        host, port = address_of(endpoint.strip())
        if 0 < port < 65_536:
            return f"{IPv4Address(host)}:{port}"
    raise InvalidInputError("endpoints", "must be IPv4 addresses with a port, such as 192.0.2.1:4750")


def _entry(value: Value) -> Entry | None:
    return None if value.text is None else Entry(value.text, value.version)


def _entries(values: Mapping[str, Value]) -> dict[str, Entry]:
    return {key: Entry(value.text or "", value.version) for key, value in values.items()}
