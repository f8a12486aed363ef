"""The classifier's fast path: frames from either side onto their routes, and from the fabric out again."""

from typing import Final

from apps.chains.agent.classifier.fast.handover import (
    Flow,
    Handover,
    apply_action,
    are_probes_due,
    complete_until,
    find_flow,
    may_forward,
    must_wait_for,
    note_held,
    note_in_chain,
)
from apps.chains.agent.classifier.fast.mailbox import Mail
from apps.chains.agent.classifier.fast.parking import Parked, oldest, park, room_for, unpark
from apps.chains.agent.classifier.fast.reply_punts import punt_reply
from apps.chains.agent.classifier.fast.routes import (
    FOR_PYTHON,
    RouteRecord,
    came_back,
    count_dropped,
    has_next_hop,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.classifier.fast.stacking import hand_on, punt_partly
from apps.chains.agent.classifier.fast.stand_ins import (
    SOME_SEGMENTS,
    Workspace,
    launch_long,
    note_flow,
    parked_for,
    segments_of,
    take_back,
)
from apps.chains.agent.classifier.matching import FABRIC
from apps.chains.agent.fast.arrivals import NOT_MINE, record_of
from apps.chains.agent.fast.coalescing import Joined, finish_joined, join_piece
from apps.chains.agent.fast.exits import NIL, REJECT, REPLY, STAND_IN, Out, flush, id_of, open_outbox
from apps.chains.agent.fast.pieces import MSS_SHIFT, PIECE, flags_of
from apps.chains.agent.fast.senders import Sender, queue_frame, send_queued
from apps.chains.engine.plane.shim import FLAGS_AT, HEADER_BYTES, PATH_AT, TRAILER_BYTES
from nfvportal.datapath.plane.frame_ring import DONE, frame_at, frame_size, give_back, leave_off, receive
from nfvportal.datapath.plane.headers import IP_BYTES, L3, SEEN_BYTES, header_bytes, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import mss_of, peek_long, read_long, send_long
from nfvportal.datapath.plane.memory import add64, load8, load64, store64, store_shared
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.system_calls import memcpy
from nfvportal.datapath.plane.waiting import now_ns, ready_at, time_us, wait


class Side(Record):
    """The ingress, the egress, the fabric, which has only the first two fields, or the port of a stage."""

    socket = word()  # of the ring; it also sends long frames
    ring = word()
    layers = word()  # the first one
    record = word()  # of a port, in place of layers: it takes all that comes in
    sender = room(Sender.BYTES)  # of other frames


FABRIC_AT: Final = FABRIC * Side.BYTES


@inlined
def _send_whole(work: int, side: int, frame: int, size: int, seen: int) -> None:
    send_queued(side + Side.sender)
    add64(work + Workspace.failed, 1 - send_long(load64(side + Side.socket), frame, size, seen))


@compiled
def flush_sides(work: int) -> None:
    """Send what waits at all sides and ports."""
    for number in range(load64(work + Workspace.side_count)):
        send_queued(load64(work + Workspace.sides) + number * Side.BYTES + Side.sender)


@compiled
def send_on(outbox: int, work: int, record: int, frame: int, size: int, is_long: int, now_us: int) -> None:
    """Send a frame that has left a record to wherever it goes next. ``Out.seen`` describes a long one."""
    side = hand_on(outbox, work, record, frame, size, is_long, now_us)
    if side and is_long:
        _send_whole(work, side, frame, size, outbox + Out.seen)
    elif side:
        queue_frame(side + Side.sender, frame, size)


@compiled
def pass_directly(
    outbox: int, work: int, record: int, ring: int, number: int, size: int, packets: int, now_us: int
) -> None:
    """Send on a frame whose record has no NFs."""
    frame, is_long = frame_at(ring, number), frame_size(ring, number) == 0
    add64(record + RouteRecord.entered, packets)
    if is_long:
        frame = work + Workspace.long
        memcpy(outbox + Out.seen, work + Workspace.long_seen, SEEN_BYTES)
        if not read_long(ring, number, work + Workspace.head, size, frame):
            add64(record + RouteRecord.lost, packets)
            return
    add64(record + RouteRecord.came_out, packets)
    send_on(outbox, work, record, frame, size, 1 if is_long else 0, now_us)


@compiled
def forward_itself(work: int, flow: int, ring: int, number: int, size: int, seen: int) -> None:
    """Send a frame of an offloaded flow, or hold it; see ``handover``."""
    record, after_id, is_long = load64(flow + Flow.route), must_wait_for(flow), frame_size(ring, number) == 0
    entry = room_for(record + RouteRecord.held, size) if after_id else 0
    frame, packets, ip_bytes, is_read = frame_at(ring, number), 1, load64(seen + IP_BYTES), 1
    if is_long:
        headers, frame = (
            header_bytes(work + Workspace.head, seen),
            entry + Parked.frame if entry else work + Workspace.long,
        )
        packets = segments_of(work + Workspace.head, size - headers)
        ip_bytes += (packets - 1) * (headers - load64(seen + L3))
        is_read = read_long(ring, number, work + Workspace.head, size, frame)
    elif entry:
        memcpy(entry + Parked.frame, frame, size)
        frame = entry + Parked.frame
    if not is_read or (after_id and not entry):
        add64(record + RouteRecord.entered, packets)
        add64(record + RouteRecord.lost, packets)
        return
    add64(flow + Flow.own_packets, packets)
    add64(flow + Flow.own_bytes, ip_bytes)
    apply_action(flow, frame, seen)
    if entry:
        park(record + RouteRecord.held, entry, size, after_id, after_id)
        store64(entry + Parked.segments, packets if is_long else 0)
        note_held(flow)
    elif is_long:
        _send_whole(work, load64(record + RouteRecord.side), frame, size, seen)
    else:
        queue_frame(load64(record + RouteRecord.side) + Side.sender, frame, size)


@compiled
def send_held(outbox: int, work: int, record: int, packet_id: int) -> None:
    """Send the frames that were held until a packet with at most this id had left."""
    entry, side = oldest(record + RouteRecord.held), load64(record + RouteRecord.side)
    while entry and load64(entry + Parked.first_id) <= packet_id:
        frame, size = entry + Parked.frame, load64(entry + Parked.size)
        if not load64(entry + Parked.segments):
            queue_frame(side + Side.sender, frame, size)
        elif read_plain(frame, size, outbox + Out.seen):
            _send_whole(work, side, frame, size, outbox + Out.seen)
        unpark(record + RouteRecord.held)
        entry = oldest(record + RouteRecord.held)


@inlined
def _take_route(
    outbox: int,
    work: int,
    record: int,
    ring: int,
    number: int,
    size: int,
    packets: int,
    now_us: int,
    at_ns: int,
) -> None:
    """Send a frame onto its route, or past it if its flow is offloaded."""
    table, is_long = load64(work + Workspace.handover), frame_size(ring, number) == 0
    frame = work + Workspace.head if is_long else frame_at(ring, number)
    seen = work + Workspace.long_seen if is_long else outbox + Out.seen
    flow = find_flow(table, record, frame, seen) if load64(table + Handover.flow_count) else 0
    if flow and may_forward(flow, frame, seen, at_ns):
        forward_itself(work, flow, ring, number, size, seen)
        return
    if not flow and load64(record + RouteRecord.busy_packets) and load64(record + RouteRecord.is_open):
        note_flow(work, record, frame, seen, packets, now_us)
    if load64(record + RouteRecord.is_direct):
        pass_directly(outbox, work, record, ring, number, size, packets, now_us)
    elif is_long:
        launch_long(outbox, work, record, ring, number, size, now_us)
    else:
        add64(record + RouteRecord.entered, 1)
        note_packet(record, frame, size)
        send_packet(outbox, record, frame, size, 0, now_us)
    if flow:
        note_in_chain(flow, packets)


@compiled
def classify(
    outbox: int, work: int, ring: int, first: int, count: int, side: int, other: int, now_us: int
) -> int:
    """Send frames onto their paths, or to the side ``other``; return the number of one for Python, or ``count``.

    After punting a frame, it returns the number of the next one.
    """
    number, table = first, load64(work + Workspace.handover)
    at_ns, tracker = now_ns(table + Handover.clock), load64(work + Workspace.tracker)
    while number < count and not load64(work + Workspace.punted_bytes):
        frame, size, seen, packets = frame_at(ring, number), frame_size(ring, number), outbox + Out.seen, 1
        is_long = size == 0
        if is_long:
            frame, seen = work + Workspace.head, work + Workspace.long_seen
            size = peek_long(ring, number, frame, seen)
            if not size or header_bytes(frame, seen) + mss_of(frame) > load64(work + Workspace.segment_max):
                break
            packets = segments_of(frame, size - header_bytes(frame, seen))
        elif size > load64(work + Workspace.segment_max) or not read_plain(frame, size, seen):
            break
        record = load64(side + Side.record) or route_of(tracker, load64(side + Side.layers), frame, seen)
        if not record:
            add64(work + Workspace.untouched, packets)
            if not is_long:
                queue_frame(other + Side.sender, frame, size)
            elif read_long(ring, number, frame, size, work + Workspace.long):
                _send_whole(work, other, work + Workspace.long, size, seen)
            else:
                add64(work + Workspace.failed, 1)
        elif record == FOR_PYTHON or not load64(record + RouteRecord.is_open) | load64(side + Side.record):
            break
        elif load64(record + RouteRecord.exit):
            _take_route(outbox, work, record, ring, number, size, packets, now_us, at_ns)
        elif is_long:  # from the stage of an epoch that is not active
            read_long(ring, number, frame, size, work + Workspace.long)
        number += 1
    flush(outbox)
    flush_sides(work)
    return number


@compiled
def launch(outbox: int, record: int, frame: int, size: int, flags: int, now_us: int) -> None:
    """Send a single packet onto its path."""
    open_outbox(outbox, now_us)
    note_packet(record, frame, size)
    send_packet(outbox, record, frame, size, flags, now_us)
    flush(outbox)


@inlined
def _come_out(outbox: int, work: int, record: int, shim: int, size: int, now_us: int) -> None:
    """Send on one packet that came out of its path."""
    entry, flags = parked_for(record, id_of(shim)), load8(shim + FLAGS_AT)
    if flags & (REJECT | REPLY) and not (entry and load64(entry + Parked.flow)):  # a probe has no sender
        punt_reply(work, record, shim, size, now_us)
    if entry:
        goes_on = take_back(outbox, work, record, entry, shim, size)
        frame, size = entry + Parked.frame, load64(entry + Parked.size)
        if goes_on == SOME_SEGMENTS:
            punt_partly(outbox, work, record, entry)
        elif goes_on:
            send_on(outbox, work, record, frame, size, 1, now_us)
    elif flags & NIL:
        count_dropped(record, load8(shim + HEADER_BYTES), 1)
    elif flags & STAND_IN:  # sent before the classifier restarted
        add64(record + RouteRecord.late, 1)
    else:
        add64(record + RouteRecord.came_out, 1)
        frame, size = shim + HEADER_BYTES, size - HEADER_BYTES
        if has_next_hop(record, id_of(shim), frame, size):
            send_on(outbox, work, record, frame, size, 0, now_us)


@inlined
def _is_emitted(record: int, shim: int) -> bool:
    """Whether a frame came out of an appliance: it names no operator."""
    return record > 0 and not load8(shim + PATH_AT + 3)


@compiled
def send_emitted(
    outbox: int, work: int, record: int, frame: int, size: int, is_long: int, now_us: int
) -> int:
    """Send on a frame that came out of an appliance; return 0 if it is not plain, and so left to Python."""
    seen = outbox + Out.seen
    if not load64(record + RouteRecord.exit):  # the appliance of an epoch that is not active
        return 1
    if not read_plain(frame, size, seen):
        return 0
    add64(
        record + RouteRecord.came_out, segments_of(frame, size - header_bytes(frame, seen)) if is_long else 1
    )
    send_on(outbox, work, record, frame, size, is_long, now_us)
    return 1


@compiled
def send_joined(outbox: int, work: int, now_us: int) -> None:
    """Send on the pieces from an appliance that have gathered."""
    joined = work + Workspace.joined
    record, size = load64(joined + Joined.owner), finish_joined(joined)
    send_emitted(outbox, work, record, joined + Joined.frame, abs(size), 1 if size > 0 else 0, now_us)
    flush_sides(work)  # the next piece overwrites the frame


@compiled
def release(outbox: int, work: int, ring: int, first: int, count: int, now_us: int) -> int:
    """Send on what came out of its path; return the number of a frame that belongs to none, or ``count``.

    After punting a frame, it returns the number of the next one.
    """
    number, joined = first, work + Workspace.joined
    while number < count and not load64(work + Workspace.punted_bytes):
        shim, size = frame_at(ring, number), frame_size(ring, number)
        record = record_of(load64(outbox + Out.table), shim, size, load64(outbox + Out.own_mac))
        frame, flags = shim + HEADER_BYTES, flags_of(shim, size) if _is_emitted(record, shim) else 0
        if flags & PIECE and join_piece(
            joined, record, frame, size - HEADER_BYTES - TRAILER_BYTES, flags >> MSS_SHIFT & 0xFFFF
        ):
            number += 1
            continue
        if load64(joined + Joined.size):
            send_joined(outbox, work, now_us)
            continue
        if _is_emitted(record, shim):
            if not flags & PIECE and not send_emitted(
                outbox, work, record, frame, size - HEADER_BYTES, 0, now_us
            ):
                break
            number += 1
            continue
        if not record:
            break
        number += 1
        if record == NOT_MINE or not came_back(outbox, record, shim, now_us):
            continue
        if oldest(record + RouteRecord.held):  # in case what they waited for was lost
            send_held(outbox, work, record, load64(record + RouteRecord.last_id) - 1)
        _come_out(outbox, work, record, shim, size, now_us)
        if oldest(record + RouteRecord.held) and not load64(work + Workspace.punted_bytes):
            send_held(outbox, work, record, load64(record + RouteRecord.last_id))
    if load64(joined + Joined.size):
        send_joined(outbox, work, now_us)
    flush(outbox)
    flush_sides(work)
    return number


@inlined
def _note_handled(table: int, side: int, until_ns: int) -> None:
    """Tell the kernel that the frames which it put into a side's ring before a time have been handled."""
    if until_ns:
        store_shared(load64(table + Handover.clocks) + 8 * side, until_ns)


@compiled
def carry(waiter: int, outbox: int, work: int) -> None:
    """Carry packets in all directions until the time is over, or Python has something to do."""
    ready, table = wait(waiter), load64(work + Workspace.handover)
    sides = load64(work + Workspace.sides)
    last = sides + (load64(work + Workspace.side_count) - 1) * Side.BYTES
    while ready:
        for number in range(ready):
            side = sides
            while load64(side + Side.socket) != ready_at(waiter, number):
                if side == last:
                    return
                side += Side.BYTES
            ring = load64(side + Side.ring)
            first, count = load64(ring + DONE), receive(ring)
            now_us, until_ns = time_us(waiter), 0
            if side == sides + FABRIC_AT:
                done = release(outbox, work, ring, first, count, now_us)
            else:
                other = sides + Side.BYTES if side == sides else sides
                until_ns = complete_until(table, ring)
                done = classify(outbox, work, ring, first, count, side, other, now_us)
            if done < count:
                leave_off(ring, done)
                return
            give_back(ring)
            if side != sides + FABRIC_AT:
                _note_handled(table, (side - sides) // Side.BYTES, complete_until(table, ring) or until_ns)
            if load64(work + Workspace.punted_bytes):
                return
        if (
            load64(outbox + Out.traced_count)
            | load64(load64(work + Workspace.candidates) + Mail.count)
            | are_probes_due(table)
        ):
            return
        ready = wait(waiter)
