"""Hands a packet that came out of a first-layer path to the second layer; see ``matching.layers_of``.

What the fast path cannot hand on is *punted*: copied to the workspace's ``LONG``, for Python. There is room for one
frame, so the caller returns to Python at once, which also keeps the packets in order. So is a long frame of which NFs
dropped some segments.
"""

import struct

from apps.chains.agent.classifier.fast.parking import DROPPERS, FRAME, NOT_DROPPED, SEGMENTS_MAX, SIZE
from apps.chains.agent.classifier.fast.routes import (
    FOR_PYTHON,
    IN,
    IS_OPEN,
    IS_RETURN,
    NEXT_RULES,
    note_packet,
    route_of,
    send_packet,
)
from apps.chains.agent.classifier.fast.stand_ins import (
    HEAD,
    LONG,
    LONG_SEEN,
    PIECES,
    PUNTED_BYTES,
    PUNTED_DROPPERS,
    PUNTED_FLAGS,
    launch_long,
    piece_for,
)
from apps.chains.agent.fast.exits import SEEN
from nfvportal.plane.headers import SEEN_BYTES, header_bytes, read_plain
from nfvportal.plane.jit.kernels import compiled
from nfvportal.plane.long_frames import HEADERS_MAX, OFFLOAD_BYTES, cut_long, mss_of, write_checksum
from nfvportal.plane.memory import add64, load64, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcpy

_IS_RETURN, _IS_LONG, _HAS_DROPS, _IS_LEAVING = 1, 2, 8, 16


@compiled
def hand_on(desk: int, work: int, record: int, frame: int, size: int, is_long: int, now_us: int) -> int:
    """Send a frame that left ``record`` onto its second path, or punt it; return 0 if it has no second path.

    The desk's ``SEEN`` has the layout of a long frame, and still has it if the result is 0.
    """
    seen, second = work + LONG_SEEN, FOR_PYTHON
    if is_long:
        memcpy(seen, desk + SEEN, SEEN_BYTES)
    if read_plain(frame, size, seen):
        second = route_of(load64(record + NEXT_RULES), frame, seen)
    if not second:
        return 0
    if second == FOR_PYTHON or not load64(second + IS_OPEN):
        memcpy(work + LONG - OFFLOAD_BYTES, frame - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
        store64(work + PUNTED_BYTES, size)
        store64(work + PUNTED_FLAGS, load64(record + IS_RETURN) * _IS_RETURN + is_long * _IS_LONG)
    elif is_long:
        memcpy(work + HEAD - OFFLOAD_BYTES, frame - OFFLOAD_BYTES, OFFLOAD_BYTES + min(size, HEADERS_MAX))
        launch_long(desk, work, second, 0, frame, size, now_us)
    else:
        # Not in place: sending writes before the frame, where the previous frame of its bundle ends.
        piece = piece_for(desk, work, size)
        memcpy(piece, frame, size)
        add64(second + IN, 1)
        note_packet(second, piece, size)
        send_packet(desk, second, piece, size, 0, now_us)
    return 1


@compiled
def punt_partly(desk: int, work: int, record: int, entry: int) -> None:
    """Punt a parked frame of which some segments were dropped. The desk's ``SEEN`` has its layout."""
    size = load64(entry + SIZE)
    memcpy(work + LONG_SEEN, desk + SEEN, SEEN_BYTES)
    memcpy(work + LONG - OFFLOAD_BYTES, entry + FRAME - OFFLOAD_BYTES, OFFLOAD_BYTES + size)
    memcpy(work + PUNTED_DROPPERS, entry + DROPPERS, SEGMENTS_MAX)
    flags = load64(record + IS_RETURN) * _IS_RETURN | _IS_LONG | _HAS_DROPS
    store64(work + PUNTED_BYTES, size)
    store64(work + PUNTED_FLAGS, flags if load64(record + NEXT_RULES) else flags | _IS_LEAVING)


@compiled
def cut_punted(work: int, size: int, number: int) -> int:
    """Write one segment of the punted long frame to ``PIECES``; return its length, or 0 after the last."""
    frame, seen = work + LONG, work + LONG_SEEN
    headers, at = header_bytes(frame, seen), number * mss_of(frame)
    length = min(mss_of(frame), size - headers - at)
    if length <= 0:
        return 0
    cut_long(frame, size, seen, mss_of(frame), at, length, work + PIECES)
    write_checksum(work + PIECES, headers + length, seen)
    return headers + length


def take_punted(work: SharedMemory) -> tuple[int, bool, list[bytes]]:
    """Remove the punted frame; return the side that it came in at, whether it has passed all layers, and its packets.

    The desk must be flushed.
    """
    size, flags = struct.unpack("=2q", work.read(PUNTED_BYTES, 16))
    if not size:
        return 0, False, []
    work.write(PUNTED_BYTES, bytes(16))
    side = flags & _IS_RETURN
    if not flags & _IS_LONG:
        return side, False, [work.read(LONG, size)]
    packets: list[bytes] = []
    while length := cut_punted(work.address, size, len(packets)):
        packets.append(work.read(PIECES, length))
    if flags & _HAS_DROPS:
        droppers = work.read(PUNTED_DROPPERS, len(packets))
        packets = [
            packet for packet, dropper in zip(packets, droppers, strict=True) if dropper == NOT_DROPPED
        ]
    return side, bool(flags & _IS_LEAVING), packets
