"""The classifier's fast path: frames from either side onto their routes, and from the fabric out again.

sides    ingress, egress and fabric, each with the words below; the fabric has only the first two
"""

from typing import Final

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
from apps.chains.agent.fast.mailbox import COUNT
from apps.chains.agent.fast.parking import FRAME, SIZE, TOKEN
from apps.chains.agent.fast.reply_punts import punt_reply
from apps.chains.agent.fast.routes import (
    CAME_OUT,
    FOR_PYTHON,
    IN,
    IS_OFFLOADING,
    IS_OPEN,
    IS_RETURN,
    LATE,
    NEXT_RULES,
    came_back,
    count_dropped,
    has_next_hop,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.fast.stacking import hand_on
from apps.chains.agent.fast.stand_ins import (
    FAILED,
    HEAD,
    LONG,
    LONG_SEEN,
    PROBES,
    PUNTED_BYTES,
    SEGMENT_MAX,
    UNTOUCHED,
    launch_long,
    note_flow,
    parked_for,
    segments_of,
    take_back,
)
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES
from nfvportal.plane.bursts import put_frame, send_frames
from nfvportal.plane.frame_ring import DONE, frame_at, frame_size, give_back, leave_off, receive
from nfvportal.plane.headers import header_bytes, read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.long_frames import mss_of, peek_long, read_long, send_long
from nfvportal.plane.memory import add64, load8, load64, store64
from nfvportal.plane.waiting import ready_at, time_us, wait

# The ring's socket, which also sends long frames; the rule tables of both layers, the second 0 if it is empty; the
# socket for other frames, their burst, and how many are in it.
_SOCKET, _RING, _RULES, _SECOND_RULES, _OUT, _BURST, _QUEUED, SIDE_BYTES = range(0, 64, 8)
FABRIC_AT: Final = 2 * SIDE_BYTES


@inlined
def _queue(side: int, frame: int, size: int) -> None:
    put_frame(load64(side + _BURST), load64(side + _QUEUED), frame, size)
    add64(side + _QUEUED, 1)


@inlined
def _send_queued(side: int) -> None:
    if load64(side + _QUEUED):
        send_frames(load64(side + _BURST), load64(side + _OUT), load64(side + _QUEUED))
        store64(side + _QUEUED, 0)


@inlined
def _send_whole(work: int, side: int, frame: int, size: int, seen: int) -> None:
    _send_queued(side)
    add64(work + FAILED, 1 - send_long(load64(side + _SOCKET), frame, size, seen))


@compiled
def classify(
    desk: int, work: int, ring: int, first: int, count: int, side: int, other: int, now_us: int
) -> int:
    """Send frames onto their paths, or to the side ``other``; return the number of one for Python, or ``count``."""
    number = first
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
            if load64(record + IS_OFFLOADING):
                note_flow(work, record, frame, seen, packets, now_us)
            if is_long:
                launch_long(desk, work, record, ring, number, size, now_us)
            else:
                add64(record + IN, 1)
                note_packet(record, frame, size)
                send_packet(desk, record, frame, size, 0, now_us)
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
        entry, flags = parked_for(record, id_of(shim)), load8(shim + FLAGS_AT)
        is_first_layer = load64(record + NEXT_RULES) != 0
        if flags & (REJECT | REPLY) and not (entry and load64(entry + TOKEN)):  # a probe has no sender
            punt_reply(work, record, shim, size, now_us)
        if entry:
            if take_back(desk, work, record, entry, shim, size):
                frame, size = entry + FRAME, load64(entry + SIZE)
                if not (is_first_layer and hand_on(desk, work, record, frame, size, 1, now_us)):
                    _send_whole(work, side, frame, size, desk + SEEN)
        elif flags & NIL:
            count_dropped(record, load8(shim + HEADER_BYTES), 1)
        elif flags & STAND_IN:  # sent before the classifier restarted
            add64(record + LATE, 1)
        else:
            add64(record + CAME_OUT, 1)
            frame, size = shim + HEADER_BYTES, size - HEADER_BYTES
            if not has_next_hop(record, id_of(shim), frame, size):
                continue
            if not (is_first_layer and hand_on(desk, work, record, frame, size, 0, now_us)):
                _queue(side, frame, size)
    flush(desk)
    _send_queued(sides + SIDE_BYTES)
    _send_queued(sides)
    return number


@compiled
def carry(waiter: int, desk: int, work: int, sides: int) -> None:
    """Carry packets in all directions until the time is over, or Python has something to do."""
    ready = wait(waiter)
    while ready:
        for number in range(ready):
            side = sides
            while load64(side + _SOCKET) != ready_at(waiter, number):
                if side == sides + FABRIC_AT:
                    return
                side += SIDE_BYTES
            ring = load64(side + _RING)
            first, count = load64(ring + DONE), receive(ring)
            now_us = time_us(waiter)
            if side == sides + FABRIC_AT:
                done = release(desk, work, ring, first, count, sides, now_us)
            else:
                other = sides + SIDE_BYTES if side == sides else sides
                done = classify(desk, work, ring, first, count, side, other, now_us)
            if done < count:
                leave_off(ring, done)
                return
            give_back(ring)
            if load64(work + PUNTED_BYTES):
                return
        if load64(desk + TOLD) | load64(load64(work + PROBES) + COUNT):
            return
        ready = wait(waiter)
