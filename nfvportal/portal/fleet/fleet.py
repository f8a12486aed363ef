"""All agent sessions of one fleet process, which share one subscription and one look at the tables."""

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Final, Protocol

from channels.layers import get_channel_layer

from nfvportal.portal.events.bulk_reactions import storm_note
from nfvportal.portal.fleet import sessions
from nfvportal.portal.fleet.batching import in_database
from nfvportal.portal.fleet.southbound.session import LARGE_FLEET_PACE, OVERLOADED_PACE, Pace
from nfvportal.portal.inventory.agent_messages import AGENTS_GROUP

logger = logging.getLogger(__name__)
# Messages of the channel layer may be lost with Valkey; looking into the tables every few seconds makes up for it.
LOOK_EVERY_S: Final = 5.0
# A look covers a share of the sessions: all of a few, and a third of many. The sweep doubts a device after 25 s.
# With the slow heartbeat it waits twice as long, and a look covers a sixth.
LOOKED_AT_ONCE, SHARES = 500, 3
CROWD_SIZE, CROWD_WITHIN_S = 100, 10.0
# A process with a crowd is overloaded for a while after its timer was this late, or agents had to queue.
LATE_S, OVERLOADED_FOR_S = 1.0, 20.0
# After a longer delay it has starved: agents give up, and until they can be back, no silence says anything about them.
STARVED_AFTER_S, STARVED_FOR_S = 5.0, 300.0


async def alone(work: Coroutine[Any, Any, None]) -> None:
    """Do something for one session, whose errors concern no other."""
    try:
        await work
    except Exception as error:
        logger.warning("an agent session is delayed: %s", error)


class Member(Protocol):
    """What the fleet needs of an ``AgentConsumer``."""

    @property
    def device_id(self) -> int:
        """The device's number."""

    @property
    def is_welcomed(self) -> bool:
        """Whether the session is open."""

    def was_heard(self) -> bool:
        """Whether the agent was heard since the last call."""

    def reassure(self) -> None:
        """Ping the agent if it has to wait."""

    def due_work(
        self, state: sessions.DeviceState | None, *, is_known: bool
    ) -> list[Coroutine[Any, Any, None]]:
        """Return what follows from a look at the tables."""

    async def deliver(self, message: dict[str, Any]) -> None:
        """Handle a message of the channel layer."""


class Fleet:
    """Belongs to one event loop. ``door`` admits agents in their order, so many at a time."""

    def __init__(self, greeted_at_once: int) -> None:
        self.door = asyncio.Semaphore(greeted_at_once)
        self._arrivals_s: deque[float] = deque(maxlen=CROWD_SIZE)
        self._consumers: dict[int, dict[str, Member]] = {}  # by device and session
        self._tasks: set[asyncio.Task[None]] = set()
        self._starting = asyncio.Lock()
        self._is_started = False
        self._overloaded_until_s = self._starved_until_s = 0.0
        self._watch_due_s = math.inf
        self._look_count = 0

    @property
    def is_crowded(self) -> bool:
        """Whether many agents are connecting."""
        is_recent = (
            len(self._arrivals_s) == CROWD_SIZE and self._arrivals_s[0] > time.monotonic() - CROWD_WITHIN_S
        )
        return is_recent or self.door.locked()

    @property
    def is_overloaded(self) -> bool:
        """Whether the process has fallen behind lately."""
        return self._judge_load() < self._overloaded_until_s

    @property
    def has_starved(self) -> bool:
        """Whether agents may have left only because the process did not answer."""
        return self._judge_load() < self._starved_until_s

    def note_full_inbox(self) -> None:
        """Let the agents keep their summaries, which would otherwise pile up in this process."""
        if len(self._consumers) >= CROWD_SIZE:
            self._overloaded_until_s = time.monotonic() + OVERLOADED_FOR_S

    def _judge_load(self) -> float:
        """Return the time. A delay counts while it lasts, since one turn of a starved event loop takes very long."""
        now_s = time.monotonic()
        if len(self._consumers) >= CROWD_SIZE:
            if now_s - self._watch_due_s > LATE_S or self.door.locked():
                self._overloaded_until_s = now_s + OVERLOADED_FOR_S
            if now_s - self._watch_due_s > STARVED_AFTER_S:
                self._starved_until_s = now_s + STARVED_FOR_S
        return now_s

    def pace(self) -> Pace:
        """Return how much less agents should send."""
        if self.is_overloaded:
            return OVERLOADED_PACE
        return LARGE_FLEET_PACE if len(self._consumers) >= sessions.SLOW_HEARTBEAT_FROM else {}

    async def join(self, session_id: str, consumer: Member) -> None:
        """Serve one more session. Raises the errors of Valkey."""
        async with self._starting:
            if not self._is_started:
                layer: Any = get_channel_layer()
                channel = await layer.new_channel()
                await layer.group_add(AGENTS_GROUP, channel)
                self._is_started = True
                self.spawn(self._listen(layer, channel))
                self.spawn(self._repeat(self._look))
                self.spawn(self._repeat(self._bear_load))
                self.spawn(self._watch_load())
        self._arrivals_s.append(time.monotonic())
        self._consumers.setdefault(consumer.device_id, {})[session_id] = consumer

    def leave(self, session_id: str, device_id: int) -> None:
        """Forget a session; it may never have joined."""
        own = self._consumers.get(device_id, {})
        if own.pop(session_id, None) and not own:
            del self._consumers[device_id]

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Work in the background: an agent that reads slowly must not hold up the others."""
        task = asyncio.create_task(alone(work))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _listen(self, layer: Any, channel: str) -> None:
        while True:
            message = await layer.receive(channel)
            for device_id in message["devices"]:
                for consumer in self._consumers.get(device_id, {}).values():
                    self.spawn(consumer.deliver(message))

    async def _repeat(self, step: Callable[[], Coroutine[Any, Any, None]]) -> None:
        while True:
            await asyncio.sleep(LOOK_EVERY_S)
            if self._consumers:
                await alone(step())

    async def _watch_load(self) -> None:
        while True:
            self._watch_due_s = self._judge_load() + LATE_S
            await asyncio.sleep(LATE_S)

    async def _bear_load(self) -> None:
        if self.has_starved or self.is_crowded:
            await asyncio.to_thread(sessions.admission_note, self._starved_until_s - time.monotonic())
        for own in self._consumers.values():
            for consumer in own.values():
                consumer.reassure()
        if self.door.locked():
            await asyncio.to_thread(storm_note)

    async def _look(self) -> None:
        share_count = 1 if len(self._consumers) <= LOOKED_AT_ONCE else SHARES
        if len(self._consumers) >= sessions.SLOW_HEARTBEAT_FROM:
            share_count *= 2
        self._look_count += 1
        share = (own for pk, own in self._consumers.items() if (pk + self._look_count) % share_count == 0)
        welcomed = {key: each for own in share for key, each in own.items() if each.is_welcomed}
        heard = {key: each.device_id for key, each in welcomed.items() if each.was_heard()}
        unknown = await in_database(sessions.sessions_seen, heard)
        states = await in_database(sessions.device_states, [each.device_id for each in welcomed.values()])
        work = [
            self.spawn(step)
            for key, each in welcomed.items()
            if each.is_welcomed  # it may have ended meanwhile
            for step in each.due_work(states.get(each.device_id), is_known=key not in unknown)
        ]
        if work:
            await asyncio.wait(work, timeout=LOOK_EVERY_S)
