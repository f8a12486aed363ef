"""One connection to the portal: says hello, then carries frames both ways until it breaks."""

import asyncio
import logging
import time
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any

from websockets.asyncio.client import ClientConnection

from nfvportal.agent.outbox import Outbox
from nfvportal.agent.telemetry import Telemetry
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.parts import PartsJoiner, patched
from nfvportal.common.wire import Frame

logger = logging.getLogger(__name__)
WELCOME_WITHIN_S = 15.0
MAX_SPREAD_S = 30.0
MAX_HEARTBEAT_S = 60.0
SILENT_BEATS = 3


class RefusedError(Exception):
    """The portal refused this agent; waiting may help (a token may be rotated), hurrying does not."""

    def __init__(self, code: str, reason: str) -> None:
        super().__init__(f"{code}: {reason}")
        self.code = code


class Connection:
    """The conversation on one open websocket.

    Args:
        socket: the open websocket.
        outbox: what is still to tell.
        telemetry: the pending summaries; it also gets the leases.
        specs: by role, those of which the hello has a digest.
        on_desired: called with every ``desired`` frame.
        on_welcome: called once the portal accepted us, before the outbox is drained.
        on_update: called with the digest of an archive that should replace this agent.
        on_retry: called when a user retries changes that were rolled back.
        on_ask: called with every ``ask`` frame, and the function that sends its answer.
    """

    def __init__(
        self,
        socket: ClientConnection,
        outbox: Outbox,
        telemetry: Telemetry,
        specs: Mapping[str, object],
        on_desired: Callable[[Frame], None],
        on_welcome: Callable[[], None],
        on_update: Callable[[str], None],
        on_retry: Callable[[], None],
        on_ask: Callable[[Frame, Callable[[Frame], None]], None],
    ) -> None:
        self._socket = socket
        self._outbox = outbox
        self._telemetry = telemetry
        self._specs = dict(specs)  # by role, as the portal sent them last
        self._on_desired = on_desired
        self._on_welcome = on_welcome
        self._on_update = on_update
        self._on_retry = on_retry
        self._on_ask = on_ask
        self._replies: asyncio.Queue[Frame] = asyncio.Queue()
        self._parts = PartsJoiner()
        self._heard_at = time.monotonic()
        self.is_queued = False  # the portal has said that others come first
        self.is_resumed = False  # the portal still knows the states of the roles
        self._slow_heartbeat_s, self._is_portal_overloaded = 0.0, False
        self.spread_s = 0.0
        self.wake = asyncio.Event()

    async def run(self, hello: Frame, watchers: Sequence[Callable[[], Coroutine[Any, Any, None]]]) -> None:
        """Talk until the connection ends, or one of the watchers, which start after the welcome, raises an error.

        Raises:
            RefusedError: the portal does not want us.
            ConnectionError, OSError, websockets exceptions: the connection broke.
        """
        await self._socket.send(wire.encode(hello))
        while True:
            async with asyncio.timeout(WELCOME_WITHIN_S):
                answer = wire.decode(await self._socket.recv(), wire.FROM_PORTAL)
            if answer["type"] == "ping":
                self.is_queued = True
            elif answer["type"] == "resumed":
                self.is_resumed = True
            else:
                break
        self.spread_s = min(max(answer.get("spread_s", 0), 0), MAX_SPREAD_S)
        if answer["type"] == "refused":
            raise RefusedError(answer["code"], answer["reason"])
        if answer["type"] != "welcome":
            raise InvalidInputError("type", "must be welcome or refused as the first frame")
        self._heard_at = time.monotonic()
        self._is_portal_overloaded = answer.get("is_overloaded", False)
        self._telemetry.has_summaries = answer.get(wire.SUMMARIES, False)
        self._telemetry.spool.reconnected()
        self._outbox.reconnected()
        self._on_welcome()
        async with asyncio.TaskGroup() as group:
            group.create_task(self._read())
            group.create_task(self._write())
            group.create_task(self._beat(float(answer["heartbeat_s"])))
            for watcher in watchers:
                group.create_task(watcher())

    def reply(self, frame: Frame) -> None:
        """Send a frame that is worth nothing on a later connection."""
        self._replies.put_nowait(frame)
        self.wake.set()

    async def _read(self) -> None:
        async for text in self._socket:
            self._heard_at = time.monotonic()
            try:
                frame = wire.decode(text, wire.FROM_PORTAL)
                if frame["type"] == "desired_part":
                    joined = self._parts.add(frame)
                    if joined is None:
                        continue
                    frame = wire.check(joined, wire.FROM_PORTAL)
            except InvalidInputError as error:
                logger.warning("ignored a frame from the portal: %s", error)
                continue
            self._handle(frame)
        raise ConnectionError("the portal closed the connection")

    def _handle(self, frame: Frame) -> None:
        match frame["type"]:
            case "desired" | "desired_patch":
                role = frame["role"]
                # A patch that does not fit ends the connection, and the next one begins with digests.
                self._specs[role] = (
                    patched(self._specs[role], frame["patch"]) if "patch" in frame else frame["spec"]
                )
                self._on_desired({"role": role, "revision": frame["revision"], "spec": self._specs[role]})
            case "ack":
                self._outbox.acknowledge(frame["id"])
            case "summary_ack":
                self._telemetry.spool.acknowledge(frame["id"])
            case "lease":
                self._telemetry.lease(frame["role"], frame["key"], frame["duration_s"])
            case "ping":
                self.reply({"type": "pong", "at_s": frame["at_s"]})
            case "pong":
                if self._is_portal_overloaded:  # the summaries may be due now
                    self.wake.set()
                self._is_portal_overloaded = frame.get("is_overloaded", False)
                self._slow_heartbeat_s = min(frame.get("heartbeat_s", 0.0), MAX_HEARTBEAT_S)
                self._telemetry.is_sparing = self._slow_heartbeat_s > 0
            case "update":
                self._on_update(frame["sha256"])
            case "retry":
                self._on_retry()
            case "ask":
                self._on_ask(frame, self.reply)
            case "refused":
                raise RefusedError(frame["code"], frame["reason"])

    async def _write(self) -> None:
        while True:
            while not self._replies.empty():
                await self._send(self._replies.get_nowait())
            for frame in self._outbox.take():
                await self._send(frame)
            if self._telemetry.has_summaries and not self._is_portal_overloaded:
                for frame in self._telemetry.spool.take():
                    await self._send(frame)
            await self.wake.wait()
            self.wake.clear()

    async def _send(self, frame: Frame) -> None:
        try:
            text = wire.encode(frame)
            # The portal would end the session over a frame it cannot read; a role's mistake must not do that.
            wire.decode(text, wire.FROM_AGENT)
        except InvalidInputError as error:
            # One frame that cannot be sent must not block those behind it for ever.
            logger.error("dropped a frame of type %s: %s", frame.get("type"), error)
            if frame.get("type") == "event":
                self._outbox.acknowledge(int(frame["id"]))
            elif frame.get("type") == "summary":
                self._telemetry.spool.acknowledge(int(frame["id"]))
            return
        await self._socket.send(text)

    async def _beat(self, heartbeat_s: float) -> None:
        waited_s = 0.0
        while True:
            await asyncio.sleep(heartbeat_s)  # never longer: the portal may expect the usual heartbeat again
            waited_s += heartbeat_s
            period_s = max(heartbeat_s, self._slow_heartbeat_s)
            if time.monotonic() - self._heard_at > SILENT_BEATS * period_s:
                self._socket.transport.abort()  # a closing handshake would wait for its timeout too
                raise ConnectionError(f"the portal missed {SILENT_BEATS} heartbeats")
            if waited_s >= period_s:
                waited_s = 0.0
                self._ping()

    def _ping(self) -> None:
        self.reply({"type": "ping", "at_s": round(time.time(), 2)})
