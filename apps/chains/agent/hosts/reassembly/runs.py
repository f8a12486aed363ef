"""The compiled part of reassembly: all work on bytes and segments. Python keeps the books, once per *run*.

A run is the waiting slots that continue each other, joined into one long frame as a NIC's GRO would. It is usually an
offloaded frame of the sender, and includes the superseded acknowledgements between its slots.
 The reassembler answers with long frames, which are scanned or cut here.
"""

from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE
from apps.chains.agent.fast.functions import ASK
from apps.chains.agent.fast.pieces import dropped_of
from apps.chains.agent.fast.signatures import detect
from apps.chains.agent.fast.slots import NIL, QUESTION, Queue, Slot, slot_at
from apps.chains.agent.fast.streams import Streams, needs_reassembly
from apps.chains.engine.packets.protocols import ACK, PSH
from apps.chains.engine.streams.plain_tcp import PAYLOAD_MAX
from apps.chains.engine.streams.segments import MPTCP_KIND
from nfvportal.datapath.plane.flow_table import KEY_BYTES, flow_find
from nfvportal.datapath.plane.frame_ring import PACKET_MAX
from nfvportal.datapath.plane.headers import (
    IP_BYTES,
    L3,
    L4,
    PROTO,
    TCP,
    VERSION,
    header_bytes,
    read_plain,
    tcp_flags,
    tcp_option,
)
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import HEADERS_MAX, cut_long, has_bare_ip, write_checksum
from nfvportal.datapath.plane.memory import load8, load64, load_shared, net16, net32, store64, store_net16
from nfvportal.datapath.plane.packet_socket import FRAME_MAX
from nfvportal.datapath.plane.system_calls import memcmp, memcpy

_RUN_BYTES_MAX, _LOOK_AHEAD = 65_535, 64
# Subtype and flags of the option DSS.
_ONLY_DATA_ACK, _LONG_ACK = 0x2003, 2


@inlined
def _is_whole(slot: int) -> bool:
    flags = load64(slot + Slot.flags)
    return not (flags & (NIL | QUESTION | PROBE | HEADER_ONLY) or dropped_of(flags))


@inlined
def _is_tcp(frame: int, size: int, seen: int) -> bool:
    """Whether a frame is TCP that can be joined and cut."""
    return (
        read_plain(frame, size, seen) != 0
        and load64(seen + PROTO) == TCP
        and has_bare_ip(seen)
        and load64(seen + L3) + load64(seen + IP_BYTES) == size
    )


@inlined
def _continues(run: int, run_bytes: int, seen: int, frame: int, size: int) -> bool:
    """Whether a frame has a run's next data, and equal headers apart from lengths, IDs, checksums and PSH."""
    l3, l4, headers = load64(seen + L3), load64(seen + L4), header_bytes(run, seen)
    is_ipv4 = load64(seen + VERSION) == 4
    length_at, rest_at = l3 + (2 if is_ipv4 else 4), l3 + (12 if is_ipv4 else 8)
    return (
        size > headers
        and net16(frame + length_at) == size - (l3 if is_ipv4 else l4)
        and net32(frame + l4 + 4) == (net32(run + l4 + 4) + run_bytes - headers) & 0xFFFFFFFF
        and load8(frame + l4 + 13) & ~PSH == ACK
        and not memcmp(run, frame, length_at)
        and not memcmp(run + l3 + 6, frame + l3 + 6, 4 if is_ipv4 else 2)
        and not memcmp(run + rest_at, frame + rest_at, l4 + 4 - rest_at)
        and not memcmp(run + l4 + 8, frame + l4 + 8, 5)
        and not memcmp(run + l4 + 18, frame + l4 + 18, headers - l4 - 18)
    )


@inlined
def _is_data_ack(slot: int, seen: int) -> bool:
    """Whether a slot has a subflow's packet that does nothing but acknowledge."""
    frame, size = slot + Slot.frame, load64(slot + Slot.size)
    if size > HEADERS_MAX or not _is_whole(slot) or not _is_tcp(frame, size, seen):
        return False
    option = tcp_option(frame, seen, MPTCP_KIND)
    is_bare = tcp_flags(frame, seen) == ACK and size == header_bytes(frame, seen)
    return is_bare and option != 0 and net16(option + 2) | _LONG_ACK == _ONLY_DATA_ACK


@inlined
def _is_superseded(streams: int, host: int, number: int, end: int) -> bool:
    """Whether a slot has an acknowledgement that one of the next repeats. It passes unseen, unless it is blocked."""
    seen, later = host + Queue.seen, streams + Streams.later_seen
    if not _is_data_ack(slot_at(host, number), seen) or flow_find(load64(streams + Streams.blocked), seen):
        return False
    for other in range(number + 1, min(end, number + _LOOK_AHEAD)):
        if _is_data_ack(slot_at(host, other), later) and not memcmp(seen, later, KEY_BYTES):
            return True
    return False


@compiled
def gather(streams: int, host: int, first: int) -> int:
    """Copy the run that begins at a slot to ``Streams.frame``; return its slots, or 0 if that slot begins none."""
    slot, run, seen = slot_at(host, first), streams + Streams.frame, streams + Streams.seen
    size, end, count = load64(slot + Slot.size), load_shared(host + Queue.tail), 1
    if first >= end or not _is_whole(slot) or not needs_reassembly(streams, slot + Slot.frame, size):
        return 0
    memcpy(run, slot + Slot.frame, size)
    if _is_tcp(run, size, seen) and tcp_flags(run, seen) & ~PSH == ACK and size > header_bytes(run, seen):
        headers = header_bytes(run, seen)
        while first + count < end:
            slot = slot_at(host, first + count)
            length = load64(slot + Slot.size)
            if _is_superseded(streams, host, first + count, end):
                count += 1
                continue
            if size + length - headers > _RUN_BYTES_MAX or not _is_whole(slot):
                break
            if not _continues(run, size, seen, slot + Slot.frame, length):
                break
            memcpy(run + size, slot + Slot.frame + headers, length - headers)
            size, count = size + length - headers, count + 1
        if load64(seen + VERSION) == 4:
            store_net16(run + load64(seen + L3) + 2, size - load64(seen + L3))
        else:
            store_net16(run + load64(seen + L3) + 4, size - load64(seen + L4))
    store64(streams + Streams.size, size)
    return count


@compiled
def finish_run(host: int, first: int, count: int, verdict: int, at_ns: int) -> None:
    """Give the slots of a run their verdict."""
    for number in range(first, first + count):
        slot = slot_at(host, number)
        store64(slot + Slot.verdict, verdict)
        store64(slot + Slot.segment_verdicts, 0)
        store64(slot + Slot.done_ns, at_ns)


@compiled
def skip_slots(host: int, first: int, count: int) -> None:
    """Let ``serve`` take slots for done."""
    for number in range(first, first + count):
        store64(slot_at(host, number) + Slot.stage, 1)


@compiled
def scan(host: int, frame: int, size: int) -> int:
    """Return a signature detector's verdict on a frame of any length, or ``ASK``."""
    index, seen = load64(host + Queue.signatures), host + Queue.seen
    if index and read_plain(frame, size, seen):
        return detect(host + Queue.journal, index, frame, size, seen)
    return ASK


@compiled
def cut_frame(seen: int, frame: int, size: int, number: int, to: int) -> int:
    """Write one of the frames that make up a frame; return its length, or 0. Only long TCP frames are cut."""
    if size <= FRAME_MAX or not _is_tcp(frame, size, seen):
        if number or size > PACKET_MAX:
            return 0
        memcpy(to, frame, size)
        return size
    headers = header_bytes(frame, seen)
    mss = min(PAYLOAD_MAX, FRAME_MAX - headers)
    length = min(mss, size - headers - number * mss)
    if length <= 0:
        return 0
    cut_long(frame, size, seen, mss, number * mss, length, to)
    write_checksum(to, headers + length, seen)
    return headers + length
