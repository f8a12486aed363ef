"""The classifier's packets by the burst: onto their paths and out again.

This is the Python side of ``sides`` and ``routes``. Frames that are not plain, or that are to be traced or held, come
back to ``classifier/loop.py`` one by one, in order.
"""

from array import array
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from socket import inet_aton
from statistics import median

from apps.chains.agent.classifier.fast.handover import HandoverTable
from apps.chains.agent.classifier.fast.mailbox import Mailbox
from apps.chains.agent.classifier.fast.next_hops import HostTable
from apps.chains.agent.classifier.fast.probes import launch_probes
from apps.chains.agent.classifier.fast.reply_punts import take_punted_reply
from apps.chains.agent.classifier.fast.routes import Fork, Route, RouteRecord
from apps.chains.agent.classifier.fast.sides import FABRIC_AT, Side, carry, classify, launch, release
from apps.chains.agent.classifier.fast.stacking import take_punted
from apps.chains.agent.classifier.fast.stand_ins import Workspace
from apps.chains.agent.classifier.fast.tracking import ConnectionTracker
from apps.chains.agent.classifier.matching import EGRESS, INGRESS, PathFlow, RouteFlow, Rules
from apps.chains.agent.fast.arrivals import FrameTable
from apps.chains.agent.fast.exits import NIL, TRACED, Exit, Out, Outbox, Traced
from apps.chains.agent.fast.functions import rule_table
from apps.chains.agent.fast.senders import Sender
from apps.chains.agent.shared.reports import bins_of
from apps.chains.agent.shared.runs import Device, Emit, trace_hop
from apps.chains.engine.packets.replies import reply_frame
from apps.chains.engine.plane.operators import Hop, OperatorKind
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.plane.shim import (
    DROPPED_BY_UNKNOWN,
    HANDED_OVER,
    HEADER_BYTES,
)
from apps.chains.formats.device_spec import Stepped
from nfvportal.datapath.plane.bursts import FRAMES_MAX, Burst
from nfvportal.datapath.plane.flow_table import padded
from nfvportal.datapath.plane.frame_ring import (
    FrameList,
    frame_copy,
    give_back,
    left_off,
    receive,
)
from nfvportal.datapath.plane.headers import BACK
from nfvportal.datapath.plane.packet_socket import FRAME_MAX, PacketSocket
from nfvportal.datapath.plane.rule_table import RuleTable
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.waiting import Waiter


class ClassifierPlane:
    """The records of all paths.

    Args:
        flows: path -> what the classifier knows of it.
        hand_on: takes route, packet and time of what came out of a route and needs the slow path to go on.
        send_reply: likewise, an NF's reply.

    Attributes:
        traced: path of which packets are to be traced, 0 for none; ``nonce``: who asked for that.
        untouched: frames without a path so far.
        frame_max: length of the longest frame that a path takes, at most ``PACKET_MAX``.
        host_tables: the hosts at ingress and egress.
        is_offloading: whether busy flows become ``candidates``, from the next ``hold`` on.
        handover: the flows that are offloaded, or about to be.
        two_sided: the segments of the active epochs that are two-sided NFs, in order.
        current: the neighbours that know pieces and probes, from the next ``use_readers`` on.
    """

    def __init__(
        self,
        device: Device,
        flows: dict[int, PathFlow],
        emit: Emit,
        hand_on: Callable[[Route, bytes, int], None] = lambda route, frame, now_us: None,
        send_reply: Callable[[Route, bytes, int], None] = lambda route, frame, now_us: None,
    ) -> None:
        self._hand_on, self._send_reply = hand_on, send_reply
        self.traced, self.nonce = 0, ""
        self.untouched, self.frame_max = 0, FRAME_MAX
        self.stepped: Stepped | None = None
        self._device, self._flows, self._emit = device, flows, emit
        self.outbox, self._bursts = Outbox(), (Burst(), Burst())
        self._table, self._cut = FrameTable(), FrameList()
        self.outbox.set(Out.table, self._table.address)
        self._work, self._sides = SharedMemory(Workspace.BYTES), SharedMemory(FABRIC_AT + Side.BYTES)
        self.is_offloading, self._candidates, self.handover = False, Mailbox(FRAMES_MAX), HandoverTable()
        self._work.fill(
            {Workspace.candidates: self._candidates.address, Workspace.handover: self.handover.address}
        )
        self.current: Collection[bytes] = ()
        self._readers: Mapping[bytes, int] = {}
        # By path and route.
        self._paths: dict[tuple[int, int], Route] = {}
        self._forks: dict[int, SharedMemory] = defaultdict(lambda: SharedMemory(Fork.BYTES))
        self._closed = SharedMemory(RouteRecord.BYTES)
        self.host_tables = (HostTable(), HostTable())
        self._translating: Collection[int] = ()
        self.tracker = ConnectionTracker()
        self.follow((Rules(()), Rules(())))
        self.hold()

    @property
    def refused(self) -> int:
        """Frames that neither side's interface took so far."""
        return self._work.get(Workspace.failed) + sum(burst.refused for burst in self._bursts)

    def follow(self, first: Sequence[Rules], second: Sequence[Rules] = (Rules(()), Rules(()))) -> None:
        """Use these rules for the first and the second layer, each by the side that frames come in at."""
        self._rules = [self._rule_table(rules) for rules in first]
        self._second_rules = [self._rule_table(rules) if rules.rules else None for rules in second]
        self._first_paths = {path for rules in first for path, _ in rules.rules}
        of_site = [
            (rules, table.address)
            for side in (INGRESS, EGRESS)
            for rules, table in ((first[side], self._rules[side]), (second[side], self._second_rules[side]))
            if table and rules.rules and not rules.is_stacked
        ]
        self.tracker.follow(of_site, {path: fork.address for path, fork in self._forks.items()})
        self._work.set(Workspace.tracker, self.tracker.address)
        self._link_layers()

    def _rule_table(self, rules: Rules) -> RuleTable:
        return rule_table(((match, self._forks[path].address) for path, match in rules.rules), 0)

    def _link_layers(self) -> None:
        for (path, index), record in self._paths.items():
            second = self._second_rules[record.flow.side] if path in self._first_paths else None
            record.set_tracked(path in self.tracker.forks)
            record.continue_with(
                0 if record.is_last else self._paths[path, index + 1].address, second.address if second else 0
            )

    def translate(self, paths: Collection[int]) -> None:
        """Readdress frames on these paths; for a return path, learn the hosts from its forward direction."""
        self._translating = paths
        for (path, _), record in self._paths.items():
            learns = record.flow.side == INGRESS and return_number(path) in paths
            sources, next_hops = self.host_tables[INGRESS], self.host_tables[1 - record.flow.side]
            if record.segment and not record.segment.translates:
                record.use(0, 0)
            else:
                record.use(sources.address if learns else 0, next_hops.address if path in paths else 0)

    def use_readers(self, readers: Mapping[bytes, int]) -> None:
        """Note the longest frame that each neighbour announced. A path with any other server gets no stand-ins."""
        self._readers = readers
        self.outbox.burst.bundle_for(readers)
        for record in self._paths.values():
            spec = record.run.spec
            servers = {operator.server for operator in spec.table.operators} - {self._device.name}
            macs = [spec.peers.get(name, b"") for name in servers]
            record.allow_stand_ins(
                max(0, min((readers.get(mac, 0) for mac in macs), default=0) - HEADER_BYTES),
                is_offloading=self.is_offloading,
                is_current=all(mac in self.current for mac in macs),
            )

    def hold(self) -> None:
        """Follow other epochs or addresses."""
        self.count()
        self.outbox.set(Out.own_mac, int.from_bytes(self._device.own_mac, "little"))
        before, self._paths = self._paths, {}
        # What the appliances of other epochs put out is discarded.
        runs = self._device.runs.values()
        records = {
            (run.spec.path, 0, one.port): self._closed.address
            for run in runs
            for one in run.spec.segments
            if one.port
        }
        for path, flow in self._flows.items():
            run = self._device.runs.get((path, flow.epoch))
            if run is None:
                continue
            for route, entry in enumerate(run.spec.entries):
                if route == len(flow.routes):
                    flow.routes.append(RouteFlow())
                exit = Exit(self._device, run, (Hop(entry),))
                self._paths[path, route] = Route(flow, route, run, exit, before.get((path, route)))
            for operator in run.spec.table.operators:
                if operator.kind is OperatorKind.EGRESS and not run.spec.segments:
                    records[path, operator.id, flow.epoch] = self._paths[path, operator.route].address
            for index, segment in enumerate(run.spec.segments):
                records[path, segment.exit, flow.epoch] = self._paths[path, index].address
                if segment.port:
                    records[path, 0, segment.port] = self._paths[path, index].address
        self._table.hold(records)
        self.two_sided = [one for one in self._paths.values() if one.segment and one.segment.port]
        self._link_layers()
        self.translate(self._translating)
        self.use_readers(self._readers)
        for path, flow in self._flows.items():
            self._write_fork(path, flow)

    def _write_fork(self, path: int, flow: PathFlow) -> None:
        """Lead a path to its routes; one that lacks its table leads to a record that is never open."""
        routes, fork = (
            [record for (number, _), record in self._paths.items() if number == path and record.is_first],
            self._forks[path],
        )
        addresses = [one.address for one in routes]
        if not routes and (flow.epoch or flow.wanted):
            addresses = [self._closed.address]
        fork.write(0, bytes(Fork.routes) + array("q", addresses).tobytes())
        fork.set(Fork.route_count, len(addresses))
        if routes and (split := routes[0].run.spec.split):
            fork.fill(
                {
                    Fork.bucket_count: len(split.buckets),
                    Fork.known: flow.known.address if split.is_remembered else 0,
                    Fork.key_at: BACK if flow.side == EGRESS else 0,
                    Fork.keeps_siblings: split.keeps_siblings and len(addresses) > 1,
                    Fork.has_ports: "src_port" in split.by,
                    Fork.now_s: flow.now_s,
                }
            )
            if pool := split.pool:
                fork.fill({Fork.pool_size: pool.size, Fork.port_low: pool.port_low})
                fork.write(Fork.public, inet_aton(pool.public))
            fork.write(Fork.masks, padded(split.mask(4)) + padded(split.mask(16)))
            fork.write(Fork.buckets, bytes(split.buckets))

    def set_time(self, now_s: int) -> None:
        """Tell the time by which the routes of connections expire."""
        self.tracker.set_time(now_s)
        for path, flow in self._flows.items():
            flow.now_s = now_s
            self._forks[path].set(Fork.now_s, now_s)

    def count(self) -> None:
        """Bring latencies and reasons of drops up to date. Later segments add their medians to the first one's."""
        later_us: dict[int, float] = defaultdict(float)
        for (path, _), record in reversed(self._paths.items()):
            latencies_us, bins = record.count()
            if not record.is_first:
                later_us[path] += median(latencies_us or [0])
                continue
            if later_us[path] and latencies_us:
                latencies_us = [one + round(later_us[path]) for one in latencies_us]
                bins = bins_of(latencies_us) or bins
            record.flow.latencies_us += latencies_us
            record.flow.bins = [one + other for one, other in zip(record.flow.bins, bins, strict=True)]

    def _give(self) -> None:
        for (path, _), record in self._paths.items():
            flow = record.flow
            is_open = flow.epoch == flow.wanted and not flow.held and path != self.traced
            record.give(is_open, self.stepped)

    def _take(self, now_us: int) -> None:
        self.untouched += self._work.take(Workspace.untouched)
        for record in self._paths.values():
            record.take(now_us)

    def launch(self, path: int, frame: bytes, at_us: int, flags: int, fabric: PacketSocket) -> bool:
        """Send one packet onto its path; return whether there is one."""
        if record := self._record(path, frame):
            self.launch_on(record, frame, at_us, flags, fabric)
        return record is not None

    def following(self, record: Route) -> Route | None:
        """Return the next segment of a path."""
        return None if record.is_last else self._paths[record.run.spec.path, record.index + 1]

    def launch_on(self, record: Route, frame: bytes, at_us: int, flags: int, fabric: PacketSocket) -> None:
        """Send one packet onto a route or segment."""
        self.outbox.set(Out.descriptor, fabric.out)
        self._work.write(Workspace.long, frame)
        record.give(True, self.stepped)
        launch(
            self.outbox.address, record.address, self._work.address + Workspace.long, len(frame), flags, at_us
        )
        record.take(at_us)
        fabric.dropped += self.outbox.take(Out.refused)
        if flags & TRACED:
            for mirror, *_ in record.exit.mirrors:
                self._emit("trace_hop", trace_hop(record.run, record.numbers.next_id - 1, mirror, 0.0, False))

    def candidates(self) -> list[tuple[Route, bytes]]:
        """Return the route and the headers of flows that became busy since the last call."""
        found = self._candidates.take()
        routes = {record.address: record for record in self._paths.values()} if found else {}
        return [(routes[record], headers) for record, headers in found if record in routes]

    def fork_of(self, route: Route) -> int:
        """Return the address of the fork that leads to a route."""
        return self._forks[route.run.spec.path].address

    def probe(self, flows: Sequence[int], task: int, now_us: int) -> Sequence[int]:
        """Do a task of ``launch_probes`` with the flows at these addresses; return their states."""
        words = array("q", flows)
        if words:
            self._give()
            launch_probes(self.outbox.address, self._work.address, *words.buffer_info(), task, now_us)
            self._take(now_us)
        return words

    def _bind(self, fabric: PacketSocket, sides: Sequence[PacketSocket]) -> None:
        """Give the fast path its sockets."""
        for number, side in enumerate(sides):
            second = self._second_rules[number]
            fields = {
                Side.socket: side.fileno(),
                Side.ring: side.ring,
                Side.rules: self._rules[number].address,
                Side.second_rules: second.address if second else 0,
                Side.sender + Sender.descriptor: side.out,
                Side.sender + Sender.burst: self._bursts[number].address,
            }
            self._sides.fill(fields, number * Side.BYTES)
        self._sides.fill({Side.socket: fabric.fileno(), Side.ring: fabric.ring}, FABRIC_AT)
        self._work.set(Workspace.segment_max, self.frame_max)
        self.outbox.set(Out.descriptor, fabric.out)

    def _record(self, path: int, frame: bytes) -> Route | None:
        """Return the record of the route that a packet takes."""
        record = self._paths.get((path, 0))
        route = record.flow.route_of(record.run.spec, frame) if record else 0
        return self._paths[path, route] if route else record

    def carry(self, waiter: Waiter, fabric: PacketSocket, sides: Sequence[PacketSocket]) -> None:
        """Carry packets until the time is over or something else is to be done."""
        self._bind(fabric, sides)
        self._give()
        carry(waiter.address, self.outbox.address, self._work.address, self._sides.address)
        now_us = waiter.time_us()
        self._settle(fabric, now_us)
        self._handle_punted(now_us)

    def _handle_punted(self, now_us: int) -> None:
        """Send the reply or the frame that the fast path punted, if there is one."""
        if punted := take_punted_reply(self._work):
            route = self._route_at(punted.record)
            frame = reply_frame(punted.original, punted.reply)
            route.flow.counters["replies_sent" if frame else "replies_suppressed"] += 1
            if frame:
                self._send_reply(route, frame, now_us)
            return
        address, packets = take_punted(self._work)
        for packet in packets:
            self._hand_on(self._route_at(address), packet, now_us)

    def _route_at(self, address: int) -> Route:
        return next(one for one in self._paths.values() if one.address == address)

    def _settle(self, fabric: PacketSocket, now_us: int) -> None:
        """Learn what loops did, and tell what traced packets met."""
        self._take(now_us)
        fabric.dropped += self.outbox.take(Out.refused)
        for told in self.outbox.take_traced():
            self._tell(told, now_us)

    def take_in(
        self, side: int, opened: PacketSocket, other: PacketSocket, fabric: PacketSocket, now_us: int
    ) -> Iterator[bytes]:
        """Take a burst that comes in at a side; yield what must be looked at, in order."""
        self._bind(fabric, (opened, other) if side == INGRESS else (other, opened))
        yield from self._classify(side, opened, opened.ring, receive(opened.ring), now_us)
        fabric.dropped += self.outbox.take(Out.refused)
        give_back(opened.ring)

    def _classify(
        self, side: int, opened: PacketSocket, ring: int, count: int, now_us: int
    ) -> Iterator[bytes]:
        number = left_off(ring)
        own, other = (self._sides.address + each * Side.BYTES for each in (side, 1 - side))
        self._give()
        while number < count:
            number = classify(
                self.outbox.address, self._work.address, ring, number, count, own, other, now_us
            )
            if number < count:
                frame = frame_copy(ring, number)
                self._take(now_us)
                if frame:
                    yield frame
                else:
                    packets = opened.long_frame(number)
                    for first in range(0, len(packets), FRAMES_MAX):
                        some = packets[first : first + FRAMES_MAX]
                        if max(map(len, some)) > self.frame_max:
                            yield from some
                            continue
                        yield from self._classify(side, opened, self._cut.hold(some), len(some), now_us)
                self._give()
                number += 1
        self._take(now_us)

    def fabric(
        self, fabric: PacketSocket, ingress: PacketSocket, egress: PacketSocket, now_us: int
    ) -> Iterator[bytes]:
        """Take a burst that comes from the fabric; yield the frames that mean nothing here."""
        count, number = receive(fabric.ring), left_off(fabric.ring)
        outbox, work, sides = self.outbox.address, self._work.address, self._sides.address
        self._bind(fabric, (ingress, egress))
        self._give()
        while number < count:
            number = release(outbox, work, fabric.ring, number, count, sides, now_us)
            if self._work.get(Workspace.punted_bytes):
                self._take(now_us)
                self._handle_punted(now_us)
                self._give()
            elif number < count:
                self._take(now_us)
                yield frame_copy(fabric.ring, number)
                self._give()
                number += 1
        self._settle(fabric, now_us)
        give_back(fabric.ring)

    def _tell(self, told: Traced, now_us: int) -> None:
        """Tell that a traced packet came out of its path."""
        record = self._route_at(told.record)
        is_handed_over = told.verdict == HANDED_OVER if told.flags & NIL else not record.is_last
        path, is_nil = record.run.spec.path, bool(told.flags & NIL) and not is_handed_over
        dropped_by, latency_us = told.verdict, told.latency_us
        self._emit(
            "trace",
            {
                "nonce": self.nonce,
                "path": path,
                "packet_id": told.packet_id,
                "fate": "dropped" if is_nil else "handed over" if is_handed_over else "released",
                "dropped_by": None if not is_nil else -1 if dropped_by == DROPPED_BY_UNKNOWN else dropped_by,
                "latency_us": latency_us,
                "at_us": now_us,
            },
        )
