"""The classifier on its interfaces: frames in, ids out, what comes back leaves in order.

Both sides are alike: what comes in at one may take a path, and leaves by the other one.
"""

import time
from collections.abc import Collection, Mapping
from functools import partial
from typing import Any, Final

from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.fast.routes import Route
from apps.chains.agent.classifier.fragments import EarlyFragments
from apps.chains.agent.classifier.link_frames import LinkFrames, is_link_frame
from apps.chains.agent.classifier.matching import (
    EGRESS,
    FIRST_PORT,
    INGRESS,
    KNOWN_MAX,
    PathFlow,
    try_switch,
)
from apps.chains.agent.classifier.neighbours import Resolver
from apps.chains.agent.classifier.offload.flows import FlowOffload
from apps.chains.agent.classifier.steering import Steering
from apps.chains.agent.fast.exits import PROBE, TRACED
from apps.chains.agent.shared.plane import IDLE_TICK_S, PlaneContext
from apps.chains.agent.shared.reports import OverflowShares, percentile
from apps.chains.agent.shared.saved_tables import Tables
from apps.chains.engine.packets.replies import too_big_frame
from apps.chains.engine.plane.addresses import ChainAddress
from apps.chains.engine.plane.layers import layers_of, overtaken
from apps.chains.engine.plane.return_path import direction_of, opposite_of
from apps.chains.engine.plane.shim import HEADER_BYTES, Malformed, shim_decode
from apps.chains.engine.streams.siblings import SiblingRoutes
from apps.chains.formats.device_spec import ClassifierSpec, Trace, parse_classifier_spec
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.flow_table import SharedFlowTable, number_table
from nfvportal.datapath.plane.frame_ring import PACKET_MAX, RingSocket, give_back, receive
from nfvportal.datapath.plane.packet_socket import PacketSocket
from nfvportal.datapath.plane.waiting import Waiter

HELD_MAX: Final = 8192
# While an epoch empties, frames wait in the ring for so long. Only then does Python hold them: it is slow.
RING_WAIT_S: Final = 0.05
DEFAULT_TIMEOUT_US: Final = 200_000


class ClassifierLoop:
    """See ``Plane`` and ``matching``. Frames that no rule takes go straight on, in both directions."""

    # It opens interfaces and attaches BPF programs whenever a spec changes.
    confinement = Confinement(
        "chains.classifier",
        None,
        ("net_admin", "net_raw", "bpf", "perfmon"),
        ("packet", "inet", "route"),
        reads=("/etc/iproute2",),
    )

    is_rehearsed = True

    def __init__(self, context: PlaneContext) -> None:
        self._device, self._poller, self._emit, self._take_stray, _ = context
        self._fabric: PacketSocket
        self._has_fabric = False
        self._waiter = Waiter(self._poller.fileno())
        self._flows: dict[int, PathFlow] = {}
        # Of both directions of a chain: connections and their routes.
        self._known: dict[int, SharedFlowTable[int]] = {}
        self._siblings: dict[int, SiblingRoutes] = {}
        self._layers = self._next_layers = layers_of((), ())
        self._sides: list[RingSocket | None] = [None, None]
        self._fragments = EarlyFragments(), EarlyFragments()
        self._trace: Trace | None = None
        self._trace_left = 0
        self._overflows, self._ring_waits_until_s = 0, 0.0
        self._overflow_shares = OverflowShares()
        self._plane = ClassifierPlane(self._device, self._flows, self._emit, self._go_on, self._send_reply)
        self.offload = FlowOffload(self._plane, self._flows, self._waiter.time_us)
        self._steering = Steering(self._device, self._flows, self._poller, self._read_port)
        # By path: the epoch that the portal wants.
        self._active: Mapping[int, int] = {}
        self._ports_due_s, self._ticked_us = 0.0, 0
        self._resolver = Resolver(self._plane.host_tables, self._send_link_frame)
        self._link_frames = LinkFrames(lambda route, frame: self._launch_on(route, frame, PROBE))
        # Those of a new spec, until they are adopted with its rules.
        self._next_addresses: list[ChainAddress] | None = None

    @property
    def is_busy(self) -> bool:
        """Whether something is under way or waits."""
        if self.offload.is_due_within(IDLE_TICK_S):
            return True
        return any(flow.in_flight or flow.epoch != flow.wanted for flow in self._flows.values())

    def use_neighbours(self, readers: Mapping[bytes, int], current: Collection[bytes]) -> None:
        """Use bundles and stand-ins towards the servers that know them."""
        self._plane.current = current
        self._plane.use_readers(readers)

    def rehearse(self, raw: Mapping[str, Any]) -> None:
        """Check a spec."""
        parse_classifier_spec(raw)

    def restore(self, tables: Tables) -> None:
        """Take the routes of known connections."""
        for chain, records in tables.get("routes", {}).items():
            self._known.setdefault(int(chain), number_table(KNOWN_MAX)).load(records)
        self._plane.tracker.connections.load(tables.get("tracker", {}).get("connections", b""))

    def tables(self) -> Tables:
        """Return the routes of known connections."""
        return {
            "routes": {str(chain): table.dump() for chain, table in self._known.items()},
            "tracker": {"connections": self._plane.tracker.connections.dump()},
        }

    def prepare(self, raw: Mapping[str, Any], applied: Mapping[str, Any] | None) -> ClassifierSpec:
        """Check a spec, and return all flows to user space for it."""
        spec = parse_classifier_spec(raw)
        self.offload.revoke()
        return spec

    def apply(self, spec: ClassifierSpec, fabric: PacketSocket) -> None:
        """Follow a spec. Raises ``OSError`` if an interface cannot be used."""
        self._fabric = fabric
        self._poller.unwatch(fabric.fileno())
        self._poller.watch(fabric.fileno(), self._read_fabric)
        self._has_fabric = True
        for side, wanted in enumerate((spec.ingress, spec.egress)):
            old = self._sides[side]
            if old is not None and old.interface == wanted and not old.is_outgrown and old.is_current:
                continue
            opened = self._sides[side] = RingSocket(wanted, is_promiscuous=True, is_deep=True)
            self._poller.watch(opened.fileno(), partial(self._read, opened, side))
            if old is not None:
                self._poller.unwatch(old.fileno())
                old.close()
        is_wanted = any(path.is_offloadable or path.offloads_released for path in spec.paths)
        self._steering.follow_paths()
        self.offload.attach(self._opened, is_wanted=is_wanted or self._steering.is_wanted)
        self._follow_ports()
        self._plane.frame_max = min(self._fabric.frame_max - HEADER_BYTES, PACKET_MAX)
        self._next_layers = layers_of(spec.rules, spec.return_rules)
        self._next_addresses = [one for one in spec.addresses if one.path in spec.active]
        returning = {path.path for path in spec.paths if path.is_return}
        self._plane.stepped, self._active = spec.stepped, spec.active
        self._follow_trace(spec.trace)
        for path in spec.active.keys() | self._flows.keys():
            if path not in self._flows:
                known = self._known.setdefault(direction_of(path)[0], number_table(KNOWN_MAX))
                siblings = self._siblings.setdefault(direction_of(path)[0], SiblingRoutes())
                self._flows[path] = PathFlow(EGRESS if path in returning else INGRESS, known, siblings)
            self._want(path, self._wanted_epoch(path))
        self._plane.set_time(self._waiter.time_us() // 1_000_000)
        self._adopt_rules()
        self._plane.hold()
        self._ring_waits_until_s = time.monotonic() + RING_WAIT_S

    def _follow_trace(self, trace: Trace | None) -> None:
        if trace is None:
            self._trace_left = 0
        elif self._trace is None or self._trace.nonce != trace.nonce:
            self._trace_left = trace.count
        self._trace = trace
        self._plane.traced = trace.path if trace is not None and self._trace_left else 0
        self._plane.nonce = trace.nonce if trace is not None else ""

    def _follow_ports(self) -> None:
        if not self._steering.is_current:
            self.offload.revoke()
            self._steering.reopen()
            self.offload.use_ports(self._steering.sockets)
            self._plane.use_ports(self._steering.numbers, self._steering.sockets)

    def _steering_problem(self, path: int) -> str | None:
        """Return why a path cannot take its steered form: empty if it can, ``None`` if it has none."""
        run = self._device.runs.get((path, self._active.get(path, 0)))
        if run is None or (form := run.spec.steered_form) is None:
            return None
        if path == self._plane.traced:
            return "a trace waits for its packet"
        return self._steering.problem_of(form) if self._plane.is_offloading else self.offload.error

    def _kernel_problem(self, path: int) -> str:
        run = self._device.runs.get((path, self._active.get(path, 0)))
        return (run.spec.obstacle if run else "") or self._steering_problem(path) or self.offload.error

    def _wanted_epoch(self, path: int) -> int:
        epoch = self._active.get(path, 0)
        form = (
            self._device.runs[path, epoch].spec.steered_form if self._steering_problem(path) == "" else None
        )
        return form.epoch if form else epoch

    def _want(self, path: int, epoch: int) -> None:
        flow = self._flows[path]
        if flow.epoch == flow.wanted:
            self._steering.forget_barriers(self._plane.stages_of(path))
        flow.want(epoch)
        self._switch(path, flow)

    def _follow_forms(self) -> None:
        """Move paths into their steered form, or out of it."""
        for path, flow in self._flows.items() if self._steering.is_wanted else ():
            if (epoch := self._wanted_epoch(path)) != flow.wanted:
                self.offload.revoke()
                self._ring_waits_until_s = time.monotonic() + RING_WAIT_S
                self._want(path, epoch)

    @property
    def is_outgrown(self) -> bool:
        """Whether ``apply`` would replace a ring because its interface's MTU has grown."""
        return any(opened.is_outgrown for opened in self._opened)

    @property
    def _opened(self) -> list[RingSocket]:
        return [opened for opened in self._sides if opened is not None]

    @property
    def _is_settled(self) -> bool:
        return all(flow.epoch == flow.wanted for flow in self._flows.values())

    def _adopt_rules(self) -> None:
        """Follow the newest rules once no path waits: until then its packets must not pass by those under way."""
        if self._is_settled and self._layers != self._next_layers:
            self.offload.revoke()  # other paths may have offloaded flows while one was waiting
            for path in self._overtaken():
                self._flows[path].give_up(self._waiter.time_us(), 0)
            self._layers = self._next_layers
            self._plane.follow(self._layers)
        if self._is_settled and self._next_addresses is not None:
            self._plane.translate(self._next_addresses)
            self._resolver.follow(self._next_addresses, time.monotonic())
            self._next_addresses = None

    def _overtaken(self) -> set[int]:
        """Return the paths whose packets are lost when the order changes, because they would miss a chain."""
        sides = map(overtaken, self._layers, self._next_layers)
        return {path for paths in sides for path in paths if path in self._flows}

    def carry(self, within_s: float) -> bool:
        """Carry packets until the time is over or something else is to be done; return whether loops can, now."""
        ingress, egress = self._sides
        is_waiting = any(flow.epoch != flow.wanted or flow.held for flow in self._flows.values())
        if ingress is None or egress is None or self._trace_left or is_waiting:
            return False
        self._waiter.allow(within_s)
        self._plane.carry(self._waiter, self._fabric, (ingress, egress))
        self.offload.after_burst()
        return True

    def _read(self, opened: PacketSocket, side: int) -> None:
        now_us, other = self._waiter.time_us(), self._sides[1 - side]
        if time.monotonic() < self._ring_waits_until_s and not self._is_settled:
            readable([self._fabric], 0.001)
        elif other is not None:
            for frame in self._plane.take_in(side, opened, other, self._fabric, now_us):
                has_rules = any(layer.matches for layer in self._layers[side])
                for one in self._fragments[side].in_order(frame, now_us) if has_rules else [frame]:
                    self._take_in(side, one, now_us)

    def _read_port(self, opened: RingSocket, port: int) -> None:
        sides, now_us = self._opened, self._waiter.time_us()
        for frame in self._plane.take_from_port(port, opened, sides, self._fabric, now_us):
            if self._steering.hear(port, frame) or not (around := self._plane.around(port)):
                continue
            if is_link_frame(frame):
                self._pass_link_frame(around[0], frame)
            else:
                self._launch_on(around[1], frame)
        self._follow_forms()
        self._switch_empty()

    def _take_in(self, side: int, frame: bytes, now_us: int) -> None:
        if path := self._next_path(side, frame):
            self._enter(path, frame, now_us)
        elif not self._resolver.take(side, frame, time.monotonic()):
            self._plane.untouched += 1
            self._pass(side, frame)
            if self._plane.two_sided and is_link_frame(frame):
                self._link_frames.copy(frame, self._two_sided(side))

    def _two_sided(self, side: int) -> list[Route]:
        """Return the two-sided NFs that face a side."""
        return [route for route in self._plane.two_sided if route.flow.side == side]

    def _send_link_frame(self, side: int, frame: bytes) -> None:
        """Send one of the classifier's own out of a side, and to the NFs on the way there."""
        self._send(side, frame)
        self._link_frames.copy(frame, self._two_sided(1 - side))

    def _take_emitted(self, frame: bytes) -> bool:
        """Send on a frame from the fabric if it came out of a two-sided NF; return whether it did."""
        decoded = shim_decode(frame, 0)
        if isinstance(decoded, Malformed) or decoded[0].operator:
            return False
        (path, _, port, *_), packet = decoded
        routes = [route for route in self._plane.two_sided if route.run.spec.path == path]
        route = next((one for one in routes if one.segment and one.segment.port == port), None)
        if route is None or len(packet) > self._plane.frame_max:
            return False
        if is_link_frame(packet):
            self._pass_link_frame(route, packet)
        else:
            route.flow.counters["out"] += route.is_last
            self._go_on(route, packet, self._waiter.time_us())
        return True

    def _pass_link_frame(self, route: Route, frame: bytes) -> None:
        """Send on a link-layer frame that a two-sided NF has put out, unless it is the copy of one."""
        side = route.flow.side
        if self._link_frames.is_own(frame, route) and not self._resolver.take(side, frame, time.monotonic()):
            self._pass(side, frame)
            later = [one for one in self._plane.two_sided if one.run is route.run and one.index > route.index]
            self._link_frames.copy(frame, later)

    def _launch_on(self, route: Route, frame: bytes, flags: int = 0) -> None:
        if len(frame) <= self._plane.frame_max:
            self._plane.launch_on(route, frame, self._waiter.time_us(), flags, self._fabric)

    def _go_on(self, route: Route, frame: bytes, now_us: int) -> None:
        """Send a packet that came out of a route onto its next segment or stage, its next path, or out."""
        side, path = route.flow.side, route.run.spec.path
        if route.following:
            self._launch_on(route.following, frame)
        elif route.target >= FIRST_PORT:
            self._steering.sockets[route.target].send(frame)
        else:
            if path in self._plane.tracked:
                self._plane.layers[side].note(frame, path)
            self._hand_on(side, frame, path, now_us)

    def _hand_on(self, side: int, frame: bytes, behind: int, now_us: int) -> None:
        """Send a packet onto its next path behind another one, or out."""
        if path := self._next_path(side, frame, behind):
            self._enter(path, frame, now_us)
        else:
            self._pass(side, frame)

    def _send_reply(self, route: Route, frame: bytes, now_us: int) -> None:
        """Send an NF's reply back. It is return traffic to the earlier chains, which may translate it."""
        path, side = route.run.spec.path, route.flow.side
        # The sender may be a two-sided NF, or lie behind one.
        if ports := [one.port for one in route.run.spec.segments[: route.index] if one.port]:
            for back in self._two_sided(1 - side):
                if (
                    back.segment
                    and back.segment.port == ports[-1]
                    and back.run.spec.chain == route.run.spec.chain
                ):
                    self._launch_on(back, frame)
            return
        if earlier := self._next_path(1 - side, frame, opposite_of(path), is_reply=True):
            self._enter(earlier, frame, now_us)
        else:
            self._send(side, frame)

    def _next_path(self, side: int, frame: bytes, behind: int = 0, *, is_reply: bool = False) -> int:
        """Return the first deployed path that takes a frame, of all or of those behind one; 0 if none does."""
        for path in self._plane.layers[side].paths_of(frame, behind, is_reply=is_reply):
            if (flow := self._flows.get(path)) and (flow.epoch or flow.wanted):
                return path
        return 0

    def _enter(self, path: int, frame: bytes, now_us: int) -> None:
        flow = self._flows[path]
        flow.counters["in"] += 1
        if len(frame) > self._plane.frame_max:
            flow.counters.update(dropped=1, too_long=1)
            if error := too_big_frame(frame, self._plane.frame_max):
                self._send(flow.side, error)
            return
        if flow.epoch == flow.wanted and not flow.held:
            self._launch(path, flow, frame, now_us)
        elif len(flow.held) < HELD_MAX:
            flow.held.append((frame, now_us))
        else:
            flow.counters["held_full"] += 1

    def _read_fabric(self) -> None:
        ingress, egress = self._sides
        if ingress is None or egress is None:
            receive(self._fabric.ring)
            give_back(self._fabric.ring)
            return
        for frame in self._plane.fabric(self._fabric, ingress, egress, time.time_ns() // 1000):
            if not self._take_emitted(frame):
                self._take_stray(frame)
        self._switch_empty()

    def _switch_empty(self) -> None:
        for path, flow in self._flows.items():
            if flow.epoch != flow.wanted and not flow.in_flight:
                self._switch(path, flow)

    def _pass(self, side: int, frame: bytes) -> None:
        """Let a frame that came in at a side go on."""
        self._send(1 - side, frame)

    def _send(self, side: int, frame: bytes) -> None:
        if (opened := self._sides[side]) is not None:
            opened.send(frame)

    def _launch(self, path: int, flow: PathFlow, frame: bytes, at_us: int) -> None:
        flags = 0
        if self._trace_left and self._trace is not None and self._trace.path == path:
            self._trace_left -= 1
            self._plane.traced = path if self._trace_left else 0
            flags = TRACED
        if not self._plane.launch(path, frame, at_us, flags, self._fabric):
            flow.counters["no_table"] += 1

    def close(self) -> None:
        """Return offloaded flows to user space, where the next forwarder gets them."""
        self.offload.attach([], is_wanted=False)

    def tick(self, now_s: float) -> None:
        """Give up what is under way for too long; move to the next epoch where that was waited for."""
        if not self._has_fabric:
            return
        self._waiter.poll(any(run.spec.keeps_awake for run in self._device.runs.values()))
        self._fabric.clear_error()
        if now_s >= self._ports_due_s:
            self._ports_due_s = now_s + IDLE_TICK_S / 2
            self._follow_ports()
            self._follow_forms()
        now_us = self._waiter.time_us()
        # After a pause of this process, packets that returned in time are unread until the next tick.
        read_until_us, self._ticked_us = self._ticked_us, now_us
        for path, flow in self._flows.items():
            flow.give_up(read_until_us, 2 * self._timeout_us(path, flow))
            self._switch(path, flow)
        for side, fragments in enumerate(self._fragments):
            for frame in fragments.overdue(now_us):
                self._take_in(side, frame, now_us)
        self._plane.set_time(now_us // 1_000_000)
        self._resolver.tick(now_s)
        self.offload.tick()
        for opened in (*self._opened, *self._steering.sockets.values()):
            opened.clear_error()

    def _timeout_us(self, path: int, flow: PathFlow) -> int:
        run = self._device.runs.get((path, flow.epoch))
        return run.spec.timeout_us if run is not None else DEFAULT_TIMEOUT_US

    def _switch(self, path: int, flow: PathFlow) -> None:
        now_us = self._waiter.time_us()
        under_way = flow.in_flight
        if flow.epoch == flow.wanted or not self._steering.is_drained(flow, self._plane.stages_of(path)):
            return
        if not try_switch(flow, now_us, 2 * self._timeout_us(path, flow)):
            return
        before, flow.plan_epoch = flow.plan_epoch, self._active.get(path, 0)
        self._plane.hold()
        held, lost = len(flow.held), under_way - flow.in_flight
        if flow.held and path in self._overtaken():
            flow.counters["lost"] += held
            flow.held.clear()
        while flow.held:
            frame, at_us = flow.held.popleft()
            if flow.epoch:
                self._launch(path, flow, frame, at_us)
            else:
                self._hand_on(flow.side, frame, path, now_us)
        self._adopt_rules()
        if flow.plan_epoch == before:  # only its form has changed
            return
        self._emit(
            "epoch_active",
            {
                "path": path,
                "epoch": flow.plan_epoch,
                "held_packets": held,
                "waited_ms": round((now_us - flow.wait_since_us) / 1000, 3),
                "lost": lost,
            },
        )

    def columns(self) -> dict[str, list[object]]:
        """Return counters per path, and the last second's latencies, which start anew."""
        columns: dict[str, list[object]] = {}
        self._plane.count()
        lost, offloaded_flows = self._lost(), self.offload.flow_counts()
        processed = {path: self._processed(path, flow) for path, flow in self._flows.items()}
        unread = self._overflow_shares.update(self._overflows, {None: self._plane.untouched} | processed)
        for path, flow in self._flows.items():
            latencies = sorted(flow.latencies_us)
            flow.latencies_us = []
            bins, flow.bins = flow.bins, [0] * len(flow.bins)
            row = {
                "at_s": round(time.time(), 3),
                "path": path,
                "epoch": flow.plan_epoch,
                "in": flow.counters["in"],
                "out": flow.counters["out"],
                "dropped": flow.counters["dropped"],
                "timed_out": flow.counters["timed_out"] + flow.counters["lost"],
                "in_flight": flow.in_flight,
                "held": len(flow.held),
                "lost": lost,
                "unread": unread[path],
                "processed": processed[path],
                "offloaded": flow.counters["offloaded"],
                "offloaded_bytes": flow.counters["offloaded_bytes"],
                "offloaded_flows": offloaded_flows[path],
                "kernel_stages": len(self._plane.stages_of(path)) if self._plane.is_offloading else 0,
                "kernel_problem": self._kernel_problem(path)[:500] or None,
                "replies_sent": flow.counters["replies_sent"],
                "replies_suppressed": flow.counters["replies_suppressed"],
                "latency_us_p50": percentile(latencies, 0.5),
                "latency_us_p95": percentile(latencies, 0.95),
                "latency_us_p99": percentile(latencies, 0.99),
                "latency_bins": bins,
            }
            for name, value in row.items():
                columns.setdefault(name, []).append(value)
        return columns

    def _processed(self, path: int, flow: PathFlow) -> int:
        """Return how many frames have entered a path."""
        run = self._device.runs.get((path, flow.epoch))
        is_cut = run is not None and bool(run.spec.segments or run.spec.steered)
        return flow.counters["steered"] + sum(one.next_id - 1 for one in flow.routes[: 1 if is_cut else None])

    def _lost(self) -> int:
        """Return how many frames were lost at both sides so far: too many to read, or too long to send."""
        sides = [*self._opened, *self._steering.sockets.values()]
        self._overflows += sum(opened.overflow_count() for opened in sides)
        return self._overflows + self._plane.refused + sum(opened.dropped for opened in sides)

    def state(self) -> dict[str, Any]:
        """Return what is active and counted."""
        self._plane.count()
        lost = self._lost()
        return {
            "lost": lost,
            "active": {str(path): flow.plan_epoch for path, flow in self._flows.items()},
            "untouched": self._plane.untouched,
            "overflow": self._overflows,
            "flow_offload": {"is_active": self._plane.is_offloading, "error": self.offload.error},
            "addresses": self._resolver.state(),
            "flows": {
                str(path): {
                    **flow.counters,
                    "in_flight": flow.in_flight,
                    "dropped_by": {str(index): count for index, count in flow.dropped_by.items()},
                }
                for path, flow in self._flows.items()
            },
        }
