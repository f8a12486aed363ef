"""A client of the replicated map: finds who leads, asks again until it is answered, and never writes twice.

async with MapClient(["192.0.2.1:4750", "192.0.2.2:4750"], key) as client:
    await client.write("site", "berlin")
    async with client.lock("planner", ttl_s=10) as lock: ...
"""

import asyncio
import json
import secrets
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, Self

from apps.cluster.agent.raft.wire import Kind, Wire
from apps.cluster.engine.map_server import KEY_MAX, PREFIX_WAIT_S, write_of
from apps.cluster.engine.replicated_map import Value, Written
from nfvportal.common.checks import text_of

ASK_AGAIN_S: Final = 0.3
WATCH_AGAIN_S: Final = 5.0
CLOCK_DRIFT_RATIO: Final = 0.1


class SessionEndedError(Exception):
    """Too many others wrote since this client's last write: whether its newest one took place is not known."""


class Lock:
    """A lock that is held.

    Attributes:
        version: grows with each holder; whoever is protected by the lock refuses a smaller one than it has seen.
        until_s: on the monotonic clock; nobody else holds the lock before.
    """

    def __init__(self, version: int, until_s: float) -> None:
        self.version = version
        self.until_s = until_s

    @property
    def is_held(self) -> bool:
        """Whether nobody else can hold it now."""
        return time.monotonic() < self.until_s


class MapClient:
    """One client, with one write at a time; reads and watches may run beside it.

    Args:
        members: some of the cluster's members; it learns of the leader by itself.
        key: the cluster's.

    All methods wait until a quorum works: put a limit of time around them with ``asyncio.timeout``. After a write that
    was given up in this way it is not known whether it takes place.
    """

    def __init__(self, members: Sequence[str], key: bytes) -> None:
        self._members = list(members)
        self._leader = self._members[0]
        self._wire = Wire("0.0.0.0:0", key, secrets.randbits(63))
        self._request_count = 0
        self._answers: dict[int, asyncio.Future[dict[str, Any]]] = {}
        self._writing = asyncio.Lock()
        self._session = 0
        self._write_count = 0
        asyncio.get_running_loop().add_reader(self._wire.socket, self._receive)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket."""
        asyncio.get_running_loop().remove_reader(self._wire.socket)
        self._wire.close()

    async def read(self, key: str) -> Value:
        """Return what stands at a key: at least all that was written before this was called."""
        text_of("key", key, KEY_MAX)
        return Value(*(await self._ask({"read": key}))["value"])

    async def read_prefix(self, prefix: str, known: str | None = None) -> dict[str, Value] | None:
        """Return the values under a prefix, or ``None`` if ``known`` is still their ``fingerprint_of``."""
        values = (await self._ask({"prefix": text_of("prefix", prefix, KEY_MAX), "known": known}))["values"]
        return None if values is None else {key: Value(*value) for key, value in values.items()}

    async def wait_for_prefix(self, prefix: str, known: str | None) -> None:
        """Wait until a prefix may have changed, for at most ``PREFIX_WAIT_S``."""
        with suppress(TimeoutError):
            async with asyncio.timeout(PREFIX_WAIT_S):
                await self._ask({"prefix": prefix, "known": known, "wait": True}, WATCH_AGAIN_S)

    @property
    def has_session(self) -> bool:
        """Whether the cluster has opened a session for this client's writes."""
        return bool(self._session)

    async def write(
        self, key: str, text: str | None, *, if_version: int | None = None, ttl_s: float | None = None
    ) -> Written:
        """Write a value, once however often it had to be sent.

        Args:
            text: at most 8192 characters; ``None``: remove it.
            if_version: only if the key has this version; 0: only if it has no value.
            ttl_s: the value ends when it was not written again for this long.

        Raises:
            SessionEndedError: it may have taken place or not.
            InvalidInputError: the key, the text or a number is beyond its limit.
        """
        write_of([1, 1, key, text, if_version, ttl_s])  # members do not answer what they cannot take
        async with self._writing:
            if not self._session:
                self._session = (await self._ask({"open": secrets.token_hex(16)}))["session"]
                self._write_count = 0
            self._write_count += 1
            wish = self._session, self._write_count, key, text, if_version, ttl_s
            answer = await self._ask({"write": wish})
            if answer.get("is_over"):
                self._session = 0
                raise SessionEndedError
        return Written(answer["is_done"], Value(*answer["value"]))

    async def watch(self, key: str) -> AsyncIterator[Value]:
        """Yield what stands at a key, and then each change; of changes in quick succession perhaps only the last."""
        value = await self.read(key)
        while True:
            yield value
            answer = await self._ask({"read": key, "unlike": value.version}, WATCH_AGAIN_S)
            value = Value(*answer["value"])

    @asynccontextmanager
    async def lock(self, key: str, ttl_s: float = 10.0) -> AsyncIterator[Lock]:
        """Wait for a lock, and hold it by renewing it. Check ``is_held`` before whatever must not happen twice.

        Args:
            ttl_s: how long it stays locked when its holder dies.
        """
        owner = secrets.token_hex(8)
        while True:
            asked_s = time.monotonic()
            written = await self.write(key, owner, if_version=0, ttl_s=ttl_s)
            if written.is_done:
                break
            await self._wait_for_change(key, written.value.version)
        lock = Lock(written.value.version, asked_s + ttl_s * (1 - CLOCK_DRIFT_RATIO))
        renewing = asyncio.create_task(self._renew(lock, key, owner, ttl_s))
        try:
            yield lock
        finally:
            renewing.cancel()
            await asyncio.wait([renewing])
            lock.until_s = 0.0
            with suppress(TimeoutError, SessionEndedError):  # then it ends by itself
                async with asyncio.timeout(ttl_s):
                    value = await self.read(key)
                    if value.text == owner:
                        await self.write(key, None, if_version=value.version)

    async def change_members(self, members: Sequence[str]) -> None:
        """Add or remove one member; return once that is final.

        Raises:
            ValueError: more than one member would change.
        """
        while True:
            answer = await self._ask({"members": list(members)})
            changed = {*answer["members"]} ^ {*members}
            if not changed:
                return
            if len(changed) > 1:
                raise ValueError("One member can be added or removed at a time.")
            await asyncio.sleep(ASK_AGAIN_S / 10)

    async def _wait_for_change(self, key: str, version: int) -> None:
        await self._ask({"read": key, "unlike": version}, WATCH_AGAIN_S)

    async def _renew(self, lock: Lock, key: str, owner: str, ttl_s: float) -> None:
        while True:
            await asyncio.sleep(ttl_s / 3)
            asked_s = time.monotonic()
            try:
                written = await self.write(key, owner, if_version=lock.version, ttl_s=ttl_s)
            except SessionEndedError:
                return
            if not written.is_done:
                return
            lock.version, lock.until_s = written.value.version, asked_s + ttl_s * (1 - CLOCK_DRIFT_RATIO)

    async def _ask(self, request: dict[str, Any], again_s: float = ASK_AGAIN_S) -> dict[str, Any]:
        """Return the answer of whoever can give it, asking again until there is one."""
        self._request_count += 1
        number = self._request_count
        data = json.dumps({"id": number, **request}).encode()
        try:
            while True:
                self._answers[number] = asyncio.get_running_loop().create_future()
                member = self._leader
                self._wire.send(Kind.REQUEST, member, data, 0)
                try:
                    async with asyncio.timeout(again_s):
                        answer = await self._answers[number]
                except TimeoutError:
                    self._try_next(member)
                    continue
                if "leader" not in answer or "is_over" in answer:
                    return answer
                if answer["leader"] is None:
                    self._try_next(member)
                    await asyncio.sleep(ASK_AGAIN_S / 10)
                else:
                    self._leader = answer["leader"]
        finally:
            del self._answers[number]

    def _try_next(self, failed: str) -> None:
        if self._leader != failed:  # a concurrent request has moved on already
            return
        place = self._members.index(self._leader) if self._leader in self._members else -1
        self._leader = self._members[(place + 1) % len(self._members)]

    def _receive(self) -> None:
        for received in self._wire.receive():
            answer = json.loads(received.data)
            waiting = self._answers.get(answer["id"])
            if waiting is not None and not waiting.done():
                waiting.set_result(answer)
