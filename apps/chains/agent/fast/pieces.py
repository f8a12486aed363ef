"""Pieces: up to eight segments of a long TCP frame that pass the NFs as one packet; see ``engine/plane/shim``.

An NF that must see single segments has its process cut the piece. Those that it drops stay in the piece, and are
marked: later NFs skip them, and the classifier leaves them out. So each NF sees the same packets as on a wire.

Inside a device the trailer is not part of the frame, but the bits of its *flags* from 16 on.
"""

from typing import Final

from apps.chains.engine.plane.shim import FLAGS_AT, PIECE_SEGMENTS_MAX, TRAILER_BYTES, ShimFlag
from nfvportal.datapath.plane.headers import IP_BYTES, L3, header_bytes
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import cut_long, write_checksum
from nfvportal.datapath.plane.memory import load8, load64, net32

PIECE: Final = int(ShimFlag.PIECE)
MSS_SHIFT, DROPPED_SHIFT, DROPPER_SHIFT = 16, 32, 40


@inlined
def flags_of(shim: int, size: int) -> int:
    """Return the flags of a frame from the fabric, with its trailer."""
    flags = load8(shim + FLAGS_AT)
    return flags | net32(shim + size - TRAILER_BYTES) << MSS_SHIFT if flags & PIECE else flags


@inlined
def trailer_bytes(flags: int) -> int:
    """Return the length of the trailer that a frame with these flags has on the fabric."""
    return TRAILER_BYTES if flags & PIECE else 0


@inlined
def dropped_of(flags: int) -> int:
    """Return a bit for each segment that is dropped."""
    return flags >> DROPPED_SHIFT & 0xFF


@inlined
def _mss(flags: int) -> int:
    return max(1, flags >> MSS_SHIFT & 0xFFFF)


@inlined
def segment_bytes(frame: int, seen: int, flags: int, number: int) -> int:
    """Return the length of a segment's frame; 0 if it is dropped, or the piece has fewer segments."""
    headers = header_bytes(frame, seen)
    left = load64(seen + L3) + load64(seen + IP_BYTES) - headers - number * _mss(flags)
    return headers + min(left, _mss(flags)) if left > 0 and not dropped_of(flags) >> number & 1 else 0


@inlined
def weight_of(frame: int, seen: int, flags: int) -> tuple[int, int]:
    """Return the packets and IP bytes of the segments that are not dropped."""
    packets = ip_bytes = 0
    for number in range(PIECE_SEGMENTS_MAX):
        size = segment_bytes(frame, seen, flags, number)
        if size:
            packets, ip_bytes = packets + 1, ip_bytes + size - load64(seen + L3)
    return packets, ip_bytes


@compiled
def cut_segment(frame: int, size: int, seen: int, flags: int, number: int, to: int) -> int:
    """Write a segment as it would be on a wire; return its length as ``segment_bytes`` does."""
    length, headers, mss = segment_bytes(frame, seen, flags, number), header_bytes(frame, seen), _mss(flags)
    if not length or number * mss + length > size:
        return 0
    cut_long(frame, size, seen, mss, number * mss, length - headers, to)
    write_checksum(to, length, seen)
    return length
