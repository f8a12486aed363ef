"""QoS as parts of a gateway. They fail separately: a kernel that cannot duplicate packets still has its queues."""

import asyncio
import logging
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict

from apps.wan.formats.link_feedback import with_avoided
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.qos.agent.duplication import PacketDuplication
from apps.wan.qos.agent.queues import ClassQueues
from apps.wan.qos.agent.steering import ClassSteering
from apps.wan.shared.agent.exits import exit_of
from apps.wan.shared.agent.learned_names import LearnedNames
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.queue_layout import class_id, lanes_of
from nfvportal.agent.role import RoleContext
from nfvportal.datapath.linux.queues import MAJOR
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)


class NamesPart(Part):
    """Learns the addresses of the DNS names in class matches."""

    name = "classes"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._names = LearnedNames()

    async def reconcile(self) -> None:
        """Offer the running pairs with the addresses that are known so far, and the links beyond their thresholds."""
        state = self.state
        pairs = self._names.reconcile(state.running)
        state.classified = [with_avoided(pair, state.feedback.get(pair.number, {})) for pair in pairs]

    async def close(self) -> None:
        """Stop listening."""
        self._names.reconcile([])

    withdraw = close


class _ClassPart(Part):
    """Costs nothing while no pair uses classes, once the state of an earlier run is gone."""

    name = "classes"
    _is_removed = False

    def users(self) -> list[PairSpec]:
        return [
            pair
            for pair in self.state.classified
            if pair.classes or pair.reservations or pair.has_disjoint_paths
        ]

    async def reconcile(self) -> None:
        is_used = bool(self.users())
        if is_used or not self._is_removed:
            self._is_removed = False
            await asyncio.to_thread(self._install, self.state.classified)
            self._is_removed = not is_used

    async def withdraw(self) -> None:
        self._is_removed = False
        await asyncio.to_thread(self._install, [])

    def _install(self, pairs: Sequence[PairSpec]) -> None:
        raise NotImplementedError


class SteeringPart(_ClassPart):
    """Keeps classes off their last-resort links."""

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._steering = ClassSteering()

    def _install(self, pairs: Sequence[PairSpec]) -> None:
        self._steering.reconcile(pairs, self.state.pair_states())


class DuplicationPart(_ClassPart):
    """Sends voice over two links."""

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._duplication = PacketDuplication()

    def users(self) -> list[PairSpec]:
        """Return the pairs that duplicate a class."""
        return [
            pair for pair in self.state.classified if any(each.copies != "never" for each in pair.classes)
        ]

    def _install(self, pairs: Sequence[PairSpec]) -> None:
        self._duplication.reconcile(pairs, self.state.pair_states())


class QueuesPart(_ClassPart):
    """Keeps the queues of all links, and reports what each class sends."""

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self.queues = ClassQueues(
            lambda: state.grants(), state.feedback
        )  # another part sets the grants later
        self._changed: set[int] = set()
        self._reshaping = ThreadPoolExecutor(1, "wan-shapers")
        state.reshape = self._reshape_soon

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return the queue that a packet's priority selects; a reservation's has no class."""
        found, number = exit_of(self.state, trace), trace.priority - MAJOR
        if found is None or trace.verdict != "forwarded":
            return {}
        for lane in lanes_of(self.state.classified):
            if (lane.pair.number, lane.link.name) == (found[0].number, found[1].name):
                names = {lane.class_number(at): each.name for at, each in enumerate(lane.classes)}
                names |= {lane.reserved(each.slot): "" for each in lane.pair.reservations}
                if number in names:
                    place = {"pair": lane.pair.name, "link": lane.link.name, "id": class_id(number)}
                    return {"queue": {"class": names[number], **place}}
        return {}

    async def close(self) -> None:
        """Close the socket."""
        await asyncio.wrap_future(self._reshaping.submit(self.queues.close))

    def _reshape_soon(self, number: int) -> None:
        self._changed.add(number)
        self._reshaping.submit(self._reshape)

    def _reshape(self) -> None:
        try:
            if numbers := {self._changed.pop() for _ in range(len(self._changed))}:
                self.queues.regrant(numbers)
        except OSError as error:
            logger.warning("could not change the shapers; the next reconciliation retries: %s", error)

    def _install(self, pairs: Sequence[PairSpec]) -> None:
        try:
            self.queues.reconcile(pairs, self.state.round_trips_ms, self.state.uplinks.links)
        finally:
            if rows := [asdict(rate) for rate in self.queues.rates()]:
                columns = {name: [row[name] for row in rows] for name in rows[0]}
                self.context.sample({"at_s": [round(time.time(), 3)] * len(rows), **columns})
