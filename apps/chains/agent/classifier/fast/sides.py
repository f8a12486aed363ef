"""The classifier's fast path: frames from either side onto their routes, and from the fabric out again.

sides    ingress, egress and fabric, each with the words below; the fabric has only the first two
"""

from typing import Final

from apps.chains.agent.classifier.fast.handover import (
    CLOCK,
    CLOCKS,
    FLOW_COUNT,
    OWN_BYTES,
    OWN_PACKETS,
    ROUTE,
    apply_action,
    are_probes_due,
    complete_until,
    find_flow,
    may_forward,
    must_wait_for,
    note_held,
    note_in_chain,
)
from apps.chains.agent.classifier.fast.mailbox import COUNT
from apps.chains.agent.classifier.fast.parking import (
    FIRST_PIECE,
    FRAME,
    SEGMENTS,
    SIZE,
    TOKEN,
    oldest,
    park,
    room_for,
    unpark,
)
from apps.chains.agent.classifier.fast.reply_punts import punt_reply
from apps.chains.agent.classifier.fast.routes import (
    BUSY_PACKETS,
    CAME_OUT,
    FOR_PYTHON,
    HELD,
    IN,
    IS_OPEN,
    IS_RETURN,
    LAST_ID,
    LATE,
    LOST,
    NEXT_RULES,
    came_back,
    count_dropped,
    has_next_hop,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.classifier.fast.stacking import hand_on, punt_partly
from apps.chains.agent.classifier.fast.stand_ins import (
    CANDIDATES,
    FAILED,
    HANDOVER,
    HEAD,
    LONG,
    LONG_SEEN,
    PUNTED_BYTES,
    SEGMENT_MAX,
    SOME_SEGMENTS,
    UNTOUCHED,
    launch_long,
    note_flow,
    parked_for,
    segments_of,
    take_back,
)
from apps.chains.agent.fast.arrivals import NOT_MINE, record_of
from apps.chains.agent.fast.exits import (
    NIL,
    OWN_MAC,
    REJECT,
    REPLY,
    SEEN,
    STAND_IN,
    TABLE,
    TOLD,
    flush,
    id_of,
    open_desk,
)
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES
from nfvportal.plane.bursts import FRAMES_MAX, put_frame, send_frames
from nfvportal.plane.frame_ring import DONE, frame_at, frame_size, give_back, leave_off, receive
from nfvportal.plane.headers import IP_BYTES, L3, header_bytes, read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.long_frames import mss_of, peek_long, read_long, send_long
from nfvportal.plane.memory import add64, load8, load64, store64
from nfvportal.plane.system_calls import memcpy
from nfvportal.plane.waiting import now_ns, ready_at, time_us, wait

# The ring's socket, which also sends long frames; the rule tables of both layers, the second 0 if it is empty; the
# socket for other frames, their burst, and how many are in it.
_SOCKET, _RING, _RULES, _SECOND_RULES, _OUT, _BURST, _QUEUED, SIDE_BYTES = range(0, 64, 8)
FABRIC_AT: Final = 2 * SIDE_BYTES


@inlined
def _send_queued(side: int) -> None:
    if load64(side + _QUEUED):
        send_frames(load64(side + _BURST), load64(side + _OUT), load64(side + _QUEUED))
        store64(side + _QUEUED, 0)


@inlined
def _queue(side: int, frame: int, size: int) -> None:
    if load64(side + _QUEUED) == FRAMES_MAX:
        _send_queued(side)
    put_frame(load64(side + _BURST), load64(side + _QUEUED), frame, size)
    add64(side + _QUEUED, 1)


@inlined
def _send_whole(work: int, side: int, frame: int, size: int, seen: int) -> None:
    _send_queued(side)
    add64(work + FAILED, 1 - send_long(load64(side + _SOCKET), frame, size, seen))


@compiled
def forward_itself(work: int, flow: int, ring: int, number: int, size: int, seen: int, other: int) -> None:
    """Send a frame of an offloaded flow to the side ``other``, or hold it; see ``handover``."""
    record, after_id, is_long = load64(flow + ROUTE), must_wait_for(flow), frame_size(ring, number) == 0
    entry = room_for(record + HELD, size) if after_id else 0
    frame, packets, ip_bytes, is_read = frame_at(ring, number), 1, load64(seen + IP_BYTES), 1
    if is_long:
        headers, frame = header_bytes(work + HEAD, seen), entry + FRAME if entry else work + LONG
        packets = segments_of(work + HEAD, size - headers)
        ip_bytes += (packets - 1) * (headers - load64(seen + L3))
        is_read = read_long(ring, number, work + HEAD, size, frame)
    elif entry:
        memcpy(entry + FRAME, frame, size)
        frame = entry + FRAME
    if not is_read or (after_id and not entry):
        add64(record + IN, packets)
        add64(record + LOST, packets)
        return
    add64(flow + OWN_PACKETS, packets)
    add64(flow + OWN_BYTES, ip_bytes)
    apply_action(flow, frame, seen)
    if entry:
        park(record + HELD, entry, size, after_id, 1, 1 if is_long else 0, 0)
        note_held(flow)
    elif is_long:
        _send_whole(work, other, frame, size, seen)
    else:
        _queue(other, frame, size)


@compiled
def send_held(desk: int, work: int, record: int, side: int, packet_id: int) -> None:
    """Send the frames that were held until a packet with at most this id had left."""
    entry = oldest(record + HELD)
    while entry and load64(entry + FIRST_PIECE) <= packet_id:
        frame, size = entry + FRAME, load64(entry + SIZE)
        if not load64(entry + SEGMENTS):
            _queue(side, frame, size)
        elif read_plain(frame, size, desk + SEEN):
            _send_whole(work, side, frame, size, desk + SEEN)
        unpark(record + HELD)
        entry = oldest(record + HELD)


@compiled
def classify(
    desk: int, work: int, ring: int, first: int, count: int, side: int, other: int, now_us: int
) -> int:
    """Send frames onto their paths, or to the side ``other``; return the number of one for Python, or ``count``."""
    number, table = first, load64(work + HANDOVER)
    at_ns = now_ns(table + CLOCK)
    while number < count:
        frame, size, seen, packets = frame_at(ring, number), frame_size(ring, number), desk + SEEN, 1
        is_long = size == 0
        if is_long:
            frame, seen = work + HEAD, work + LONG_SEEN
            size = peek_long(ring, number, frame, seen)
            if not size or header_bytes(frame, seen) + mss_of(frame) > load64(work + SEGMENT_MAX):
                break
            packets = segments_of(frame, size - header_bytes(frame, seen))
        elif not read_plain(frame, size, seen):
            break
        record = route_of(load64(side + _RULES), frame, seen)
        if not record and load64(side + _SECOND_RULES):
            record = route_of(load64(side + _SECOND_RULES), frame, seen)
        if not record:
            add64(work + UNTOUCHED, packets)
            if not is_long:
                _queue(other, frame, size)
            elif read_long(ring, number, frame, size, work + LONG):
                _send_whole(work, other, work + LONG, size, seen)
            else:
                add64(work + FAILED, 1)
        elif record == FOR_PYTHON or not load64(record + IS_OPEN):
            break
        else:
            flow = find_flow(table, record, frame, seen) if load64(table + FLOW_COUNT) else 0
            if flow and may_forward(flow, frame, seen, at_ns):
                forward_itself(work, flow, ring, number, size, seen, other)
                number += 1
                continue
            if not flow and load64(record + BUSY_PACKETS):
                note_flow(work, record, frame, seen, packets, now_us)
            if is_long:
                launch_long(desk, work, record, ring, number, size, now_us)
            else:
                add64(record + IN, 1)
                note_packet(record, frame, size)
                send_packet(desk, record, frame, size, 0, now_us)
            if flow:
                note_in_chain(flow, packets)
        number += 1
    flush(desk)
    _send_queued(other)
    return number


@compiled
def launch(desk: int, record: int, frame: int, size: int, flags: int, now_us: int) -> None:
    """Send a single packet onto its path."""
    open_desk(desk, now_us)
    note_packet(record, frame, size)
    send_packet(desk, record, frame, size, flags, now_us)
    flush(desk)


@inlined
def _come_out(desk: int, work: int, record: int, shim: int, size: int, side: int, now_us: int) -> None:
    """Send on one packet that came out of its path."""
    entry, flags = parked_for(record, id_of(shim)), load8(shim + FLAGS_AT)
    is_first_layer = load64(record + NEXT_RULES) != 0
    if flags & (REJECT | REPLY) and not (entry and load64(entry + TOKEN)):  # a probe has no sender
        punt_reply(work, record, shim, size, now_us)
    if entry:
        goes_on = take_back(desk, work, record, entry, shim, size)
        frame, size = entry + FRAME, load64(entry + SIZE)
        if goes_on == SOME_SEGMENTS:
            punt_partly(desk, work, record, entry)
        elif goes_on and not (is_first_layer and hand_on(desk, work, record, frame, size, 1, now_us)):
            _send_whole(work, side, frame, size, desk + SEEN)
    elif flags & NIL:
        count_dropped(record, load8(shim + HEADER_BYTES), 1)
    elif flags & STAND_IN:  # sent before the classifier restarted
        add64(record + LATE, 1)
    else:
        add64(record + CAME_OUT, 1)
        frame, size = shim + HEADER_BYTES, size - HEADER_BYTES
        goes_on = has_next_hop(record, id_of(shim), frame, size)
        if goes_on and not (is_first_layer and hand_on(desk, work, record, frame, size, 0, now_us)):
            _queue(side, frame, size)


@compiled
def release(desk: int, work: int, ring: int, first: int, count: int, sides: int, now_us: int) -> int:
    """Send on what came out of its path; return the number of a frame that belongs to none, or ``count``.

    After punting a frame, it returns the number of the next one.
    """
    number = first
    while number < count and not load64(work + PUNTED_BYTES):
        shim, size = frame_at(ring, number), frame_size(ring, number)
        record = record_of(load64(desk + TABLE), shim, size, load64(desk + OWN_MAC))
        if not record:
            break
        number += 1
        if record == NOT_MINE or not came_back(desk, record, shim, now_us):
            continue
        side = sides if load64(record + IS_RETURN) else sides + SIDE_BYTES
        if oldest(record + HELD):  # in case what they waited for was lost
            send_held(desk, work, record, side, load64(record + LAST_ID) - 1)
        _come_out(desk, work, record, shim, size, side, now_us)
        if oldest(record + HELD) and not load64(work + PUNTED_BYTES):
            send_held(desk, work, record, side, load64(record + LAST_ID))
    flush(desk)
    _send_queued(sides + SIDE_BYTES)
    _send_queued(sides)
    return number


@inlined
def _note_handled(table: int, side: int, until_ns: int) -> None:
    """Tell the kernel that the frames which it put into a side's ring before a time have been handled."""
    if until_ns:
        store64(load64(table + CLOCKS) + 8 * side, until_ns)


@compiled
def carry(waiter: int, desk: int, work: int, sides: int) -> None:
    """Carry packets in all directions until the time is over, or Python has something to do."""
    ready, table = wait(waiter), load64(work + HANDOVER)
    while ready:
        for number in range(ready):
            side = sides
            while load64(side + _SOCKET) != ready_at(waiter, number):
                if side == sides + FABRIC_AT:
                    return
                side += SIDE_BYTES
            ring = load64(side + _RING)
            first, count = load64(ring + DONE), receive(ring)
            now_us, until_ns = time_us(waiter), 0
            if side == sides + FABRIC_AT:
                done = release(desk, work, ring, first, count, sides, now_us)
            else:
                other = sides + SIDE_BYTES if side == sides else sides
                until_ns = complete_until(table, ring)
                done = classify(desk, work, ring, first, count, side, other, now_us)
            if done < count:
                leave_off(ring, done)
                return
            give_back(ring)
            if side != sides + FABRIC_AT:
                _note_handled(table, (side - sides) // SIDE_BYTES, complete_until(table, ring) or until_ns)
            if load64(work + PUNTED_BYTES):
                return
        if load64(desk + TOLD) | load64(load64(work + CANDIDATES) + COUNT) | are_probes_due(table):
            return
        ready = wait(waiter)
