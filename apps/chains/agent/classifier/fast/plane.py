"""The classifier's packets by the burst: onto their paths and out again.

This is the Python side of ``sides`` and ``routes``. Frames that are not plain, or that are to be traced or held, come
back to ``classifier/loop.py`` one by one, in order.
"""

from array import array
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import pairwise
from socket import inet_aton
from statistics import median

from apps.chains.agent.classifier.fast.handover import HandoverTable
from apps.chains.agent.classifier.fast.layer_table import LayerTable
from apps.chains.agent.classifier.fast.mailbox import Mailbox
from apps.chains.agent.classifier.fast.next_hops import HostTable
from apps.chains.agent.classifier.fast.probes import launch_probes
from apps.chains.agent.classifier.fast.reply_punts import take_punted_reply
from apps.chains.agent.classifier.fast.routes import Fork, Route, RouteRecord
from apps.chains.agent.classifier.fast.sides import FABRIC_AT, Side, carry, classify, launch, release
from apps.chains.agent.classifier.fast.stacking import take_punted
from apps.chains.agent.classifier.fast.stand_ins import Workspace
from apps.chains.agent.classifier.fast.tracking import ConnectionTracker
from apps.chains.agent.classifier.matching import (
    EGRESS,
    FIRST_PORT,
    INGRESS,
    SIDES_MAX,
    PathFlow,
    RouteFlow,
)
from apps.chains.agent.fast.arrivals import FrameTable
from apps.chains.agent.fast.exits import NIL, TRACED, Exit, Out, Outbox, Traced
from apps.chains.agent.fast.senders import Sender
from apps.chains.agent.shared.reports import bins_of
from apps.chains.agent.shared.runs import Device, Emit, PathRun, trace_hop
from apps.chains.agent.shared.stage_ports import stage_name
from apps.chains.engine.packets.replies import reply_frame
from apps.chains.engine.plane.addresses import ChainAddress
from apps.chains.engine.plane.layers import Layer, tracked_paths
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
        layers: for packets that come in there.
        tracked: the paths whose connections are noted as they leave.
        is_offloading: whether busy flows become ``candidates``, from the next ``hold`` on.
        is_eager: whether short and slow flows through stages do too, likewise.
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
        self.outbox, self._bursts = Outbox(), defaultdict[int, Burst](Burst)
        self._stages: Mapping[str, int] = {}
        self._ports: Collection[int] = ()
        self.is_eager = True
        self._table, self._cut = FrameTable(), FrameList()
        self.outbox.set(Out.table, self._table.address)
        self._work, self._sides = SharedMemory(Workspace.BYTES), SharedMemory(SIDES_MAX * Side.BYTES)
        self.is_offloading, self._candidates, self.handover = False, Mailbox(FRAMES_MAX), HandoverTable()
        self._work.fill(
            {
                Workspace.candidates: self._candidates.address,
                Workspace.handover: self.handover.address,
                Workspace.sides: self._sides.address,
                Workspace.side_count: FIRST_PORT,
            }
        )
        self.current: Collection[bytes] = ()
        self._readers: Mapping[bytes, int] = {}
        # By path and route.
        self._paths: dict[tuple[int, int], Route] = {}
        self._forks: dict[int, SharedMemory] = defaultdict(lambda: SharedMemory(Fork.BYTES))
        self._closed = SharedMemory(RouteRecord.BYTES)
        self.host_tables = (HostTable(), HostTable())
        self._translating: Collection[ChainAddress] = ()
        self.tracker = ConnectionTracker()
        self.follow(((), ()))
        self.hold()

    @property
    def refused(self) -> int:
        """Frames that neither side's interface took so far."""
        return self._work.get(Workspace.failed) + sum(burst.refused for burst in self._bursts.values())

    def follow(self, layers: Sequence[Sequence[Layer]]) -> None:
        """Use these layers, by the side that frames come in at."""
        self.layers = [
            LayerTable(each, side, self.tracker, lambda path: self._forks[path].address)
            for side, each in enumerate(layers)
        ]
        self.tracked = tracked_paths(layer for each in layers for layer in each)
        self._work.set(Workspace.tracker, self.tracker.address if self.tracked else 0)
        self._link_layers()

    def _link_layers(self) -> None:
        for (path, _), record in self._paths.items():
            table = self.layers[record.flow.side]
            record.set_tracked(path in self.tracked)
            layer = table.address_behind(path) if record.is_last else 0
            record.link(layer, self._sides.address + record.target * Side.BYTES)

    def use_ports(self, stages: Mapping[str, int], sockets: Mapping[int, PacketSocket]) -> None:
        """Reach stages by these ports. ``stages``: the number of each one's LAN port, by name."""
        self._stages, self._ports = stages, list(sockets)
        for number in range(FIRST_PORT, SIDES_MAX):
            self._sides.set(number * Side.BYTES + Side.socket, -1)
        for number, port in sockets.items():
            self._bind_side(number, port)
        self._work.set(Workspace.side_count, max(sockets, default=FIRST_PORT - 1) + 1)
        self.hold()

    def stages_of(self, path: int) -> list[Route]:
        """Return the records that lead into the stages of a path, in order."""
        return [one for (number, _), one in self._paths.items() if number == path and one.entry_port]

    def around(self, port: int) -> tuple[Route, Route] | None:
        """Return the stage that a port leads out of, and the record behind it; ``None`` if no active epoch has it."""
        stage = next((one for one in self._paths.values() if one.exit_port == port), None)
        return (stage, self._paths[stage.run.spec.path, stage.index + 1]) if stage else None

    def translate(self, addresses: Collection[ChainAddress]) -> None:
        """Readdress frames on these addresses' paths; for a return path, learn the hosts from its forward one."""
        self._translating, paths = addresses, {one.path for one in addresses}
        for (path, _), record in self._paths.items():
            learns = record.flow.side == INGRESS and return_number(path) in paths
            sources, next_hops = self.host_tables[INGRESS], self.host_tables[1 - record.flow.side]
            if record.segment and not record.segment.translates:
                record.use(0, 0)
            else:
                own = [one.address for one in addresses if one.path == path]
                record.use(sources.address if learns else 0, next_hops.address if own else 0, own)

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
                is_eager=self.is_eager,
            )

    def set_eager(self, is_eager: bool) -> None:
        """Change ``is_eager`` at once."""
        if is_eager != self.is_eager:
            self.is_eager = is_eager
            self.use_readers(self._readers)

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
            self._add_routes(flow, run, before)
            for operator in run.spec.table.operators:
                if operator.kind is OperatorKind.EGRESS and not run.spec.segments:
                    records[path, operator.id, flow.epoch] = self._paths[path, operator.route].address
            for index, segment in enumerate(run.spec.segments):
                records[path, segment.exit, flow.epoch] = self._paths[path, index].address
                if segment.port and not self._paths[path, index].is_direct:
                    records[path, 0, segment.port] = self._paths[path, index].address
        self._table.hold(records)
        behind = {one.source: one for one in self._paths.values() if one.source in self._ports}
        for port in self._ports:
            self._sides.set(port * Side.BYTES + Side.record, behind.get(port, self._closed).address)
        self.two_sided = [one for one in self._paths.values() if one.segment and one.segment.port]
        self._link_layers()
        self.translate(self._translating)
        self.use_readers(self._readers)
        for path, flow in self._flows.items():
            self._write_fork(path, flow)

    def _add_routes(self, flow: PathFlow, run: PathRun, before: Mapping[tuple[int, int], Route]) -> None:
        spec, entries = run.spec, run.spec.entries
        ports = [self._stages.get(stage_name(spec, one), 0) for one in spec.segments] or [0] * len(entries)
        if ports[-1]:
            entries, ports = [*entries, entries[-1]], [*ports, 0]
        routes = []
        for index, (entry, port) in enumerate(zip(entries, ports, strict=True)):
            if index == len(flow.routes):
                flow.routes.append(RouteFlow())
            exit, key = Exit(self._device, run, (Hop(entry),)), (spec.path, index)
            self._paths[key] = Route(flow, index, run, exit, before.get(key), port)
            routes.append(self._paths[key])
        for one, following in pairwise(routes if spec.segments else ()):
            if one.entry_port:
                one.target, following.source, following.is_fed = one.entry_port, one.exit_port, True
            elif following.entry_port:
                one.target = following.entry_port
            else:
                one.following = following
        for one in [each for each in routes if each.is_offloadable_leg][1:]:
            one.counts_offload = False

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
        """Bring latencies and reasons of drops up to date. Other segments add their medians to one segment's."""
        parts: dict[PathFlow, list[list[float]]] = defaultdict(list)
        for record in self._paths.values():
            flow, (latencies_us, bins), is_skipped = record.flow, record.count(), record.take_is_skipped()
            if not record.run.spec.segments:
                flow.latencies_us += latencies_us
                flow.bins = [one + other for one, other in zip(flow.bins, bins, strict=True)]
            elif record.segment and record.segment.steps:
                parts[flow].append(flow.stages_us.pop(record.exit_port, []))
            elif not (is_skipped and record.run.planned is not record.run):  # those would be of probes
                parts[flow].append(list(latencies_us))
        for flow, found in parts.items():
            first, *others = [one for one in found if one] or [[]]
            added_us = round(sum(map(median, others)))
            flow.latencies_us += (summed_us := [one + added_us for one in first])
            bins = bins_of(summed_us) or [0] * len(flow.bins)
            flow.bins = [one + other for one, other in zip(flow.bins, bins, strict=True)]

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

    def launch_on(self, record: Route, frame: bytes, at_us: int, flags: int, fabric: PacketSocket) -> None:
        """Send one packet onto a route or segment. One with flags reaches a stage by the fabric."""
        if record.is_direct and not flags:
            record.flow.counters["out"] += record.is_last
            self._hand_on(record, frame, at_us)
            return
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
        """Return the address of the fork that leads to a route; 0 if a stage does."""
        return self._forks[route.run.spec.path].address if route.is_first else 0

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
            self._sides.set(number * Side.BYTES + Side.layers, self.layers[number].address)
            self._bind_side(number, side)
        self._sides.fill({Side.socket: fabric.fileno(), Side.ring: fabric.ring}, FABRIC_AT)
        self._work.set(Workspace.segment_max, self.frame_max)
        self.outbox.set(Out.descriptor, fabric.out)

    def _bind_side(self, number: int, side: PacketSocket) -> None:
        fields = {
            Side.socket: side.fileno(),
            Side.ring: side.ring,
            Side.sender + Sender.descriptor: side.out,
            Side.sender + Sender.burst: self._bursts[number].address,
        }
        self._sides.fill(fields, number * Side.BYTES)

    def _record(self, path: int, frame: bytes) -> Route | None:
        """Return the record of the route that a packet takes."""
        record = self._paths.get((path, 0))
        route = record.flow.route_of(record.run.spec, frame) if record else 0
        return self._paths[path, route] if route else record

    def carry(self, waiter: Waiter, fabric: PacketSocket, sides: Sequence[PacketSocket]) -> None:
        """Carry packets until the time is over or something else is to be done."""
        self._bind(fabric, sides)
        self._give()
        carry(waiter.address, self.outbox.address, self._work.address)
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
        yield from self._take_burst(side, opened, fabric, now_us)

    def take_from_port(
        self,
        port: int,
        opened: PacketSocket,
        sides: Sequence[PacketSocket],
        fabric: PacketSocket,
        now_us: int,
    ) -> Iterator[bytes]:
        """Like ``take_in``, for the port of a stage."""
        self._bind(fabric, sides)
        yield from self._take_burst(port, opened, fabric, now_us)

    def _take_burst(
        self, side: int, opened: PacketSocket, fabric: PacketSocket, now_us: int
    ) -> Iterator[bytes]:
        yield from self._classify(side, opened, opened.ring, receive(opened.ring), now_us)
        fabric.dropped += self.outbox.take(Out.refused)
        give_back(opened.ring)

    def _classify(
        self, side: int, opened: PacketSocket, ring: int, count: int, now_us: int
    ) -> Iterator[bytes]:
        number = left_off(ring)
        own, other = (self._sides.address + each * Side.BYTES for each in (side, int(side == INGRESS)))
        self._give()
        while number < count:
            number = classify(
                self.outbox.address, self._work.address, ring, number, count, own, other, now_us
            )
            if self._work.get(Workspace.punted_bytes):
                self._take(now_us)
                self._handle_punted(now_us)
                self._give()
            elif number < count:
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
        outbox, work = self.outbox.address, self._work.address
        self._bind(fabric, (ingress, egress))
        self._give()
        while number < count:
            number = release(outbox, work, fabric.ring, number, count, now_us)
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
