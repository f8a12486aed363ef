"""``/ws/agent/``: carries out what the session machine decides for one agent."""

import asyncio
import contextlib
import logging
import secrets
import time
from collections.abc import Awaitable, Coroutine, Sequence
from functools import lru_cache, partial
from typing import Any, Final
from weakref import WeakValueDictionary

import django.db
import redis
from channels.consumer import get_handler_name
from channels.generic.websocket import AsyncWebsocketConsumer
from prometheus_client import Counter

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.wire import TRY_AGAIN_CLOSE
from nfvportal.portal.fleet import sessions
from nfvportal.portal.fleet.batching import Batcher, BusyError, FrameQueue, in_database
from nfvportal.portal.fleet.fleet import Fleet, alone
from nfvportal.portal.fleet.ownership import rejection_record
from nfvportal.portal.fleet.reported_interfaces import interface_reports_store
from nfvportal.portal.fleet.samples import DROPPED, samples_forward
from nfvportal.portal.fleet.southbound.clocks import DeviceClock, in_portal_time
from nfvportal.portal.fleet.southbound.quota import DeviceQuotas, quotas_make
from nfvportal.portal.fleet.southbound.refusals import RefusalBrake
from nfvportal.portal.fleet.southbound.session import (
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
    StoreSummary,
    StoreUpdateRejection,
)
from nfvportal.portal.fleet.summaries import summaries_queue
from nfvportal.portal.fleet.update_job import rejection_report
from nfvportal.portal.inventory.agent_messages import answer_deliver
from nfvportal.portal.inventory.desired_states import desired_states_applied
from nfvportal.portal.inventory.kernel_needs import kernel_report

logger = logging.getLogger(__name__)

TICK_S: Final = 1.0
# A restarting agent or fleet process is back within a second: that is no outage.
OFFLINE_GRACE_S: Final = 1.0
# Few enough that whoever is let in is done long before agents give up, so that no greeting is for nothing; enough that
# some may be slow to say hello. The others wait at the door, which costs nothing: to be sent away and come again costs
# them and us a handshake.
GREETED_AT_ONCE: Final = 100
AT_DOOR_S: Final = 4.0  # older agents give up after 5
IN_QUEUE_S: Final = 120.0
ADMITTED_PER_S: Final = 200
CROWD_GRACE_S: Final = 60
RESTART_CLOSE: Final = 1012
# Shorter than the silence after which either end gives up.
LONGEST_WAIT_S: Final = 5.0

REFUSED = Counter("nfvportal_agent_refused", "Agent connections rejected, by reason", ["code"])
FRAMES = Counter("nfvportal_agent_frames", "Frames received from agents")
IGNORED = Counter("nfvportal_agent_frames_ignored", "Valid frames ignored because the device lacks the role")

_identities = Batcher(sessions.devices_identify)
_refreshes = Batcher(sessions.sessions_refresh)
_gone = Batcher(sessions.devices_gone)
_online = Batcher(sessions.devices_online)
_applied = Batcher[tuple[int, wire.Frame], None](desired_states_applied)
_interfaces = Batcher[tuple[int, dict[str, list[Any]]], None](interface_reports_store, pause_s=0.5)
_events = Batcher[sessions.Delivery, None](sessions.agent_events_store)
_hub_events = Batcher[sessions.Delivery, None](sessions.agent_events_store, has_own_thread=True)
_summaries = Batcher[sessions.Delivery, None](summaries_queue, pause_s=0.5)
_brake = RefusalBrake()
# By device, so that a new connection does not begin with full buckets.
_quotas: dict[int, DeviceQuotas] = {}


# Device -> its newest connection.
_greeted: "WeakValueDictionary[int, AgentConsumer]" = WeakValueDictionary()


@lru_cache(maxsize=1)
def _fleet_of(loop: asyncio.AbstractEventLoop) -> Fleet:
    del loop
    return Fleet(GREETED_AT_ONCE)


@lru_cache(maxsize=1)
def _ping_text(at_s: int) -> str:
    """Encode one ping a second for all waiting agents."""
    return wire.encode({"type": "ping", "at_s": at_s})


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
        self._events = FrameQueue(partial(self._commit, _events, "ack"), self._send_away)
        self._summaries = FrameQueue(partial(self._commit, _summaries, "summary_ack"), self._send_away)
        self._fleet, self._greeting_over = _fleet_of(asyncio.get_running_loop()), asyncio.Event()
        self._reporting: asyncio.Task[None] | None = None
        # Channels would subscribe to Valkey for each session, and wait for it and the socket in two tasks per message.
        self.scope, self.base_send = scope, partial(self._send_unless_gone, send)
        try:
            while (message := await receive())["type"] != "websocket.disconnect":
                await self.dispatch(message)
            await self.disconnect(message["code"])
        except (django.db.Error, redis.RedisError, OSError) as error:
            is_hang_up = isinstance(error, OSError) and self._device is None  # as after testing a change
            logger.log(
                logging.DEBUG if is_hang_up else logging.WARNING,
                "agent session of %s ended: %s",
                self._name,
                error,
            )
            self._session.closed()
            with contextlib.suppress(RuntimeError, OSError):  # it may be closed already
                await send({"type": "websocket.close", "code": TRY_AGAIN_CLOSE})
        finally:
            self._session.closed()
            await self._greeting.aclose()
            self._greeting_over.set()
            self._fleet.leave(self._session_id, self.device_id)
            self._stop_ticker()

    async def dispatch(self, message: dict[str, Any]) -> None:
        """Call a message's handler. Channels would first check the database connection of a thread that is not used."""
        await getattr(self, get_handler_name(message))(message)

    async def deliver(self, message: dict[str, Any]) -> None:
        """Handle a message of the channel layer. Nothing may overtake the welcome."""
        await self._greeting_over.wait()
        if self.is_welcomed:
            await self.dispatch(message)

    @property
    def is_welcomed(self) -> bool:
        """Whether the agent has its welcome, and the session lasts."""
        return self._greeting_over.is_set() and self._session.state == SessionState.OPEN

    async def _send_unless_gone(self, send: Any, message: dict[str, Any]) -> None:
        """Drop what is for an agent that has hung up: its session must reach ``disconnect``, which marks it offline."""
        try:
            await send(message)
        except OSError:
            if not self._is_online:
                raise

    async def connect(self) -> None:
        """Accept, so that a refusal can say why, and look whose token it is. When all come at once, they queue."""
        began_s = time.monotonic()
        if wire.WAITS_HEADER.encode() in dict(self.scope.get("headers", ())):
            await self.accept()
            known = await _identities.submit(self._token()) if self._fleet.door.locked() else None
            is_admitted = (known and known.is_hub) or await self._admit(IN_QUEUE_S, sends_pings=True)
        else:
            is_admitted = await self._admit(AT_DOOR_S)
            await self.accept()
        if not is_admitted:
            await self._send_away()
            return
        self._is_hello_old = time.monotonic() - began_s > AT_DOOR_S
        self._device = await _identities.submit(self._token())
        spread_s = self._device.fleet_size // ADMITTED_PER_S if self._device else 0
        if self._device and self._device.is_hub:  # it waits behind no other
            spread_s, self._events = 0, FrameQueue(partial(self._commit, _hub_events, "ack"), self._send_away)
        identity = self._device.identity if self._device else None
        self._session = Session(identity, time.monotonic(), spread_s, self._fleet.pace)
        if self._device is not None:
            self._clock = DeviceClock(self._device.clock_offset_s)
            await self._greet_alone(self._device.pk)
            if self._device.identity.is_former:  # it may take its time to undo what it was told
                await self._greeting.aclose()
        await self._carry_out(self._session.start())
        extension: Any = {"type": wire.ANSWER_PINGS, "function": self._answer_ping}
        await self.base_send(extension)
        self._ticker = asyncio.create_task(self._tick())

    async def _admit(self, within_s: float, *, sends_pings: bool = False) -> bool:
        """Wait for this agent's turn; return whether it came."""
        is_queued = sends_pings and self._fleet.door.locked()
        meanwhile = self._fleet.spawn(self._keep_waiting()) if is_queued else None
        try:
            async with asyncio.timeout(within_s):
                await self._greeting.enter_async_context(self._fleet.door)
        except TimeoutError:
            return False
        finally:
            if meanwhile:
                meanwhile.cancel()
        return True

    async def _keep_waiting(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                await asyncio.sleep(2 * AT_DOOR_S)  # an agent waits 15 s for each frame
                await self.send(text_data=_ping_text(int(time.time())))

    async def _greet_alone(self, device_id: int) -> None:
        """End the device's connection that has not said hello yet: one token must not take all places at the door."""
        before, _greeted[device_id] = _greeted.get(device_id), self
        if before is not None and before._session.state == SessionState.GREETING:
            await alone(before._carry_out(before._session.replaced()))

    async def receive(self, text_data: str | None = None, bytes_data: bytes | None = None) -> None:
        """Handle one message."""
        FRAMES.inc()
        text = text_data if text_data is not None else bytes_data or b""
        self._size_bytes = len(text)
        self._is_answering, self._received_s = True, time.monotonic()
        try:
            await self._carry_out(self._session.received(text, time.monotonic()))
        finally:
            self._is_answering = False
            self._session.answered(time.monotonic())

    def _answer_ping(self, at_s: float) -> str | None:
        """Do for a heartbeat what ``receive`` would, unless it has to wait for its turn."""
        if self._is_answering or not self.is_welcomed:
            return None
        FRAMES.inc()
        self._was_heard = True
        if self._clock.showed(at_s, time.time()):
            self._fleet.spawn(in_database(sessions.clock_note, self.device_id, self._clock.offset_s))
        return wire.encode(self._session.pinged(at_s, time.monotonic()))

    async def disconnect(self, code: int) -> None:
        """Mark the device offline, unless it is back at once."""
        self._session.closed()
        # When this process ends, its agents go to another: the sweep finds who does not.
        if self._device is None or not self._is_online or code == RESTART_CLOSE:
            return
        await asyncio.sleep(OFFLINE_GRACE_S)
        for _ in range(CROWD_GRACE_S):  # its next connection may be waiting in the queue
            if not self._fleet.is_crowded:
                break
            await asyncio.sleep(1)
        if self._fleet.has_starved:  # the sweep finds it if it does not return
            return
        if await _gone.submit((self._device.pk, self._session_id)):
            logger.info("agent of %s disconnected (%s)", self._name, code)

    async def desired_changed(self, message: dict[str, Any]) -> None:
        """Channel layer: a desired state of this device changed."""
        del message
        await self.send_desired()

    async def agent_replaced(self, message: dict[str, Any]) -> None:
        """Channel layer: a session of this device opened."""
        if self._session_id in message["sessions"]:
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

    async def agent_lease(self, message: dict[str, Any]) -> None:
        """Channel layer: a page or a client needs fast samples."""
        await self._carry_out(self._session.lease(message["role"], message["key"], message["duration_s"]))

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
        """Notice silence. Who waits for our answer is not silent, however long we take."""
        while self._session.state != SessionState.CLOSED:
            wait_s = max(TICK_S, self._session.until_silent_s(time.monotonic()))
            # A busy process wakes later, and has read only what had arrived by this time.
            due_s = time.monotonic() + wait_s
            await asyncio.sleep(wait_s)
            if self._is_answering:
                continue
            try:
                await self._carry_out(self._session.tick(due_s))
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

    def reassure(self) -> None:
        """Ping an agent whose own pings wait behind a message that takes long, so that it does not give up."""
        is_waiting = self._is_answering and self.is_welcomed
        if is_waiting and AT_DOOR_S < time.monotonic() - self._received_s < CROWD_GRACE_S:
            self._fleet.spawn(self._send_frame({"type": "ping", "at_s": time.time()}))

    def due_work(
        self, state: sessions.DeviceState | None, *, is_known: bool
    ) -> list[Coroutine[Any, Any, None]]:
        """Store again what the database did not take, and make up for lost messages.

        Args:
            state: of the device; ``None`` if it is gone.
            is_known: whether the table has this session as online.
        """
        self._events.resume()
        self._summaries.resume()
        before, self._state = self._state, state
        work = [] if is_known else [self.claim()]
        if state is None or (state != before and state != self._told()):
            work.append(self.send_desired())
        return work

    async def claim(self) -> None:
        """Say that the device is here although the table does not; give way when another session speaks for it."""
        if not await in_database(sessions.device_seen, device_id=self.device_id, session_id=self._session_id):
            await self._carry_out(self._session.replaced())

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
                case StoreEvent(frame) | StoreSummary(frame):
                    await (self._events if isinstance(action, StoreEvent) else self._summaries).add(frame)
                    await self._throttle()
                case RejectEvent():
                    await self._reject_event(action)
                case ForwardSamples(role, columns):
                    self._forward(role, columns)
                case StoreApplied(frame):
                    await self._events.settle()
                    await _applied.submit((self.device_id, frame))
                case StoreInterfaces(columns):
                    await self._store_interfaces(columns)
                case StoreKernelSupport(columns):
                    await self._store_report(
                        in_database(kernel_report, device_id=self.device_id, columns=columns)
                    )
                case StoreUpdateRejection(columns):
                    await self._store_report(
                        in_database(rejection_report, device_id=self.device_id, columns=columns)
                    )
                case DeliverAnswer(frame):
                    await asyncio.to_thread(answer_deliver, frame)
                case ClockSeen(at_s):
                    await self._clock_seen(at_s)
                case Seen():
                    self._was_heard = True
                case GoOnline():
                    await self._go_online(action)
                case LoadDesired():
                    self._greeting_over.set()
                    await self.send_desired()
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
        await self._fleet.join(self._session_id, self)
        self._is_online = True
        if await _online.submit((self._device.pk, self._session_id, hello)):
            await self._send_frame({"type": "resumed"})
        await self._greeting.aclose()
        logger.info("agent of %s connected, version %s", self._name, hello.version)

    async def send_desired(self) -> None:
        """Look how the device stands in the inventory, and send it what it does not know yet."""
        if self._device is None or not self._is_online:
            return
        async with self._sending:  # else an older revision could be sent after a newer one
            device, states = await _refreshes.submit((self._device.pk, dict(self._sent_revisions)))
            if device is None or device.token_hash != self._device.token_hash:
                await self._carry_out(self._session.token_rotated())
                return
            # A role that was given after the agent connected may speak before its first spec goes out.
            self._session.device_is(name=device.identity.device, roles=device.identity.roles)
            self._device = device
            self._sent_revisions.update({role: revision for role, revision, _ in states})
            await self._carry_out(self._session.desired(states))

    async def _reject_event(self, rejected: RejectEvent) -> None:
        IGNORED.inc()
        await in_database(
            rejection_record,
            device_id=self.device_id, device_name=self._name, event=rejected.event, reason=rejected.reason,
        )  # fmt: skip
        await self._throttle()

    async def _store_interfaces(self, columns: dict[str, list[Any]]) -> None:
        """Store one report at a time in the background: it precedes the events of every new connection."""
        if self._reporting:
            await self._reporting
        self._reporting = self._fleet.spawn(self._store_report(_interfaces.submit((self.device_id, columns))))

    async def _store_report(self, storing: Awaitable[object]) -> None:
        try:
            await storing
        except django.db.Error as error:  # the agent repeats its report
            logger.warning("a report of %s is not stored yet: %s", self._name, error)
        await self._throttle()

    async def _throttle(self) -> None:
        """A device that exceeds its quota waits: its next message is read later."""
        quotas, now_s = self._quotas(), time.monotonic()
        wait_s = max(quotas.events.take(1, now_s), quotas.event_bytes.take(self._size_bytes, now_s))
        if wait_s:
            await asyncio.sleep(min(wait_s, LONGEST_WAIT_S))

    async def _commit(
        self, batcher: Batcher[sessions.Delivery, Any], ack: str, frames: list[wire.Frame]
    ) -> None:
        try:
            await batcher.submit(sessions.Delivery(self.device_id, self._name, frames, self._clock.offset_s))
        except BusyError:
            self._fleet.note_full_inbox()
            raise
        for frame in frames:
            await self._carry_out(self._session.committed(frame["id"], ack))

    async def _send_away(self) -> None:
        if self._session.state != SessionState.CLOSED:
            self._session.closed()
            await self.close(TRY_AGAIN_CLOSE)

    def _quotas(self) -> DeviceQuotas:
        assert self._device is not None
        return _quotas.setdefault(self._device.pk, quotas_make())

    async def _clock_seen(self, at_s: float) -> None:
        """Follow the device's clock; only a change that matters is written down."""
        assert self._device is not None
        is_old, self._is_hello_old = self._is_hello_old, False
        if not is_old and self._clock.showed(at_s, time.time()):
            await in_database(sessions.clock_note, self._device.pk, self._clock.offset_s)

    async def _refuse(self, refusal: Refuse) -> None:
        await self._greeting.aclose()  # who is refused may be slow to hang up
        REFUSED.labels(refusal.code).inc()
        logger.warning("rejected the agent of %s: %s (%s)", self._name, refusal.reason, refusal.code)
        await self._send_frame(refusal.frame)
        await self.close(refusal.close_code)
        held_back_count = _brake.admit(self._name, refusal.code, time.monotonic())
        if held_back_count is not None:
            report = {"source": self._name, "code": refusal.code, "reason": refusal.reason}
            await in_database(sessions.refusal_report, held_back_count=held_back_count, **report)

    def _forward(self, role: str, columns: dict[str, list[Any]]) -> None:
        """Hand samples on, unless the device sends more than its quota."""
        assert self._device is not None
        if self._quotas().sample_bytes.take(self._size_bytes, time.monotonic()) > 0:
            DROPPED.inc()
            return
        measured = in_portal_time(columns, self._clock.offset_s)
        samples_forward((role, self._device.pk, measured), self._size_bytes)
