"""Hands a packet that came out of a route to its path's next segment, or to the next layer that takes it.

What the fast path cannot hand on is *punted*: copied to ``Workspace.long``, for Python. There is room for one
frame, so the caller returns to Python at once, which also keeps the packets in order. So is a long frame of which NFs
dropped some segments.
"""

from apps.chains.agent.classifier.fast.parking import NOT_DROPPED, SEGMENTS_MAX, Parked
from apps.chains.agent.classifier.fast.routes import (
    FOR_PYTHON,
    RouteRecord,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.classifier.fast.stand_ins import Workspace, launch_long, piece_for, segments_of
from apps.chains.agent.classifier.fast.tracking import note_request
from apps.chains.agent.fast.exits import Out
from nfvportal.datapath.plane.headers import BACK, SEEN_BYTES, header_bytes, read_plain, tcp_flags
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import HEADERS_MAX, OFFLOAD_BYTES, cut_long, mss_of, write_checksum
from nfvportal.datapath.plane.memory import add64, load64, store64
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy

_IS_LONG, _HAS_DROPS = 2, 8


@inlined
def _next_record(work: int, record: int, frame: int, size: int) -> int:
    """Return the record that takes a frame behind another; 0 for none, or ``FOR_PYTHON``."""
    seen, layer = work + Workspace.long_seen, load64(record + RouteRecord.next_layer)
    tracker, path = load64(work + Workspace.tracker), load64(record + RouteRecord.tracked_path)
    if (path or layer) and not read_plain(frame, size, seen):
        return FOR_PYTHON
    if path:
        key = seen + load64(record + RouteRecord.is_return) * BACK
        note_request(tracker, key, tcp_flags(frame, seen), path)
    if not layer:  # a segment is always open: an epoch must be able to empty
        return load64(record + RouteRecord.next_segment)
    second = route_of(tracker, layer, frame, seen)
    return FOR_PYTHON if second > 0 and not load64(second + RouteRecord.is_open) else second


@compiled
def hand_on(outbox: int, work: int, record: int, frame: int, size: int, is_long: int, now_us: int) -> int:
    """Send a frame that left ``record`` onto its next segment or next path, or punt it; else return its side.

    The outbox's ``seen`` has the layout of a long frame, and still has it if the result is a side.
    """
    second = _next_record(work, record, frame, size)
    while second > 0 and load64(second + RouteRecord.is_direct):
        packets = segments_of(frame, size - header_bytes(frame, outbox + Out.seen)) if is_long else 1
        add64(second + RouteRecord.entered, packets)
        add64(second + RouteRecord.came_out, packets)
        record, second = second, _next_record(work, second, frame, size)
    if not second:
        return load64(record + RouteRecord.side)
    if is_long:
        memcpy(work + Workspace.long_seen, outbox + Out.seen, SEEN_BYTES)
    if second == FOR_PYTHON:
        memcpy(work + Workspace.long - OFFLOAD_BYTES, frame - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
        store64(work + Workspace.punted_bytes, size)
        store64(work + Workspace.punted_record, record)
        store64(work + Workspace.punted_flags, is_long * _IS_LONG)
    elif is_long:
        memcpy(
            work + Workspace.head - OFFLOAD_BYTES,
            frame - OFFLOAD_BYTES,
            OFFLOAD_BYTES + min(size, HEADERS_MAX),
        )
        launch_long(outbox, work, second, 0, frame, size, now_us)
    else:
        # Not in place: sending writes before the frame, where the previous frame of its bundle ends.
        piece = piece_for(outbox, work, size)
        memcpy(piece, frame, size)
        add64(second + RouteRecord.entered, 1)
        note_packet(second, piece, size)
        send_packet(outbox, second, piece, size, 0, now_us)
    return 0


@compiled
def punt_partly(outbox: int, work: int, record: int, entry: int) -> None:
    """Punt a parked frame of which some segments were dropped. The outbox's ``seen`` has its layout."""
    size = load64(entry + Parked.size)
    memcpy(work + Workspace.long_seen, outbox + Out.seen, SEEN_BYTES)
    memcpy(work + Workspace.long - OFFLOAD_BYTES, entry + Parked.frame - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
    memcpy(work + Workspace.punted_droppers, entry + Parked.droppers, SEGMENTS_MAX)
    store64(work + Workspace.punted_bytes, size)
    store64(work + Workspace.punted_record, record)
    store64(work + Workspace.punted_flags, _IS_LONG | _HAS_DROPS)


@compiled
def cut_punted(work: int, size: int, number: int) -> int:
    """Write one segment of the punted long frame to ``Workspace.pieces``; return its length, or 0 after the last."""
    frame, seen = work + Workspace.long, work + Workspace.long_seen
    headers, at = header_bytes(frame, seen), number * mss_of(frame)
    length = min(mss_of(frame), size - headers - at)
    if length <= 0:
        return 0
    cut_long(frame, size, seen, mss_of(frame), at, length, work + Workspace.pieces)
    write_checksum(work + Workspace.pieces, headers + length, seen)
    return headers + length


def take_punted(work: SharedMemory) -> tuple[int, list[bytes]]:
    """Remove the punted frame; return the record that it came out of, and its packets.

    The outbox must be flushed.
    """
    size, flags = work.take(Workspace.punted_bytes), work.take(Workspace.punted_flags)
    if not size:
        return 0, []
    record = work.get(Workspace.punted_record)
    if not flags & _IS_LONG:
        return record, [work.read(Workspace.long, size)]
    packets: list[bytes] = []
    while length := cut_punted(work.address, size, len(packets)):
        packets.append(work.read(Workspace.pieces, length))
    if flags & _HAS_DROPS:
        droppers = work.read(Workspace.punted_droppers, len(packets))
        packets = [
            packet for packet, dropper in zip(packets, droppers, strict=True) if dropper == NOT_DROPPED
        ]
    return record, packets
