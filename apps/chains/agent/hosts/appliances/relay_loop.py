"""The fast path between a queue and the two ports of an NF, and from those ports to the classifier.

Forward packets enter at the LAN port and return traffic at the WAN port. What a port puts out goes on in the direction
that it faces, see ``plane/segments``. Offloaded TCP frames cross the fabric in pieces, which are joined again.
"""

from typing import Final

from apps.chains.agent.fast.coalescing import Joined, finish_joined, join_piece
from apps.chains.agent.fast.exits import PROBE
from apps.chains.agent.fast.pieces import MSS_SHIFT, PIECE, cut_segment, dropped_of
from apps.chains.agent.fast.senders import Sender, queue_frame, send_queued
from apps.chains.agent.fast.slots import NIL, QUESTION, TAKEN, Queue, Slot, answer, fall_asleep, slot_at
from apps.chains.agent.hosts.appliances.handshakes import (
    Handshakes,
    WaitingSyn,
    asks_server,
    is_refusal,
    note_acceptance,
)
from apps.chains.agent.hosts.appliances.intercept import Intercept, find_pair, restore_header, strip_header
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES, PATH_AT, PIECE_SEGMENTS_MAX, TRAILER_BYTES
from nfvportal.datapath.plane.frame_ring import (
    DONE,
    HELD_MAX,
    frame_at,
    frame_size,
    give_back,
    leave_off,
    receive,
)
from nfvportal.datapath.plane.headers import SEEN_BYTES, header_bytes, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import (
    HEADERS_MAX,
    LONG_MAX,
    cut_long,
    mss_of,
    peek_long,
    read_long,
    send_long,
)
from nfvportal.datapath.plane.memory import (
    add64,
    load8,
    load16,
    load64,
    load_shared,
    store8,
    store64,
    store_net32,
)
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word
from nfvportal.datapath.plane.system_calls import POLL_BYTES, POLL_EVENTS_AT, memcpy, ppoll, recv
from nfvportal.datapath.plane.waiting import now_ns

# What becomes of the queue's packets. A tap gets copies; the last two are for an NF that has failed.
HAND_OVER, COPY, BYPASS, BLOCK = range(4)
LAN, WAN = 0, 1
# Why ``relay_packets`` returns. To the last two it adds the side.
CLOSED, HAS_ODD_FRAME, HAS_ERROR = 0, 2, 4
_BUFFER_COUNT, _BATCH = 256, 256
_TAGS_BYTES: Final = 8
_POLL_ERROR: Final = 8


class Port(Record):
    """One side of the NF."""

    socket = word()  # of the ring; it also sends long frames
    ring = word()  # 0 if nothing is read
    sender = room(Sender.BYTES)
    shim = room(HEADER_BYTES)  # of what it puts out
    joined = room(Joined.BYTES)


class _Buffer(Record):
    headroom = room(2 * LINE_BYTES)  # for tags, a shim and a bundle's header
    frame = room(HELD_MAX + TRAILER_BYTES)


class Relay(Record):
    """One NF."""

    queue = word()
    bell = word()
    mode = word()
    frame_max = word()  # of the frames that the classifier takes
    received = word()  # frames from the ports
    refused = word()  # long frames that were not read or sent
    buffers_used = word()
    polled = room(3 * POLL_BYTES)  # the bell, and both ports
    fabric = room(Sender.BYTES)
    intercept = room(Intercept.BYTES)
    handshakes = room(Handshakes.BYTES)
    ports = room(2 * Port.BYTES)
    seen = room(SEEN_BYTES)
    head_headroom = room(LINE_BYTES)
    head = room(HEADERS_MAX)
    long_headroom = room(LINE_BYTES)
    long = room(LONG_MAX)
    buffers = room(_BUFFER_COUNT * _Buffer.BYTES)


@inlined
def port_offset(side: int) -> int:
    """Return where in a ``Relay`` the ``Port`` of a side lies."""
    return Relay.ports + side * Port.BYTES


@compiled
def flush_relay(relay: int) -> None:
    """Send all that waits, which frees the buffers."""
    send_queued(relay + Relay.fabric)
    for side in (LAN, WAN):
        send_queued(relay + port_offset(side) + Port.sender)
    store64(relay + Relay.buffers_used, 0)


@inlined
def _buffer(relay: int) -> int:
    if load64(relay + Relay.buffers_used) == _BUFFER_COUNT:
        flush_relay(relay)
    add64(relay + Relay.buffers_used, 1)
    return relay + Relay.buffers + (load64(relay + Relay.buffers_used) - 1) * _Buffer.BYTES + _Buffer.frame


@compiled
def send_joined(relay: int, port: int) -> None:
    """Send the pieces that wait at a port, behind its other frames."""
    joined, sender = port + Port.joined, port + Port.sender
    if not load64(joined + Joined.size):
        return
    frame, size = joined + Joined.frame, finish_joined(joined)
    if size < 0:
        queue_frame(sender, frame, -size)
    send_queued(sender)
    if size > 0:
        add64(
            relay + Relay.refused,
            1 - send_long(load64(port + Port.socket), frame, size, joined + Joined.seen),
        )


@compiled
def send_to_port(relay: int, port: int, frame: int, size: int, flags: int) -> None:
    """Send the packet or piece of a slot."""
    sender, seen, mss = port + Port.sender, relay + Relay.seen, flags >> MSS_SHIFT & 0xFFFF
    is_whole_piece = flags & PIECE != 0 and not dropped_of(flags)
    if is_whole_piece and join_piece(port + Port.joined, 0, frame, size, mss):
        return
    send_joined(relay, port)
    if is_whole_piece:
        add64(relay + Relay.refused, 1 - join_piece(port + Port.joined, 0, frame, size, mss))
    elif not flags & PIECE:
        queue_frame(sender, frame, size)
    elif read_plain(frame, size, seen):
        for number in range(PIECE_SEGMENTS_MAX):
            segment = _buffer(relay)
            length = cut_segment(frame, size, seen, flags, number, segment)
            if length:
                queue_frame(sender, segment, length)


@compiled
def _is_for_proxy(relay: int, side: int, frame: int, size: int, type_at: int, at_ns: int) -> int:
    """Whether the proxy gets a frame of its port; see ``handshakes``."""
    handshakes, intercept = relay + Relay.handshakes, relay + Relay.intercept
    if side == LAN:
        return 1 - asks_server(handshakes, intercept, frame, size, type_at, at_ns)
    waiting = note_acceptance(handshakes, intercept, at_ns)
    if waiting:
        syn, syn_bytes = _buffer(relay), load64(waiting + WaitingSyn.size)
        memcpy(syn, load64(waiting + WaitingSyn.start), syn_bytes)
        send_to_port(relay, relay + port_offset(LAN), syn, syn_bytes, 0)
    return 1 - is_refusal(handshakes, intercept)


@inlined
def _take_slot(relay: int, slot: int, at_ns: int) -> None:
    frame, size, flags = slot + Slot.frame, load64(slot + Slot.size), load64(slot + Slot.flags)
    mode, intercept = load64(relay + Relay.mode), relay + Relay.intercept
    side = load8(slot + Slot.shim + PATH_AT) >> 7  # the highest bit of a path's number marks return traffic
    is_sent = mode in (HAND_OVER, COPY)
    if is_sent and load64(intercept + Intercept.port):
        type_at = find_pair(intercept, frame, size, 1 - side)
        is_sent = type_at != 0 and _is_for_proxy(relay, side, frame, size, type_at, at_ns) != 0
        if is_sent:
            moved = strip_header(intercept, frame, type_at, 1 - side)
            frame, size = frame + moved, size - moved
    if is_sent:
        send_to_port(relay, relay + port_offset(side), frame, size, flags)
    if flags & PROBE or (
        is_sent and mode == HAND_OVER
    ):  # the original of a link-layer frame has gone on already
        store64(slot + Slot.verdict, TAKEN)
    elif mode == BLOCK:
        store64(slot + Slot.verdict, 0)


@compiled
def take_slots(relay: int) -> int:
    """Handle a batch of the queue; return how many slots that were."""
    queue = load64(relay + Relay.queue)
    first, at_ns = load64(queue + Queue.done), now_ns(queue + Queue.clock)
    end = min(load_shared(queue + Queue.tail), first + _BATCH)
    for number in range(first, end):
        slot = slot_at(queue, number)
        if not load64(slot + Slot.flags) & (NIL | QUESTION):
            _take_slot(relay, slot, at_ns)
        store64(slot + Slot.done_ns, at_ns)
    if end > first:
        for side in (LAN, WAN):
            send_joined(relay, relay + port_offset(side))
        flush_relay(relay)
        answer(queue, load64(relay + Relay.bell), end)
    return end - first


@compiled
def emit(relay: int, side: int, frame: int, size: int, mss: int) -> None:
    """Send a frame in a buffer to the classifier; with ``mss``, as a piece."""
    if load64(relay + Relay.intercept + Intercept.port):
        start = restore_header(relay + Relay.intercept, frame, size, side)
        if not start:
            return
        frame, size = start, size + frame - start
    shim = frame - HEADER_BYTES
    memcpy(shim, relay + port_offset(side) + Port.shim, HEADER_BYTES)
    if mss:
        store8(shim + FLAGS_AT, PIECE)
        store_net32(frame + size, mss)
        size += TRAILER_BYTES
    add64(relay + Relay.received, 1)
    queue_frame(relay + Relay.fabric, shim, HEADER_BYTES + size)


@compiled
def emit_copy(relay: int, side: int, frame: int, size: int) -> None:
    """Send a single packet that a port has put out."""
    if size <= HELD_MAX:
        copy = _buffer(relay)
        memcpy(copy, frame, size)
        emit(relay, side, copy, size, 0)


@inlined
def _emit_long(relay: int, side: int, size: int) -> None:
    frame, seen = relay + Relay.long, relay + Relay.seen
    headers, mss = header_bytes(frame, seen), mss_of(frame)
    room_bytes = load64(relay + Relay.frame_max) - HEADER_BYTES - TRAILER_BYTES - _TAGS_BYTES - headers
    step = max(1, room_bytes // mss) * mss
    if headers + step > HELD_MAX:
        add64(relay + Relay.refused, 1)
        return
    for at in range(0, size - headers, step):
        length, piece = min(step, size - headers - at), _buffer(relay)
        cut_long(frame, size, seen, mss, at, length, piece)
        emit(relay, side, piece, headers + length, mss)


@compiled
def read_port(relay: int, side: int) -> int:
    """Handle a burst from a port; return how many frames that were, or -1 at one that only Python can cut."""
    ring = load64(relay + port_offset(side) + Port.ring)
    if not ring:
        return 0
    count = receive(ring)
    for number in range(load64(ring + DONE), count):
        if frame_size(ring, number):
            emit_copy(relay, side, frame_at(ring, number), frame_size(ring, number))
            continue
        size = peek_long(ring, number, relay + Relay.head, relay + Relay.seen)
        if not size:
            leave_off(ring, number)
            return -1
        if read_long(ring, number, relay + Relay.head, size, relay + Relay.long):
            _emit_long(relay, side, size)
        else:
            add64(relay + Relay.refused, 1)
    give_back(ring)
    flush_relay(relay)
    return count


@compiled
def relay_packets(relay: int) -> int:
    """Work until the bell closes or Python has something to do; return why."""
    queue, polled = load64(relay + Relay.queue), relay + Relay.polled
    while True:
        work = take_slots(relay)
        for side in (LAN, WAN):
            count = read_port(relay, side)
            if count < 0:
                return HAS_ODD_FRAME + side
            work += count
        if work:
            continue
        if not fall_asleep(queue, load64(queue + Queue.done)) and ppoll(polled, 3, 0, 0) > 0:
            if (
                load16(polled + POLL_EVENTS_AT)
                and recv(load64(relay + Relay.bell), queue + Queue.bell + 8, 8, 0) <= 0
            ):
                return CLOSED
            for side in (LAN, WAN):
                if load16(polled + (1 + side) * POLL_BYTES + POLL_EVENTS_AT) & _POLL_ERROR:
                    return HAS_ERROR + side
        store64(queue + Queue.is_asleep, 0)
