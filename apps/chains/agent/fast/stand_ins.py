"""Bulk traffic at the classifier: one small packet passes the chain in place of many.

A long TCP frame waits in ``parking`` while *stand-ins* take its route: its headers alone or, for an IDS, its payload in
pieces as large as the fabric allows. When all have returned, the frame gets their addresses and ports and leaves whole.
So payloads that no NF reads never cross the fabric, and nothing computes their checksums. A *probe* is the stand-in
for packets that the kernel forwarded; see ``agent/offload``. A stand-in never leaves the classifier.

    workspace   the words below, one frame's headers, packet counts by flow, one long frame, then the pieces to send
"""

from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY, NIL, SEEN, STAND_IN, flush, id_of
from apps.chains.agent.fast.mailbox import post
from apps.chains.agent.fast.parking import (
    DROPPER,
    FIRST_PIECE,
    FRAME,
    LAST_PIECE,
    NOT_DROPPED,
    RETURNED,
    SEGMENTS,
    SIZE,
    TOKEN,
    oldest,
    park,
    room_for,
    unpark,
)
from apps.chains.agent.fast.routes import (
    AS_HEADERS,
    AS_SEGMENTS,
    CAME_OUT,
    IN,
    LAST_ID,
    LONG_FRAMES,
    LOST,
    NEXT_ID,
    NEXT_RULES,
    PARKED,
    PIECE_MAX,
    count_dropped,
    has_next_hop,
    note_packet,
    send_packet,
)
from apps.chains.engine.plane.shim import BYTES_AT, FLAGS_AT, HEADER_BYTES, PACKETS_AT
from nfvportal.plane.flow_table import key_hash
from nfvportal.plane.headers import L3, PROTO, SEEN_BYTES, TCP, UDP, header_bytes, read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.long_frames import (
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
from nfvportal.plane.memory import add64, load8, load64, store8, store64, store_net32
from nfvportal.plane.rule_table import rule_value
from nfvportal.plane.system_calls import memcpy

# Packets without a path; long frames that were not read or sent; the longest segment that a path takes; two mailboxes.
UNTOUCHED, FAILED, SEGMENT_MAX, CANDIDATES, PROBES, _PIECES_USED = range(0, 48, 8)
PUNTED_BYTES, PUNTED_FLAGS = 48, 56  # see ``stacking``
# Before each frame, for the NSH header and a bundle's.
_HEADROOM: Final = 64
LONG_SEEN: Final = 64
HEAD: Final = LONG_SEEN + SEEN_BYTES + _HEADROOM
_FLOW_COUNTS, _FLOW_BUCKETS = HEAD + HEADERS_MAX, 16_384
LONG: Final = _FLOW_COUNTS + 8 * _FLOW_BUCKETS + _HEADROOM
PIECES, _PIECES_BYTES = LONG + LONG_MAX, 1 << 17
WORKSPACE_BYTES: Final = PIECES + _PIECES_BYTES
# A flow is worth offloading when it has this many packets within a second.
BUSY_PACKETS: Final = 64


@inlined
def note_flow(work: int, record: int, frame: int, seen: int, packets: int, now_us: int) -> None:
    """Count a flow's packets, and propose a busy flow for offloading. Flows that collide restart each other's count."""
    mixed = key_hash(seen)
    bucket = work + _FLOW_COUNTS + 8 * (mixed >> 32 & _FLOW_BUCKETS - 1)
    tag = (mixed + (now_us >> 20)) << 8
    if load64(bucket) & ~0xFF == tag:
        packets += load64(bucket) & 0xFF
    if packets >= BUSY_PACKETS:
        packets = 0
        if load64(seen + PROTO) in (TCP, UDP) and has_bare_ip(seen):
            post(load64(work + CANDIDATES), record, frame, header_bytes(frame, seen))
    store64(bucket, tag | packets)


@inlined
def segments_of(frame: int, payload_bytes: int) -> int:
    """Return how many segments of a long frame carry this much payload."""
    return -(-payload_bytes // mss_of(frame))


@inlined
def piece_for(desk: int, work: int, size: int) -> int:
    """Return memory for a frame that stays valid until it is sent."""
    used = load64(work + _PIECES_USED)
    if used + _HEADROOM + size > _PIECES_BYTES:
        flush(desk)
        used = 0
    store64(work + _PIECES_USED, used + _HEADROOM + size)
    return work + PIECES + used + _HEADROOM


@inlined
def _weigh(piece: int, packets: int, ip_bytes: int) -> None:
    store_net32(piece + PACKETS_AT, packets)
    store_net32(piece + BYTES_AT, ip_bytes >> 32)
    store_net32(piece + BYTES_AT + 4, ip_bytes)


@inlined
def _fetch(ring: int, source: int, head: int, size: int, to: int) -> int:
    if ring:
        return read_long(ring, source, head, size, to)
    memcpy(to - OFFLOAD_BYTES, source - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
    return 1


@compiled
def launch_long(desk: int, work: int, record: int, ring: int, source: int, size: int, now_us: int) -> None:
    """Read the long frame whose headers are at ``HEAD``, and send what its route needs of it.

    Args:
        source: the frame's number in ``ring``, or its address if ``ring`` is 0.
    """
    head, seen, mode = work + HEAD, work + LONG_SEEN, load64(record + LONG_FRAMES)
    headers, step = header_bytes(head, seen), mss_of(head)
    payload, entry = size - headers, 0
    segments = segments_of(head, payload)
    add64(record + IN, segments)
    if mode != AS_SEGMENTS:
        discard_until(record, load64(record + LAST_ID))
        entry = room_for(record + PARKED, size)
    frame = entry + FRAME if entry else work + LONG
    if not _fetch(ring, source, head, size, frame) or (mode != AS_SEGMENTS and not entry):
        add64(record + LOST, segments)
        return
    if entry:
        step *= segments if mode == AS_HEADERS else max(1, (load64(record + PIECE_MAX) - headers) // step)
        park(record + PARKED, entry, size, load64(record + NEXT_ID), -(-payload // step), segments, 0)
    for at in range(0, payload, step):
        length, flags = min(step, payload - at), 0
        piece_bytes = headers if mode == AS_HEADERS else headers + length
        piece = piece_for(desk, work, piece_bytes)
        if mode == AS_HEADERS:
            memcpy(piece, frame, headers)
            flags = HEADER_ONLY
        else:
            cut_long(frame, size, seen, at, length, piece)
        note_packet(record, piece, piece_bytes)
        if entry:
            count = segments_of(head, length)
            _weigh(piece, count, length + count * (headers - load64(seen + L3)))
            flags |= STAND_IN
        else:
            write_checksum(piece, piece_bytes, seen)
        send_packet(desk, record, piece, piece_bytes, flags, now_us)


@compiled
def launch_probe(
    desk: int, work: int, record: int, size: int, packets: int, ip_bytes: int, token: int, now_us: int
) -> None:
    """Send the headers at ``HEAD`` in place of packets that the kernel forwarded; ``PROBES`` gets the result."""
    discard_until(record, load64(record + LAST_ID))
    entry = room_for(record + PARKED, size)
    if entry:
        memcpy(entry + FRAME, work + HEAD, size)
        park(record + PARKED, entry, size, load64(record + NEXT_ID), 1, 0, token)
        store8(work + HEAD + 6, 1)  # a group address is not learned: the host may have moved since
        note_packet(record, work + HEAD, size)
        _weigh(work + HEAD, packets, ip_bytes)
        send_packet(desk, record, work + HEAD, size, STAND_IN | HEADER_ONLY, now_us)
        flush(desk)


@inlined
def _missing(entry: int) -> int:
    return load64(entry + LAST_PIECE) - load64(entry + FIRST_PIECE) + 1 - load64(entry + RETURNED)


@compiled
def discard_until(record: int, packet_id: int) -> None:
    """Count the frames as lost whose last stand-in has at most this id."""
    entry = oldest(record + PARKED)
    while entry and load64(entry + LAST_PIECE) <= packet_id:
        # Each missing stand-in was already counted as one packet.
        add64(record + LOST, max(0, load64(entry + SEGMENTS) - _missing(entry)))
        unpark(record + PARKED)
        entry = oldest(record + PARKED)


@inlined
def parked_for(record: int, packet_id: int) -> int:
    """Return the entry of the frame that a returning packet stands in for; 0 for an ordinary packet."""
    if not oldest(record + PARKED):
        return 0
    discard_until(record, packet_id - 1)
    entry = oldest(record + PARKED)
    return entry if entry and load64(entry + FIRST_PIECE) <= packet_id else 0


@compiled
def take_back(desk: int, work: int, record: int, entry: int, shim: int, shim_bytes: int) -> int:
    """Take a returning stand-in; return whether its long frame is to be sent now, as the desk's ``SEEN`` describes."""
    frame, size, packet_id = entry + FRAME, load64(entry + SIZE), id_of(shim)
    read_plain(frame, size, desk + SEEN)
    if load8(shim + FLAGS_AT) & NIL:
        store64(entry + DROPPER, load8(shim + HEADER_BYTES))
    elif shim_bytes - HEADER_BYTES < header_bytes(frame, desk + SEEN):
        return 0
    add64(entry + RETURNED, 1)
    if _missing(entry):
        discard_until(record, packet_id)
        return 0
    unpark(record + PARKED)
    goes_on = 0
    if load64(entry + DROPPER) == NOT_DROPPED:
        add64(record + CAME_OUT, load64(entry + SEGMENTS))
        copy_flow(frame, desk + SEEN, shim + HEADER_BYTES)
        goes_on = has_next_hop(record, packet_id, frame, size)
    else:
        count_dropped(record, load64(entry + DROPPER), load64(entry + SEGMENTS))
    if load64(entry + TOKEN):
        rules = load64(record + NEXT_RULES)
        if rules and (not read_plain(frame, size, desk + SEEN) or rule_value(0, rules, desk + SEEN)):
            goes_on = 0  # the kernel would apply only this path's result and skip the second path
        post(load64(work + PROBES), load64(entry + TOKEN), frame, size if goes_on else 0)
        return 0
    return goes_on
