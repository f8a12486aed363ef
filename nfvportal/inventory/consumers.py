"""``/ws/agent/``: carries out what the session machine decides for one agent."""

import asyncio
import contextlib
import logging
import secrets
import time
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache, partial
from typing import Any, Final, ParamSpec, TypeVar
from weakref import WeakValueDictionary

import django.db
import redis
from channels.db import DatabaseSyncToAsync
from channels.generic.websocket import AsyncWebsocketConsumer
from prometheus_client import Counter

from nfvportal.inventory import sessions
from nfvportal.inventory.agent_messages import agent_group, answer_deliver
from nfvportal.inventory.desired_states import desired_frames, desired_state_applied
from nfvportal.inventory.kernel_needs import kernel_report
from nfvportal.inventory.ownership import rejection_record
from nfvportal.inventory.reported_interfaces import interfaces_report
from nfvportal.inventory.samples import DROPPED, samples_forward
from nfvportal.inventory.update_job import rejection_report
from nfvportal.lib import wire
from nfvportal.lib.errors import InvalidInputError
from nfvportal.southbound.clocks import DeviceClock, in_portal_time
from nfvportal.southbound.quota import DeviceQuotas, quotas_make
from nfvportal.southbound.refusals import RefusalBrake
from nfvportal.southbound.session import (
    Action,
    ClockSeen,
    Close,
    DeliverAnswer,
    ForwardSamples,
    GoOnline,
    Ignore,
    LoadDesired,
    Refuse,
    RejectEvent,
    Seen,
    Send,
    Session,
    SessionState,
    StoreApplied,
    StoreEvent,
    StoreInterfaces,
    StoreKernelSupport,
    StoreUpdateRejection,
)

logger = logging.getLogger(__name__)
P = ParamSpec("P")
R = TypeVar("R")

TICK_S: Final = 1.0
# A restarting agent or web process is back within a second: that is no outage.
OFFLINE_GRACE_S: Final = 1.0
# Messages of the channel layer may be lost with Valkey; looking into the tables every few seconds makes up for it.
LOOK_EVERY_S: Final = 5.0
# Few enough that whoever is let in is done long before agents give up, so that no greeting is for nothing; enough that
# some may be slow to say hello. The others wait at the door, which costs nothing: to be sent away and come again costs
# them and us a handshake.
GREETED_AT_ONCE: Final = 50
AT_DOOR_S: Final = 4.0  # agents give up after 5
# Of one device, while the database takes nothing.
MAX_EVENTS_KEPT: Final = 100
TRY_AGAIN_CLOSE: Final = 1013
RESTART_CLOSE: Final = 1012
# Shorter than the silence after which either end gives up.
LONGEST_WAIT_S: Final = 5.0

REFUSED = Counter("nfvportal_agent_refused", "Agent connections rejected, by reason", ["code"])
FRAMES = Counter("nfvportal_agent_frames", "Frames received from agents")
IGNORED = Counter("nfvportal_agent_frames_ignored", "Valid frames ignored because the device lacks the role")

_database_pool = ThreadPoolExecutor(4, thread_name_prefix="agent-database")
_brake = RefusalBrake()
# By device, so that a new connection does not begin with full buckets.
_quotas: dict[int, DeviceQuotas] = {}


async def _in_database(function: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
    call: Callable[P, Any] = DatabaseSyncToAsync(function, thread_sensitive=False, executor=_database_pool)
    result: R = await call(*args, **kwargs)
    return result


async def _alone(work: Coroutine[Any, Any, None]) -> None:
    try:
        await work
    except Exception as error:  # whatever it is: it is of one session
        logger.warning("an agent session is delayed: %s", error)


class Fleet:
    """All agents that this process serves: the tables are asked once for all of them, however many there are."""

    def __init__(self) -> None:
        self._consumers: dict[str, AgentConsumer] = {}
        self._watching: asyncio.Task[None] | None = None

    def join(self, session_id: str, consumer: "AgentConsumer") -> None:
        """Watch one more session."""
        self._consumers[session_id] = consumer
        loop = asyncio.get_running_loop()
        if self._watching is None or self._watching.done() or self._watching.get_loop() is not loop:
            self._watching = loop.create_task(self._watch())

    def leave(self, session_id: str) -> None:
        """Forget a session; it may never have joined."""
        self._consumers.pop(session_id, None)

    async def _watch(self) -> None:
        while self._consumers:
            try:
                await self._look()
            except (django.db.Error, redis.RedisError, OSError) as error:
                logger.warning("%d agent sessions are delayed: %s", len(self._consumers), error)
            await asyncio.sleep(LOOK_EVERY_S)

    async def _look(self) -> None:
        heard = [key for key, consumer in self._consumers.items() if consumer.was_heard()]
        unknown = await _in_database(sessions.sessions_seen, heard)
        devices = {consumer.device_id: consumer for consumer in self._consumers.values()}
        states = await _in_database(sessions.device_states, list(devices))
        work = [consumer.claim() for key, consumer in self._consumers.items() if key in unknown]
        work += [consumer.compare(states.get(device_id)) for device_id, consumer in devices.items()]
        work += [consumer.store_events() for consumer in devices.values() if consumer.has_events]
        # An agent that reads slowly, or a session that ends just now, must not hold up the others.
        if work:
            await asyncio.wait([asyncio.create_task(_alone(one)) for one in work], timeout=LOOK_EVERY_S)


_fleet = Fleet()
# Device -> its newest connection.
_greeted: "WeakValueDictionary[int, AgentConsumer]" = WeakValueDictionary()


@lru_cache(maxsize=1)
def _door(loop: asyncio.AbstractEventLoop) -> asyncio.Semaphore:
    """Return what lets agents in, first come, first served; a semaphore belongs to one event loop."""
    del loop
    return asyncio.Semaphore(GREETED_AT_ONCE)


class AgentConsumer(AsyncWebsocketConsumer):
    """One agent's websocket. Messages are handled one after the other: a flood waits in the agent's socket."""

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        """Serve the websocket; when database or Valkey are away, let the agent try again later."""
        self._session_id = secrets.token_hex(8)
        self._session = Session(None, time.monotonic())
        self._device: sessions.KnownDevice | None = None
        self._sent_revisions: dict[str, int] = {}
        self._ticker: asyncio.Task[None] | None = None
        self._is_online = False
        self._clock = DeviceClock()
        self._sending = asyncio.Lock()
        self._was_heard = False
        self._is_answering = False
        self._state: sessions.DeviceState | None = None
        self._greeting = contextlib.AsyncExitStack()
        self._events: deque[wire.Frame] = deque()
        self._storing = asyncio.Lock()
        self._has_skipped = False
        try:
            await super().__call__(scope, receive, partial(self._send_unless_gone, send))
        except (django.db.Error, redis.RedisError, OSError) as error:
            logger.warning("agent session of %s ended: %s", self._name, error)
            self._session.closed()
            with contextlib.suppress(RuntimeError, OSError):  # it may be closed already
                await send({"type": "websocket.close", "code": TRY_AGAIN_CLOSE})
        finally:
            await self._greeting.aclose()
            _fleet.leave(self._session_id)
            self._stop_ticker()

    async def _send_unless_gone(self, send: Any, message: dict[str, Any]) -> None:
        """Drop what is for an agent that has hung up: its session must reach ``disconnect``, which marks it offline."""
        try:
            await send(message)
        except OSError:
            if not self._is_online:
                raise

    async def connect(self) -> None:
        """Accept, so that a refusal can say why, and look whose token it is. When all come at once, they queue."""
        try:
            async with asyncio.timeout(AT_DOOR_S):
                await self._greeting.enter_async_context(_door(asyncio.get_running_loop()))
        except TimeoutError:
            self._session.closed()
        await self.accept()
        if self._session.state == SessionState.CLOSED:
            await self.close(TRY_AGAIN_CLOSE)
            return
        self._device = await _in_database(sessions.device_identify, self._token())
        self._session = Session(self._device.identity if self._device else None, time.monotonic())
        if self._device is not None:
            self._clock = DeviceClock(self._device.clock_offset_s)
            await self._greet_alone(self._device.pk)
            if self._device.identity.is_former:  # it may take its time to undo what it was told
                await self._greeting.aclose()
        await self._carry_out(self._session.start())
        self._ticker = asyncio.create_task(self._tick())

    async def _greet_alone(self, device_id: int) -> None:
        """End the device's connection that has not said hello yet: one token must not take all places at the door."""
        before, _greeted[device_id] = _greeted.get(device_id), self
        if before is not None and before._session.state == SessionState.GREETING:
            await _alone(before._carry_out(before._session.replaced()))

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        """Handle one message."""
        FRAMES.inc()
        text = text_data if text_data is not None else bytes_data or b""
        self._size_bytes = len(text)
        self._is_answering = True
        try:
            await self._carry_out(self._session.received(text, time.monotonic()))
        finally:
            self._is_answering = False
            self._session.answered(time.monotonic())

    async def disconnect(self, code: int) -> None:
        """Mark the device offline, unless it is back at once."""
        self._session.closed()
        # When this process ends, its agents go to another: the sweep finds who does not.
        if self._device is None or not self._is_online or code == RESTART_CLOSE:
            return
        await self.channel_layer.group_discard(agent_group(self._device.pk), self.channel_name)
        await asyncio.sleep(OFFLINE_GRACE_S)
        is_gone = await _in_database(
            sessions.device_gone,
            device_id=self._device.pk,
            session_id=self._session_id,
            reason="connection closed",
        )
        if is_gone:
            logger.info("agent of %s disconnected (%s)", self._name, code)

    async def desired_changed(self, message: dict[str, Any]) -> None:
        """Channel layer: a desired state of this device changed."""
        del message
        await self._send_desired()

    async def agent_replaced(self, message: dict[str, Any]) -> None:
        """Channel layer: a session of this device opened."""
        if message["session"] != self._session_id:
            await self._carry_out(self._session.replaced())

    async def agent_token_rotated(self, message: dict[str, Any]) -> None:
        """Channel layer: the device's token was rotated."""
        del message
        await self._carry_out(self._session.token_rotated())

    async def agent_update(self, message: dict[str, Any]) -> None:
        """Channel layer: the portal has another version of the agent."""
        await self._send_frame({"type": "update", "sha256": message["sha256"]})

    async def agent_retry(self, message: dict[str, Any]) -> None:
        """Channel layer: a user retries the changes that the device rolled back."""
        del message
        await self._send_frame({"type": "retry"})

    async def agent_ask(self, message: dict[str, Any]) -> None:
        """Channel layer: a process waits for the device's answer to a question."""
        await self._carry_out(self._session.ask(message["id"], message["question"], message["data"]))

    @property
    def _name(self) -> str:
        """The device's name, or where the stranger calls from."""
        if self._device is not None:
            return self._device.identity.device
        client = self.scope.get("client") or ("local socket",)
        return str(client[0])

    def _stop_ticker(self) -> None:
        if self._ticker is not None:
            self._ticker.cancel()

    def _token(self) -> str:
        headers = dict(self.scope.get("headers", ()))
        scheme, _, raw = headers.get(b"authorization", b"").decode("latin-1").partition(" ")
        return raw.strip() if scheme.lower() == "bearer" else ""

    async def _tick(self) -> None:
        """Once a second: notice silence. Who waits for our answer is not silent, however long we take."""
        while self._session.state != SessionState.CLOSED:
            await asyncio.sleep(TICK_S)
            if self._is_answering:
                continue
            try:
                await self._carry_out(self._session.tick(time.monotonic()))
            except (django.db.Error, redis.RedisError, OSError) as error:
                logger.warning("agent session of %s is delayed: %s", self._name, error)

    @property
    def device_id(self) -> int:
        """The device's number; 0 before it is known."""
        return self._device.pk if self._device else 0

    def was_heard(self) -> bool:
        """Whether the agent was heard since this was asked last."""
        heard, self._was_heard = self._was_heard, False
        return heard

    @property
    def has_events(self) -> bool:
        """Whether events wait for the database."""
        return bool(self._events)

    async def claim(self) -> None:
        """Say that the device is here although the table does not; give way when another session speaks for it."""
        if not await _in_database(
            sessions.device_seen, device_id=self.device_id, session_id=self._session_id
        ):
            await self._carry_out(self._session.replaced())

    async def compare(self, state: sessions.DeviceState | None) -> None:
        """Look closer when the device changed since the last look, and nobody told of it; ``None``: it is gone."""
        if state is None or (state != self._state and state != self._told()):
            await self._send_desired()
        self._state = state

    def _told(self) -> sessions.DeviceState | None:
        """Return the device as the session knows it."""
        if self._device is None:
            return None
        identity = self._device.identity
        return sessions.DeviceState(
            self._device.token_hash, identity.device, identity.roles, self._sent_revisions
        )

    async def _carry_out(self, actions: Sequence[Action]) -> None:
        for action in actions:
            match action:
                case Send(frame):
                    await self._send_frame(frame)
                case StoreEvent(frame):
                    await self._store_event(frame)
                case RejectEvent():
                    await self._reject_event(action)
                case ForwardSamples(role, columns):
                    self._forward(role, columns)
                case StoreApplied(frame):
                    await self._store_applied(frame)
                case StoreInterfaces(columns):
                    await self._store_report(interfaces_report, columns)
                case StoreKernelSupport(columns):
                    await self._store_report(kernel_report, columns)
                case StoreUpdateRejection(columns):
                    await self._store_report(rejection_report, columns)
                case DeliverAnswer(frame):
                    await asyncio.to_thread(answer_deliver, frame)
                case ClockSeen(at_s):
                    await self._clock_seen(at_s)
                case Seen():
                    self._was_heard = True
                case GoOnline():
                    await self._go_online(action)
                case LoadDesired():
                    await self._send_desired()
                case Ignore(reason):
                    IGNORED.inc()
                    logger.warning("agent of %s: %s", self._name, reason)
                case Refuse():
                    await self._refuse(action)
                case Close(code, reason):
                    logger.info("closing the session of %s: %s", self._name, reason)
                    await self.close(code)

    async def _send_frame(self, frame: wire.Frame) -> None:
        try:
            text = wire.encode(frame)
        except InvalidInputError as error:
            logger.error("cannot send %s to %s: %s", frame.get("type"), self._name, error)
            return
        await self.send(text_data=text)

    async def _go_online(self, hello: GoOnline) -> None:
        assert self._device is not None
        group = agent_group(self._device.pk)
        await self.channel_layer.group_add(group, self.channel_name)
        self._is_online = True
        await _in_database(
            sessions.device_online, device_id=self._device.pk, session_id=self._session_id, hello=hello
        )
        await self._greeting.aclose()
        await self.channel_layer.group_send(group, {"type": "agent.replaced", "session": self._session_id})
        # After all that waits: the fleet sends desired states, and none may overtake the welcome.
        _fleet.join(self._session_id, self)
        logger.info("agent of %s connected, version %s", self._name, hello.version)

    async def _send_desired(self) -> None:
        """Look how the device stands in the inventory, and send it what it does not know yet."""
        if self._device is None or not self._is_online:
            return
        async with self._sending:  # else an older revision could be sent after a newer one
            device = await _in_database(sessions.device_again, self._device.pk)
            if device is None or device.token_hash != self._device.token_hash:
                await self._carry_out(self._session.token_rotated())
                return
            # A role that was given after the agent connected may speak before its first spec goes out.
            self._session.device_is(name=device.identity.device, roles=device.identity.roles)
            self._device = device
            states = await _in_database(desired_frames, device.pk, dict(self._sent_revisions))
            self._sent_revisions.update({role: revision for role, revision, _ in states})
            await self._carry_out(self._session.desired(states))

    async def _store_event(self, frame: wire.Frame) -> None:
        """Commit an event. Who sends more than its quota waits: its next message is read later."""
        # After the first that was skipped no later one may be taken: they would be stored in the wrong order.
        if self._has_skipped or len(self._events) >= MAX_EVENTS_KEPT:
            self._has_skipped = True
            return
        self._events.append(frame)
        if len(self._events) == 1:
            await self.store_events()
        await self._throttle()

    async def _reject_event(self, rejected: RejectEvent) -> None:
        IGNORED.inc()
        await _in_database(
            rejection_record,
            device_id=self.device_id, device_name=self._name, event=rejected.event, reason=rejected.reason,
        )  # fmt: skip
        await self._throttle()

    async def _store_report(self, store: Callable[..., object], columns: dict[str, list[Any]]) -> None:
        try:
            await _in_database(store, device_id=self.device_id, columns=columns)
        except django.db.Error as error:  # the agent repeats its report
            logger.warning("a report of %s is not stored yet: %s", self._name, error)
        await self._throttle()

    async def _throttle(self) -> None:
        quotas, now_s = self._quotas(), time.monotonic()
        wait_s = max(quotas.events.take(1, now_s), quotas.event_bytes.take(self._size_bytes, now_s))
        if wait_s:
            await asyncio.sleep(min(wait_s, LONGEST_WAIT_S))

    async def store_events(self) -> None:
        """Commit and acknowledge what came, in its order; what the database does not take waits for the next look."""
        assert self._device is not None
        async with self._storing:
            while self._events:
                frame = self._events[0]
                try:
                    await _in_database(
                        sessions.agent_event_store,
                        device_id=self._device.pk, device_name=self._name, frame=frame, offset_s=self._clock.offset_s,
                    )  # fmt: skip
                except (django.db.OperationalError, django.db.InterfaceError) as error:
                    logger.warning(
                        "%d events of %s are not stored yet: %s", len(self._events), self._name, error
                    )
                    return
                self._events.popleft()
                await self._carry_out(self._session.committed(frame["id"]))
            # On its next connection the agent tells again what was not acknowledged.
            if self._has_skipped and self._session.state != SessionState.CLOSED:
                self._session.closed()
                await self.close(TRY_AGAIN_CLOSE)

    def _quotas(self) -> DeviceQuotas:
        assert self._device is not None
        return _quotas.setdefault(self._device.pk, quotas_make())

    async def _clock_seen(self, at_s: float) -> None:
        """Follow the device's clock; only a change that matters is written down."""
        assert self._device is not None
        if self._clock.showed(at_s, time.time()):
            await _in_database(sessions.clock_note, self._device.pk, self._clock.offset_s)

    async def _store_applied(self, frame: wire.Frame) -> None:
        assert self._device is not None
        fields = {key: frame[key] for key in ("role", "revision", "ok", "error")}
        await _in_database(desired_state_applied, device_id=self._device.pk, **fields)

    async def _refuse(self, refusal: Refuse) -> None:
        await self._greeting.aclose()  # who is refused may be slow to hang up
        REFUSED.labels(refusal.code).inc()
        logger.warning("rejected the agent of %s: %s (%s)", self._name, refusal.reason, refusal.code)
        await self._send_frame(refusal.frame)
        await self.close(refusal.close_code)
        held_back_count = _brake.admit(self._name, refusal.code, time.monotonic())
        if held_back_count is not None:
            report = {"source": self._name, "code": refusal.code, "reason": refusal.reason}
            await _in_database(sessions.refusal_report, held_back_count=held_back_count, **report)

    def _forward(self, role: str, columns: dict[str, list[Any]]) -> None:
        """Hand samples on, unless the device sends more than its quota."""
        assert self._device is not None
        if self._quotas().sample_bytes.take(self._size_bytes, time.monotonic()) > 0:
            DROPPED.inc()
            return
        measured = in_portal_time(columns, self._clock.offset_s)
        samples_forward((role, self._device.pk, measured), self._size_bytes)
