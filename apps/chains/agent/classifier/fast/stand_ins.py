"""Bulk traffic at the classifier: one small packet passes the chain in place of many.

A long TCP frame waits in ``parking`` while *stand-ins* take its route: its headers alone, or its payload in ``pieces``
as large as the fabric allows. When all have returned, the frame gets their addresses and ports and leaves whole, unless
some of its segments were dropped. So payloads that no NF reads never cross the fabric, and nothing computes their
checksums. A *probe* is the stand-in for packets that the kernel forwarded. A stand-in never leaves the classifier.
"""

from typing import Final

from apps.chains.agent.classifier.fast.handover import Handover, take_result
from apps.chains.agent.classifier.fast.mailbox import post
from apps.chains.agent.classifier.fast.parking import (
    NOT_DROPPED,
    SEGMENTS_MAX,
    Parked,
    oldest,
    park,
    room_for,
    unpark,
)
from apps.chains.agent.classifier.fast.routes import (
    AS_HEADERS,
    AS_PIECES,
    AS_SEGMENTS,
    RouteRecord,
    count_dropped,
    has_next_hop,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.fast.coalescing import Joined
from apps.chains.agent.fast.exits import HEADER_ONLY, NIL, STAND_IN, Out, flush, id_of
from apps.chains.agent.fast.pieces import DROPPER_SHIFT, MSS_SHIFT, PIECE, dropped_of, flags_of
from apps.chains.engine.packets.protocols import FIN, RST, SYN
from apps.chains.engine.plane.shim import (
    BYTES_AT,
    HEADER_BYTES,
    PACKETS_AT,
    PIECE_SEGMENTS_MAX,
    TRAILER_BYTES,
)
from nfvportal.datapath.plane.flow_table import key_hash
from nfvportal.datapath.plane.headers import (
    L3,
    PROTO,
    SEEN_BYTES,
    TCP,
    UDP,
    header_bytes,
    read_plain,
    tcp_flags,
)
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import (
    HEADERS_MAX,
    LONG_MAX,
    OFFLOAD_BYTES,
    copy_flow,
    cut_long,
    has_bare_ip,
    mss_of,
    read_long,
    write_checksum,
)
from nfvportal.datapath.plane.memory import add64, load8, load64, store8, store64, store_net32
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.system_calls import memcpy

# Before each frame, for the NSH header and a bundle's.
_HEADROOM: Final = 64
_FLOW_BUCKETS, _PIECES_BYTES = 65_536, 1 << 17
NOTHING, WHOLE, SOME_SEGMENTS = range(3)


class Workspace(Record):
    """The counters and scratch memory of the classifier's fast path."""

    untouched = word()  # packets without a path
    failed = word()  # long frames that were not read or sent
    tracker = word()  # see ``tracking``; 0 if none is needed
    segment_max = word()  # the longest segment that a path takes
    candidates = word()  # a mailbox
    handover = word()
    sides = word()  # the first ``Side``
    side_count = word()
    pieces_used = word()
    punted_bytes = word()  # see ``stacking``
    punted_flags = word()
    punted_record = word()
    punted_droppers = room(SEGMENTS_MAX)
    long_seen = room(SEEN_BYTES)
    head_headroom = room(_HEADROOM)
    head = room(HEADERS_MAX)  # the headers of a long frame
    flow_counts = words(_FLOW_BUCKETS)
    long_headroom = room(_HEADROOM)
    long = room(LONG_MAX)
    pieces = room(_PIECES_BYTES)  # that wait to be sent
    joined = room(Joined.BYTES)  # those from an appliance


@inlined
def note_flow(work: int, record: int, frame: int, seen: int, packets: int, now_us: int) -> None:
    """Count a flow's packets, and propose a busy flow for offloading. Flows that collide restart each other's count."""
    mixed = key_hash(seen) ^ record << 20  # each segment counts by itself
    bucket = work + Workspace.flow_counts + 8 * (mixed >> 32 & _FLOW_BUCKETS - 1)
    tag = (mixed + (now_us >> 20)) << 8
    if load64(bucket) & ~0xFF == tag:
        packets += load64(bucket) & 0xFF
    else:
        add64(record + RouteRecord.flows_seen, 1)
        add64(load64(work + Workspace.handover) + Handover.other_flows, 1)
    if packets >= load64(record + RouteRecord.busy_packets):
        packets = 0
        if (
            load64(seen + PROTO) in (TCP, UDP)
            and has_bare_ip(seen)
            and not tcp_flags(frame, seen) & (FIN | SYN | RST)  # probes repeat these headers
            and not load64(record + RouteRecord.is_full)
        ):
            post(load64(work + Workspace.candidates), record, frame, header_bytes(frame, seen))
    store64(bucket, tag | packets)


@inlined
def segments_of(frame: int, payload_bytes: int) -> int:
    """Return how many segments of a long frame carry this much payload."""
    return -(-payload_bytes // mss_of(frame))


@inlined
def piece_for(outbox: int, work: int, size: int) -> int:
    """Return memory for a frame that stays valid until it is sent."""
    used = load64(work + Workspace.pieces_used)
    if used + _HEADROOM + size > _PIECES_BYTES:
        flush(outbox)
        used = 0
    store64(work + Workspace.pieces_used, used + _HEADROOM + size)
    return work + Workspace.pieces + used + _HEADROOM


@inlined
def weigh(piece: int, packets: int, ip_bytes: int) -> None:
    """Write what a stand-in represents in place of its MAC addresses."""
    store_net32(piece + PACKETS_AT, packets)
    store_net32(piece + BYTES_AT, ip_bytes >> 32)
    store_net32(piece + BYTES_AT + 4, ip_bytes)


@inlined
def _fetch(ring: int, source: int, head: int, size: int, to: int) -> int:
    if ring:
        return read_long(ring, source, head, size, to)
    memcpy(to - OFFLOAD_BYTES, source - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
    return 1


@inlined
def _mode_for(record: int, head: int, seen: int, segments: int) -> int:
    """Return how a long frame passes its route."""
    mode, longest = (
        load64(record + RouteRecord.long_frames),
        header_bytes(head, seen) + mss_of(head) + TRAILER_BYTES,
    )
    if mode == AS_PIECES and (segments > SEGMENTS_MAX or longest > load64(record + RouteRecord.piece_max)):
        return AS_SEGMENTS
    return mode


@compiled
def launch_long(outbox: int, work: int, record: int, ring: int, source: int, size: int, now_us: int) -> None:
    """Read the long frame whose headers are at ``Workspace.head``, and send what its route needs of it.

    Args:
        source: the frame's number in ``ring``, or its address if ``ring`` is 0.
    """
    head, seen = work + Workspace.head, work + Workspace.long_seen
    headers, mss = header_bytes(head, seen), mss_of(head)
    payload, entry, step = size - headers, 0, mss
    segments = segments_of(head, payload)
    mode = _mode_for(record, head, seen, segments)
    add64(record + RouteRecord.entered, segments)
    if mode != AS_SEGMENTS:
        discard_until(record, load64(record + RouteRecord.last_id))
        entry = room_for(record + RouteRecord.parked, size)
    frame = entry + Parked.frame if entry else work + Workspace.long
    if not _fetch(ring, source, head, size, frame) or (mode != AS_SEGMENTS and not entry):
        add64(record + RouteRecord.lost, segments)
        return
    if entry:
        fitting = max(1, (load64(record + RouteRecord.piece_max) - headers - TRAILER_BYTES) // mss)
        step *= segments if mode == AS_HEADERS else min(fitting, PIECE_SEGMENTS_MAX)
        first_id = load64(record + RouteRecord.next_id)
        park(record + RouteRecord.parked, entry, size, first_id, first_id + (payload - 1) // step)
        store64(entry + Parked.segments, segments)
        store64(entry + Parked.per_piece, step // mss if mode == AS_PIECES else 0)
    for at in range(0, payload, step):
        length, flags = min(step, payload - at), 0
        piece_bytes = headers if mode == AS_HEADERS else headers + length
        piece = piece_for(outbox, work, piece_bytes + TRAILER_BYTES)
        if mode == AS_HEADERS:
            memcpy(piece, frame, headers)
            flags = HEADER_ONLY
        else:
            cut_long(frame, size, seen, mss, at, length, piece)
        note_packet(record, piece, piece_bytes)
        if mode == AS_PIECES:
            flags = STAND_IN | PIECE | mss << MSS_SHIFT
        elif entry:
            count = segments_of(head, length)
            weigh(piece, count, length + count * (headers - load64(seen + L3)))
            flags |= STAND_IN
        else:
            write_checksum(piece, piece_bytes, seen)
        send_packet(outbox, record, piece, piece_bytes, flags, now_us)


@inlined
def _missing(entry: int) -> int:
    return (
        load64(entry + Parked.last_id) - load64(entry + Parked.first_id) + 1 - load64(entry + Parked.returned)
    )


@compiled
def discard_until(record: int, packet_id: int) -> None:
    """Count the frames as lost whose last stand-in has at most this id."""
    entry = oldest(record + RouteRecord.parked)
    while entry and load64(entry + Parked.last_id) <= packet_id:
        # Each missing stand-in was already counted as one packet.
        add64(record + RouteRecord.lost, max(0, load64(entry + Parked.segments) - _missing(entry)))
        unpark(record + RouteRecord.parked)
        entry = oldest(record + RouteRecord.parked)


@inlined
def parked_for(record: int, packet_id: int) -> int:
    """Return the entry of the frame that a returning packet stands in for; 0 for an ordinary packet."""
    if not oldest(record + RouteRecord.parked):
        return 0
    discard_until(record, packet_id - 1)
    entry = oldest(record + RouteRecord.parked)
    return entry if entry and load64(entry + Parked.first_id) <= packet_id else 0


@inlined
def _note_drops(entry: int, packet_id: int, dropped: int, dropper: int) -> None:
    """Note which segments of a returning stand-in an NF dropped."""
    per_piece = load64(entry + Parked.per_piece)
    if per_piece and load64(entry + Parked.dropper) == NOT_DROPPED:
        for at in range(entry + Parked.droppers, entry + Parked.droppers + SEGMENTS_MAX):
            store8(at, NOT_DROPPED)
    store64(entry + Parked.dropper, dropper)
    first = (packet_id - load64(entry + Parked.first_id)) * per_piece
    for number in range(min(per_piece, load64(entry + Parked.segments) - first)):
        if dropped >> number & 1:
            store8(entry + Parked.droppers + first + number, dropper)


@inlined
def _count_fates(record: int, entry: int) -> int:
    """Count the segments of a frame whose stand-ins have all returned; return how much of it goes on."""
    passed = load64(entry + Parked.segments)
    if load64(entry + Parked.dropper) == NOT_DROPPED:
        add64(record + RouteRecord.came_out, passed)
        return WHOLE
    if not load64(entry + Parked.per_piece):
        count_dropped(record, load64(entry + Parked.dropper), passed)
        return NOTHING
    for at in range(entry + Parked.droppers, entry + Parked.droppers + load64(entry + Parked.segments)):
        if load8(at) != NOT_DROPPED:
            count_dropped(record, load8(at), 1)
            passed -= 1
    add64(record + RouteRecord.came_out, passed)
    return SOME_SEGMENTS if passed else NOTHING


@compiled
def take_back(outbox: int, work: int, record: int, entry: int, shim: int, shim_bytes: int) -> int:
    """Take a returning stand-in; return how much of its long frame to send now. ``Out.seen`` describes that."""
    frame, size, packet_id, seen = (
        entry + Parked.frame,
        load64(entry + Parked.size),
        id_of(shim),
        outbox + Out.seen,
    )
    flags = flags_of(shim, shim_bytes)
    read_plain(frame, size, seen)
    if flags & NIL:
        _note_drops(entry, packet_id, 0xFF, load8(shim + HEADER_BYTES))
    elif shim_bytes - HEADER_BYTES < header_bytes(frame, seen):
        return NOTHING
    else:
        copy_flow(frame, seen, shim + HEADER_BYTES)
        if dropped_of(flags):
            _note_drops(entry, packet_id, dropped_of(flags), (flags >> DROPPER_SHIFT) - 1 & 0xFF)
    add64(entry + Parked.returned, 1)
    if _missing(entry):
        discard_until(record, packet_id)
        return NOTHING
    unpark(record + RouteRecord.parked)
    goes_on = _count_fates(record, entry)
    if goes_on and not has_next_hop(record, packet_id, frame, size):
        goes_on = NOTHING
    if load64(entry + Parked.flow):
        layer, tracker = load64(record + RouteRecord.next_layer), load64(work + Workspace.tracker)
        if layer and (not read_plain(frame, size, seen) or route_of(tracker, layer, frame, seen)):
            goes_on = NOTHING  # the kernel would apply only this path's result and skip the next path
        table, flow, sent_ns = (
            load64(work + Workspace.handover),
            load64(entry + Parked.flow),
            load64(entry + Parked.sent_ns),
        )
        take_result(table, flow, record, packet_id, frame if goes_on else 0, seen, sent_ns)
        return NOTHING
    return goes_on
