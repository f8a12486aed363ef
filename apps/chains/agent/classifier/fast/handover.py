"""How a flow moves into the kernel without a packet overtaking another.

1. A probe returns, so the chain's result is known. From then on the classifier applies it to the flow's packets itself.
2. Those are *held* until the flow's last packet in the chain has left.
3. The kernel forwards a packet once the classifier has handled all that the kernel gave it of the flow. Until then, and
   whenever a packet takes the chain again, it keeps giving them to the classifier.
"""

from typing import Final

from apps.chains.agent.classifier.fast.kernel_entries import (
    KernelEntry,
    address_bytes,
    has_action,
    write_action,
)
from apps.chains.agent.classifier.fast.parking import Parking
from apps.chains.agent.classifier.fast.routes import RouteRecord
from apps.chains.engine.packets.protocols import FIN, RST, SYN
from nfvportal.datapath.plane.flow_table import KEY_BYTES, key_hash
from nfvportal.datapath.plane.frame_ring import has_more
from nfvportal.datapath.plane.headers import L3, SEEN_BYTES, read_plain, tcp_flags, write_address, write_port
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import HEADERS_MAX
from nfvportal.datapath.plane.memory import add64, load64, net16, store64, store_shared
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcmp, memcpy
from nfvportal.datapath.plane.waiting import now_ns

FLOWS_MAX: Final = 50_000
LEASE_NS: Final = 2_000_000_000
# The kernel notes the time of a frame this long before the ring has it, at most.
_ENQUEUE_NS: Final = 5_000
_OTHER_FLOWS_MAX: Final = 128
_BUCKET_COUNT: Final = 1 << 16
UNDECIDED, DECIDED, ENDED = range(3)


class Flow(Record):
    """One offloaded flow."""

    next = word()  # in its hash bucket
    route = word()
    fork = word()  # 0 behind a stage
    entry = word()  # its ``KernelEntry``
    lease_at = word()
    size = word()  # of ``headers``
    state = word()
    first_id = word()  # the packet ID of its first probe
    chain_id = word()  # that of its last packet in the chain
    held_count = word()  # the held queue's count after its last held frame
    chain_packets = word()
    own_packets = word()  # what the classifier forwarded itself
    own_bytes = word()
    reported_packets = word()  # by probes
    reported_bytes = word()
    checked_ns = word()  # when its rate was last checked
    checked_packets = word()
    asked_packets = word()  # ``chain_packets`` at its last probe
    key = room(KEY_BYTES)
    headers = room(HEADERS_MAX)  # of one of its packets


class Handover(Record):
    """All of them."""

    clocks = word()  # the kernel's, or 0
    flow_count = word()
    changed = word()  # results that differed from earlier ones
    other_flows = word()  # that took a chain since Python last looked
    clock = room(16)
    seen = room(SEEN_BYTES)
    buckets = words(_BUCKET_COUNT)
    flows = room((FLOWS_MAX + 1) * Flow.BYTES)  # by the number of their entry in the kernel


@inlined
def _bucket_of(table: int, key: int) -> int:
    return table + Handover.buckets + 8 * (key_hash(key) >> 32 & _BUCKET_COUNT - 1)


@inlined
def find_flow(table: int, route: int, frame: int, seen: int) -> int:
    """Return the flow of a plain packet; 0 if it has none. As in the kernel, the Ethernet header must be equal too."""
    flow = load64(_bucket_of(table, seen))
    while flow and (
        load64(flow + Flow.route) != route
        or memcmp(flow + Flow.key, seen, KEY_BYTES)
        or memcmp(flow + Flow.headers, frame, load64(seen + L3))
    ):
        flow = load64(flow + Flow.next)
    return flow


@compiled
def link_flow(table: int, flow: int) -> None:
    """Let ``find_flow`` find a flow."""
    read_plain(flow + Flow.headers, load64(flow + Flow.size), table + Handover.seen)
    memcpy(flow + Flow.key, table + Handover.seen, KEY_BYTES)
    bucket = _bucket_of(table, flow + Flow.key)
    store64(flow + Flow.next, load64(bucket))
    store64(bucket, flow)
    add64(table + Handover.flow_count, 1)


@compiled
def unlink_flow(table: int, flow: int) -> None:
    """Undo ``link_flow``."""
    place = _bucket_of(table, flow + Flow.key)
    while load64(place) != flow:
        place = load64(place)
    store64(place, load64(flow + Flow.next))
    add64(table + Handover.flow_count, -1)


@inlined
def end_flow(flow: int) -> None:
    """Let all further packets of a flow take the chain."""
    store64(flow + Flow.state, ENDED)
    store64(load64(flow + Flow.entry) + KernelEntry.is_active, 0)


@inlined
def may_forward(flow: int, frame: int, seen: int, at_ns: int) -> bool:
    """Whether a packet may skip the chain. The NFs must see where a connection begins and ends."""
    if tcp_flags(frame, seen) & (FIN | SYN | RST):
        end_flow(flow)
    return load64(flow + Flow.state) == DECIDED and at_ns < load64(load64(flow + Flow.lease_at))


@inlined
def note_in_chain(flow: int, packets: int) -> None:
    """Note that the packets which its route got last belong to a flow."""
    store64(load64(flow + Flow.entry) + KernelEntry.is_active, 0)
    store64(flow + Flow.chain_id, load64(load64(flow + Flow.route) + RouteRecord.next_id) - 1)
    add64(flow + Flow.chain_packets, packets)


@inlined
def must_wait_for(flow: int) -> int:
    """Return the packet id after which a flow's next packet may leave; 0 if it may leave now."""
    route = load64(flow + Flow.route)
    is_behind_held = load64(flow + Flow.held_count) > load64(
        route + RouteRecord.held + Parking.unparked_count
    )
    if is_behind_held or load64(flow + Flow.chain_id) > load64(route + RouteRecord.last_id):
        return load64(flow + Flow.chain_id)
    store_shared(load64(flow + Flow.entry) + KernelEntry.is_active, 1)  # after the action
    return 0


@inlined
def note_held(flow: int) -> None:
    """Note that the newest frame in its route's held queue belongs to a flow."""
    store64(
        flow + Flow.held_count, load64(load64(flow + Flow.route) + RouteRecord.held + Parking.parked_count)
    )


@compiled
def apply_action(flow: int, frame: int, seen: int) -> None:
    """Change a packet as the chain would."""
    entry, addresses = load64(flow + Flow.entry), address_bytes(seen)
    memcpy(frame, entry + KernelEntry.new_mac, 6)
    for is_destination in range(2):
        write_address(
            0, frame, seen, is_destination, entry + KernelEntry.new_flow + is_destination * addresses // 2
        )
        write_port(
            0,
            frame,
            seen,
            is_destination,
            net16(entry + KernelEntry.new_flow + addresses + 2 * is_destination),
        )


@compiled
def take_result(
    table: int, flow: int, route: int, packet_id: int, result: int, seen: int, sent_ns: int
) -> None:
    """Take the headers with which a flow's probe returned; 0 if it was dropped."""
    state, entry = load64(flow + Flow.state), load64(flow + Flow.entry)
    if (
        state == ENDED
        or load64(flow + Flow.route) != route
        or not 0 < load64(flow + Flow.first_id) <= packet_id
    ):
        return  # the probe of a flow that had this place before
    if result and state == UNDECIDED:
        write_action(entry, flow + Flow.headers, result, seen)
        store64(flow + Flow.state, DECIDED)
    if result and has_action(entry, result, seen):
        store64(load64(flow + Flow.lease_at), sent_ns + LEASE_NS)
    elif state == DECIDED:
        end_flow(flow)
        add64(table + Handover.changed, 1)


@inlined
def complete_until(table: int, ring: int) -> int:
    """Return the time before which no frame has arrived in a ring but those that we hold or have handled; or 0."""
    if not load64(table + Handover.flow_count):
        return 0
    at_ns = now_ns(table + Handover.clock) - _ENQUEUE_NS
    return 0 if has_more(ring) else at_ns


@compiled
def are_probes_due(table: int) -> int:
    """Whether so many other flows have passed the NFs that offloaded ones may need their turn before the next tick."""
    return (
        1
        if load64(table + Handover.flow_count) and load64(table + Handover.other_flows) >= _OTHER_FLOWS_MAX
        else 0
    )


class HandoverTable:
    """``address``: what the functions above take."""

    def __init__(self) -> None:
        self._memory = SharedMemory(Handover.BYTES)
        self.address = self._memory.address

    def use_clocks(self, clocks: int) -> None:
        """Use the kernel's clocks at this address; 0 before they go away."""
        self._memory.set(Handover.clocks, clocks)

    def add(self, number: int, route: int, fork: int, entry: int, lease: int, headers: bytes) -> int:
        """Return the address of a new flow. ``number`` is that of its entry; the other numbers are addresses."""
        at = Handover.flows + number * Flow.BYTES
        self._memory.write(at, bytes(Flow.headers) + headers)
        places = {Flow.route: route, Flow.fork: fork, Flow.entry: entry, Flow.lease_at: lease}
        self._memory.fill({**places, Flow.size: len(headers), Flow.state: UNDECIDED}, at)
        link_flow(self.address, self.address + at)
        return self.address + at

    def remove(self, flow: int) -> None:
        """Forget a flow that has ended."""
        unlink_flow(self.address, flow)

    def take_changed(self) -> bool:
        """Return whether the chain's result for a flow has changed since the last call; reset ``are_probes_due``."""
        self._memory.set(Handover.other_flows, 0)
        return self._memory.take(Handover.changed) != 0
