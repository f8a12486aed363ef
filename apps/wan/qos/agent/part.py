"""QoS as parts of a gateway. They fail separately: a kernel that cannot duplicate packets still has its queues."""

import asyncio
import logging
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.link_feedback import with_avoided
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.qos.agent.duplication import PacketDuplication
from apps.wan.qos.agent.queues import ClassQueues
from apps.wan.qos.agent.steering import ClassSteering
from apps.wan.shared.agent.exits import exit_of
from apps.wan.shared.agent.learned_names import LearnedNames
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.queue_layout import Lane, LinkLane, class_id, lanes_of, uplink_lanes
from apps.wan.shared.agent.uplinks import managed_branches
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
        learned = self._names.watch(
            [*state.settings.classes, *(each for pair in state.running for each in pair.classes)]
        )
        state.own_classes = tuple(learned[each] for each in state.settings.classes)
        has_addresses = any(before is not now for before, now in learned.items())
        pairs = [
            replace(pair, classes=tuple(learned[each] for each in pair.classes)) if has_addresses else pair
            for pair in state.running
        ]
        state.classified = [with_avoided(pair, state.feedback.get(pair.number, {})) for pair in pairs]

    async def close(self) -> None:
        """Stop listening."""
        self._names.watch(())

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
        is_used = bool(self.users()) or self.serves_site()
        if is_used or not self._is_removed:
            self._is_removed = False
            await asyncio.to_thread(self._install, self.state.classified)
            self._is_removed = not is_used

    async def withdraw(self) -> None:
        self._is_removed, self.state.own_classes = False, ()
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
        if trace.verdict != "forwarded":
            return {}
        lanes = [lane for lane in self._own_lanes(self.state.classified) if lane.line.name == trace.interface]
        lanes += [
            lane for lane in lanes_of(self.state.classified) if found and lane.line.name == found[1].name
        ]
        for lane in lanes:
            names = {lane.class_number(at): each.name for at, each in enumerate(lane.classes)}
            names |= {lane.reserved(each.slot): "" for each in lane.reservations}
            if number in names:
                pair = lane.pair.name if isinstance(lane, LinkLane) else ""
                place = {"pair": pair, "link": lane.line.name, "id": class_id(number)}
                return {"queue": {"class": names[number], **place}}
        return {}

    def serves_site(self) -> bool:
        """Whether the gateway's uplinks have classes."""
        return bool(self.state.own_classes)

    async def close(self) -> None:
        """Close the socket."""
        await asyncio.wrap_future(self._reshaping.submit(self.queues.close))

    def _shared(self) -> dict[str, UplinkSpec]:
        """Return link -> the uplink whose other traffic counts for it."""
        own = {each.name: each for each in self.state.own_uplinks}
        return {link: own[name] for link, name in self.state.uplinks.links.items() if name in own}

    def _own_lanes(self, pairs: Sequence[PairSpec]) -> list[Lane]:
        state = self.state
        taken = {lane.uplink for lane in lanes_of(managed_branches(pairs), self._shared())}
        free = [
            each
            for each in state.settings.uplinks
            if each not in taken and each.name in state.uplinks.networks
        ]
        return uplink_lanes(free, state.own_classes)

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
            state, own = self.state, self._own_lanes(pairs)
            self.queues.reconcile(pairs, state.round_trips_ms, self._shared(), own, state.direct_uplink)
        finally:
            if rows := [asdict(rate) for rate in self.queues.rates()]:
                columns = {name: [row[name] for row in rows] for name in rows[0]}
                self.sampler(BatchKind.CLASSES)({"at_s": [round(time.time(), 3)] * len(rows), **columns})
