"""Sends probes: the headers of an offloaded flow, in place of the packets that skipped the chain since the last one."""

from apps.chains.agent.classifier.fast.handover import ENDED, UNDECIDED, Flow, Handover, end_flow, take_result
from apps.chains.agent.classifier.fast.kernel_entries import KernelEntry
from apps.chains.agent.classifier.fast.parking import Parked, park, room_for
from apps.chains.agent.classifier.fast.routes import (
    BUSY_IF_EAGER,
    RouteRecord,
    note_packet,
    route_in,
    route_of,
    send_packet,
)
from apps.chains.agent.classifier.fast.stand_ins import Workspace, discard_until, piece_for, weigh
from apps.chains.agent.classifier.fast.tracking import renew_connection
from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE, STAND_IN, flush
from nfvportal.datapath.plane.headers import BACK, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import add64, load64, store8, store64
from nfvportal.datapath.plane.system_calls import memcpy
from nfvportal.datapath.plane.waiting import now_ns

# What ``launch_probes`` does: check flows; end them; or end them and leave NFs unaware of their last packets.
CHECK, END, END_SILENTLY = range(3)
# For a slower flow, probes cost more than the kernel saves.
_GAP_NS_MAX, _RATE_OVER_NS = 1_000_000_000 // 16, 1_900_000_000


@inlined
def _is_idle(flow: int, at_ns: int) -> bool:
    packets = (
        load64(load64(flow + Flow.entry) + KernelEntry.packets)
        + load64(flow + Flow.own_packets)
        + load64(flow + Flow.chain_packets)
    )
    since_ns, before = load64(flow + Flow.checked_ns), load64(flow + Flow.checked_packets)
    if at_ns - since_ns < _RATE_OVER_NS:
        return False
    store64(flow + Flow.checked_ns, at_ns)
    store64(flow + Flow.checked_packets, packets)
    if load64(load64(flow + Flow.route) + RouteRecord.busy_packets) == BUSY_IF_EAGER:
        return since_ns != 0 and packets == before
    return since_ns != 0 and (packets - before) * _GAP_NS_MAX < at_ns - since_ns


@inlined
def _is_worth_asking(flow: int) -> bool:
    """Whether to probe a flow without a count to report. An NF decides only by packets that it has seen."""
    seen, before = load64(flow + Flow.chain_packets), load64(flow + Flow.asked_packets)
    store64(flow + Flow.asked_packets, seen)
    if load64(flow + Flow.state) == UNDECIDED:
        return seen != before or not load64(flow + Flow.first_id)
    return load64(flow + Flow.state) != ENDED


@inlined
def _report(flow: int) -> tuple[int, int]:
    """Count the packets and IP bytes that skipped the chain since the last call, and return them."""
    route, entry = load64(flow + Flow.route), load64(flow + Flow.entry)
    packets = (
        load64(entry + KernelEntry.packets)
        + load64(flow + Flow.own_packets)
        - load64(flow + Flow.reported_packets)
    )
    ip_bytes = (
        load64(entry + KernelEntry.ip_bytes)
        + load64(flow + Flow.own_bytes)
        - load64(flow + Flow.reported_bytes)
    )
    for counter in (
        flow + Flow.reported_packets,
        route + RouteRecord.entered,
        route + RouteRecord.came_out,
        route + RouteRecord.offloaded,
    ):
        add64(counter, packets)
    add64(flow + Flow.reported_bytes, ip_bytes)
    add64(route + RouteRecord.offloaded_bytes, ip_bytes)
    return packets, ip_bytes


@inlined
def _send(outbox: int, work: int, flow: int, packets: int, ip_bytes: int, now_us: int, at_ns: int) -> None:
    route, size = load64(flow + Flow.route), load64(flow + Flow.size)
    discard_until(route, load64(route + RouteRecord.last_id))
    entry = room_for(route + RouteRecord.parked, size)
    if not entry:
        return
    store64(flow + Flow.first_id, load64(flow + Flow.first_id) or load64(route + RouteRecord.next_id))
    memcpy(entry + Parked.frame, flow + Flow.headers, size)
    packet_id = load64(route + RouteRecord.next_id)
    park(route + RouteRecord.parked, entry, size, packet_id, packet_id)
    store64(entry + Parked.flow, flow)
    store64(entry + Parked.sent_ns, at_ns)
    probe = piece_for(outbox, work, size)
    memcpy(probe, flow + Flow.headers, size)
    store8(probe + 6, 1)  # a group address is not learned: the host may have moved since
    note_packet(route, probe, size)
    weigh(probe, packets, ip_bytes)
    send_packet(outbox, route, probe, size, STAND_IN | HEADER_ONLY | PROBE, now_us)


@inlined
def _confirm(work: int, flow: int, seen: int, at_ns: int) -> None:
    """Answer in place of a route without NFs: the flow stays as it is, unless another path takes it."""
    route = load64(flow + Flow.route)
    layer, tracker = load64(route + RouteRecord.next_layer), load64(work + Workspace.tracker)
    result = 0 if layer and route_of(tracker, layer, flow + Flow.headers, seen) else flow + Flow.headers
    store64(flow + Flow.first_id, 1)
    take_result(load64(work + Workspace.handover), flow, route, 1, result, seen, at_ns)


@compiled
def launch_probes(outbox: int, work: int, flows: int, count: int, task: int, now_us: int) -> None:
    """Probe the flows whose addresses lie at ``flows``, and replace each address by the flow's state.

    A flow ends if it is idle, if its connection takes another route now, or if a server has stopped announcing itself.
    """
    at_ns, seen = now_ns(load64(work + Workspace.handover) + Handover.clock), work + Workspace.long_seen
    for place in range(flows, flows + 8 * count, 8):
        flow = load64(place)
        read_plain(flow + Flow.headers, load64(flow + Flow.size), seen)
        if load64(work + Workspace.tracker):
            side = load64(load64(flow + Flow.route) + RouteRecord.is_return)
            renew_connection(load64(work + Workspace.tracker), seen + side * BACK, 0)
        route, fork = load64(flow + Flow.route), load64(flow + Flow.fork)
        is_on_route = not fork or route_in(fork, flow + Flow.headers, seen) == route
        is_allowed = load64(route + RouteRecord.busy_packets) != 0
        if task != CHECK or not (is_on_route and is_allowed) or _is_idle(flow, at_ns):
            end_flow(flow)
        packets, ip_bytes = _report(flow)
        if load64(route + RouteRecord.is_direct):
            _confirm(work, flow, seen, at_ns)
        elif task != END_SILENTLY and (packets or _is_worth_asking(flow)):
            _send(outbox, work, flow, packets, ip_bytes, now_us, at_ns)
        store64(place, load64(flow + Flow.state))
    flush(outbox)
