"""How a flow moves into the kernel without a packet overtaking another.

1. A probe returns, so the chain's result is known. From then on the classifier applies it to the flow's packets itself.
2. Those are *held* until the flow's last packet in the chain has left.
3. The kernel forwards a packet once the classifier has handled all that the kernel gave it of the flow. Until then, and
   whenever a packet takes the chain again, it keeps giving them to the classifier.

    table   the words below, the hash's lists, then the flows by the number of their entry in the kernel
    flow    the words below, its key, and the headers of one of its packets
"""

import struct
from typing import Final

from apps.chains.agent.classifier.fast.kernel_entries import (
    IS_ACTIVE,
    NEW_FLOW,
    NEW_MAC,
    address_bytes,
    has_action,
    write_action,
)
from apps.chains.agent.classifier.fast.parking import PARKED_COUNT, UNPARKED_COUNT
from apps.chains.agent.classifier.fast.routes import HELD, LAST_ID, NEXT_ID
from nfvportal.plane.flow_table import KEY_BYTES, key_hash
from nfvportal.plane.frame_ring import has_more
from nfvportal.plane.headers import L3, SEEN_BYTES, is_syn, read_plain, write_address, write_port
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.long_frames import HEADERS_MAX
from nfvportal.plane.memory import add64, load64, net16, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcmp, memcpy
from nfvportal.plane.waiting import now_ns

FLOWS_MAX: Final = 50_000
LEASE_NS: Final = 2_000_000_000
# The kernel notes the time of a frame this long before the ring has it, at most.
_ENQUEUE_NS: Final = 5_000
# The address of the kernel's clocks, or 0; how many flows it has; how many results differed from earlier ones; how many
# other flows took a chain since Python last looked; scratch memory.
CLOCKS, FLOW_COUNT, _CHANGED, OTHER_FLOWS, CLOCK, _SEEN = 0, 8, 16, 24, 32, 48
_OTHER_FLOWS_MAX: Final = 128
_BUCKETS, _BUCKET_COUNT = _SEEN + SEEN_BYTES, 1 << 16
_FLOWS: Final = _BUCKETS + 8 * _BUCKET_COUNT
# The addresses of the next in its list, its route, its path's fork, its entry and its lease; the length of its headers.
_NEXT, ROUTE, FORK, ENTRY, _LEASE_AT, SIZE, STATE = range(0, 56, 8)
UNDECIDED, DECIDED, ENDED = range(3)
# Packet ids: its first probe, and its last packet in the chain. The held queue's count after its last held frame.
FIRST_ID, _CHAIN_ID, _HELD_COUNT = range(56, 80, 8)
# What took the chain; what the classifier forwarded; what probes have reported; when its rate was last checked.
CHAIN_PACKETS, OWN_PACKETS, OWN_BYTES, REPORTED_PACKETS, REPORTED_BYTES, CHECKED_NS, CHECKED_PACKETS = range(
    80, 136, 8
)
ASKED_PACKETS: Final = 136  # what had taken the chain at its last probe
_KEY: Final = ASKED_PACKETS + 8
HEADERS: Final = _KEY + KEY_BYTES
_FLOW_BYTES: Final = HEADERS + HEADERS_MAX


@inlined
def _bucket_of(table: int, key: int) -> int:
    return table + _BUCKETS + 8 * (key_hash(key) >> 32 & _BUCKET_COUNT - 1)


@inlined
def find_flow(table: int, route: int, frame: int, seen: int) -> int:
    """Return the flow of a plain packet; 0 if it has none. As in the kernel, the Ethernet header must be equal too."""
    flow = load64(_bucket_of(table, seen))
    while flow and (
        load64(flow + ROUTE) != route
        or memcmp(flow + _KEY, seen, KEY_BYTES)
        or memcmp(flow + HEADERS, frame, load64(seen + L3))
    ):
        flow = load64(flow + _NEXT)
    return flow


@compiled
def link_flow(table: int, flow: int) -> None:
    """Let ``find_flow`` find a flow."""
    read_plain(flow + HEADERS, load64(flow + SIZE), table + _SEEN)
    memcpy(flow + _KEY, table + _SEEN, KEY_BYTES)
    bucket = _bucket_of(table, flow + _KEY)
    store64(flow + _NEXT, load64(bucket))
    store64(bucket, flow)
    add64(table + FLOW_COUNT, 1)


@compiled
def unlink_flow(table: int, flow: int) -> None:
    """Undo ``link_flow``."""
    place = _bucket_of(table, flow + _KEY)
    while load64(place) != flow:
        place = load64(place)
    store64(place, load64(flow + _NEXT))
    add64(table + FLOW_COUNT, -1)


@inlined
def end_flow(flow: int) -> None:
    """Let all further packets of a flow take the chain."""
    store64(flow + STATE, ENDED)
    store64(load64(flow + ENTRY) + IS_ACTIVE, 0)


@inlined
def may_forward(flow: int, frame: int, seen: int, at_ns: int) -> bool:
    """Whether a packet may skip the chain. A SYN starts another connection, which the NFs have not seen."""
    if is_syn(frame, seen):
        end_flow(flow)
    return load64(flow + STATE) == DECIDED and at_ns < load64(load64(flow + _LEASE_AT))


@inlined
def note_in_chain(flow: int, packets: int) -> None:
    """Note that the packets which its route got last belong to a flow."""
    store64(load64(flow + ENTRY) + IS_ACTIVE, 0)
    store64(flow + _CHAIN_ID, load64(load64(flow + ROUTE) + NEXT_ID) - 1)
    add64(flow + CHAIN_PACKETS, packets)


@inlined
def must_wait_for(flow: int) -> int:
    """Return the packet id after which a flow's next packet may leave; 0 if it may leave now."""
    route = load64(flow + ROUTE)
    is_behind_held = load64(flow + _HELD_COUNT) > load64(route + HELD + UNPARKED_COUNT)
    if is_behind_held or load64(flow + _CHAIN_ID) > load64(route + LAST_ID):
        return load64(flow + _CHAIN_ID)
    store64(load64(flow + ENTRY) + IS_ACTIVE, 1)
    return 0


@inlined
def note_held(flow: int) -> None:
    """Note that the newest frame in its route's held queue belongs to a flow."""
    store64(flow + _HELD_COUNT, load64(load64(flow + ROUTE) + HELD + PARKED_COUNT))


@compiled
def apply_action(flow: int, frame: int, seen: int) -> None:
    """Change a packet as the chain would."""
    entry, addresses = load64(flow + ENTRY), address_bytes(seen)
    memcpy(frame, entry + NEW_MAC, 6)
    for is_destination in range(2):
        write_address(0, frame, seen, is_destination, entry + NEW_FLOW + is_destination * addresses // 2)
        write_port(0, frame, seen, is_destination, net16(entry + NEW_FLOW + addresses + 2 * is_destination))


@compiled
def take_result(
    table: int, flow: int, route: int, packet_id: int, result: int, seen: int, sent_ns: int
) -> None:
    """Take the headers with which a flow's probe returned; 0 if it was dropped."""
    state, entry = load64(flow + STATE), load64(flow + ENTRY)
    if state == ENDED or load64(flow + ROUTE) != route or not 0 < load64(flow + FIRST_ID) <= packet_id:
        return  # the probe of a flow that had this place before
    if result and state == UNDECIDED:
        write_action(entry, flow + HEADERS, result, seen)
        store64(flow + STATE, DECIDED)
    if result and has_action(entry, result, seen):
        store64(load64(flow + _LEASE_AT), sent_ns + LEASE_NS)
    elif state == DECIDED:
        end_flow(flow)
        add64(table + _CHANGED, 1)


@inlined
def complete_until(table: int, ring: int) -> int:
    """Return the time before which no frame has arrived in a ring but those that we hold or have handled; or 0."""
    if not load64(table + FLOW_COUNT):
        return 0
    at_ns = now_ns(table + CLOCK) - _ENQUEUE_NS
    return 0 if has_more(ring) else at_ns


@compiled
def are_probes_due(table: int) -> int:
    """Whether so many other flows have passed the NFs that offloaded ones may need their turn before the next tick."""
    return 1 if load64(table + FLOW_COUNT) and load64(table + OTHER_FLOWS) >= _OTHER_FLOWS_MAX else 0


class HandoverTable:
    """``address``: what the functions above take."""

    def __init__(self) -> None:
        self._memory = SharedMemory(_FLOWS + (FLOWS_MAX + 1) * _FLOW_BYTES)
        self.address = self._memory.address

    def use_clocks(self, clocks: int) -> None:
        """Use the kernel's clocks at this address; 0 before they go away."""
        self._memory.write(CLOCKS, struct.pack("=q", clocks))

    def add(self, number: int, route: int, fork: int, entry: int, lease: int, headers: bytes) -> int:
        """Return the address of a new flow. ``number`` is that of its entry; the other numbers are addresses."""
        at = _FLOWS + number * _FLOW_BYTES
        words = struct.pack("=7q", 0, route, fork, entry, lease, len(headers), UNDECIDED)
        self._memory.write(at, words.ljust(HEADERS, b"\0") + headers)
        link_flow(self.address, self.address + at)
        return self.address + at

    def remove(self, flow: int) -> None:
        """Forget a flow that has ended."""
        unlink_flow(self.address, flow)

    def take_changed(self) -> bool:
        """Return whether the chain's result for a flow has changed since the last call; reset ``are_probes_due``."""
        is_changed = any(self._memory.read(_CHANGED, 8))
        self._memory.write(_CHANGED, bytes(16))
        return is_changed
