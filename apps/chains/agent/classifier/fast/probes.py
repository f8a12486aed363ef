"""Sends probes: the headers of an offloaded flow, in place of the packets that skipped the chain since the last one."""

from apps.chains.agent.classifier.fast.handover import (
    ASKED_PACKETS,
    CHAIN_PACKETS,
    CHECKED_NS,
    CHECKED_PACKETS,
    CLOCK,
    ENDED,
    ENTRY,
    FIRST_ID,
    FORK,
    HEADERS,
    OWN_BYTES,
    OWN_PACKETS,
    REPORTED_BYTES,
    REPORTED_PACKETS,
    ROUTE,
    SIZE,
    STATE,
    UNDECIDED,
    end_flow,
)
from apps.chains.agent.classifier.fast.kernel_entries import BYTES, PACKETS
from apps.chains.agent.classifier.fast.parking import FRAME, SENT_NS, park, room_for
from apps.chains.agent.classifier.fast.routes import (
    BUSY_PACKETS,
    CAME_OUT,
    IN,
    LAST_ID,
    NEXT_ID,
    OFFLOADED,
    OFFLOADED_BYTES,
    PARKED,
    note_packet,
    route_in,
    send_packet,
)
from apps.chains.agent.classifier.fast.stand_ins import HANDOVER, LONG_SEEN, discard_until, piece_for, weigh
from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE, STAND_IN, flush
from nfvportal.plane.headers import read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import add64, load64, store8, store64
from nfvportal.plane.system_calls import memcpy
from nfvportal.plane.waiting import now_ns

# What ``launch_probes`` does: check flows; end them; or end them and leave NFs unaware of their last packets.
CHECK, END, END_SILENTLY = range(3)
# For a slower flow, probes cost more than the kernel saves.
_GAP_NS_MAX, _RATE_OVER_NS = 1_000_000_000 // 16, 1_900_000_000


@inlined
def _is_idle(flow: int, at_ns: int) -> bool:
    packets = (
        load64(load64(flow + ENTRY) + PACKETS) + load64(flow + OWN_PACKETS) + load64(flow + CHAIN_PACKETS)
    )
    since_ns, before = load64(flow + CHECKED_NS), load64(flow + CHECKED_PACKETS)
    if at_ns - since_ns < _RATE_OVER_NS:
        return False
    store64(flow + CHECKED_NS, at_ns)
    store64(flow + CHECKED_PACKETS, packets)
    return since_ns != 0 and (packets - before) * _GAP_NS_MAX < at_ns - since_ns


@inlined
def _is_worth_asking(flow: int) -> bool:
    """Whether to probe a flow without a count to report. An NF decides only by packets that it has seen."""
    seen, before = load64(flow + CHAIN_PACKETS), load64(flow + ASKED_PACKETS)
    store64(flow + ASKED_PACKETS, seen)
    if load64(flow + STATE) == UNDECIDED:
        return seen != before or not load64(flow + FIRST_ID)
    return load64(flow + STATE) != ENDED


@inlined
def _report(flow: int) -> tuple[int, int]:
    """Count the packets and IP bytes that skipped the chain since the last call, and return them."""
    route, entry = load64(flow + ROUTE), load64(flow + ENTRY)
    packets = load64(entry + PACKETS) + load64(flow + OWN_PACKETS) - load64(flow + REPORTED_PACKETS)
    ip_bytes = load64(entry + BYTES) + load64(flow + OWN_BYTES) - load64(flow + REPORTED_BYTES)
    for counter in (flow + REPORTED_PACKETS, route + IN, route + CAME_OUT, route + OFFLOADED):
        add64(counter, packets)
    add64(flow + REPORTED_BYTES, ip_bytes)
    add64(route + OFFLOADED_BYTES, ip_bytes)
    return packets, ip_bytes


@inlined
def _send(desk: int, work: int, flow: int, packets: int, ip_bytes: int, now_us: int, at_ns: int) -> None:
    route, size = load64(flow + ROUTE), load64(flow + SIZE)
    discard_until(route, load64(route + LAST_ID))
    entry = room_for(route + PARKED, size)
    if not entry:
        return
    store64(flow + FIRST_ID, load64(flow + FIRST_ID) or load64(route + NEXT_ID))
    memcpy(entry + FRAME, flow + HEADERS, size)
    park(route + PARKED, entry, size, load64(route + NEXT_ID), 1, 0, flow)
    store64(entry + SENT_NS, at_ns)
    probe = piece_for(desk, work, size)
    memcpy(probe, flow + HEADERS, size)
    store8(probe + 6, 1)  # a group address is not learned: the host may have moved since
    note_packet(route, probe, size)
    weigh(probe, packets, ip_bytes)
    send_packet(desk, route, probe, size, STAND_IN | HEADER_ONLY | PROBE, now_us)


@compiled
def launch_probes(desk: int, work: int, flows: int, count: int, task: int, now_us: int) -> None:
    """Probe the flows whose addresses lie at ``flows``, and replace each address by the flow's state.

    A flow ends if it is idle, if its connection takes another route now, or if a server has stopped announcing itself.
    """
    at_ns, seen = now_ns(load64(work + HANDOVER) + CLOCK), work + LONG_SEEN
    for place in range(flows, flows + 8 * count, 8):
        flow = load64(place)
        read_plain(flow + HEADERS, load64(flow + SIZE), seen)
        is_on_route = route_in(load64(flow + FORK), flow + HEADERS, seen) == load64(flow + ROUTE)
        is_allowed = load64(load64(flow + ROUTE) + BUSY_PACKETS) != 0
        if task != CHECK or not (is_on_route and is_allowed) or _is_idle(flow, at_ns):
            end_flow(flow)
        packets, ip_bytes = _report(flow)
        if task != END_SILENTLY and (packets or _is_worth_asking(flow)):
            _send(desk, work, flow, packets, ip_bytes, now_us, at_ns)
        store64(place, load64(flow + STATE))
    flush(desk)
