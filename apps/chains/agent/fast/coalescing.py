"""Joins consecutive pieces of a TCP flow into one long frame again, as GRO does.

Segmenting that frame gives exactly the packets that the pieces stand for. It crosses the kernel once, and its receiver
sends one ACK.
"""

from typing import Final

from nfvportal.datapath.plane.frame_ring import sum_of
from nfvportal.datapath.plane.headers import (
    IP_BYTES,
    L3,
    L4,
    PROTO,
    SEEN_BYTES,
    TCP,
    VERSION,
    header_bytes,
    read_plain,
)
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.long_frames import (
    HEADERS_MAX,
    LONG_MAX,
    OFFLOAD_BYTES,
    has_bare_ip,
    mss_of,
    write_checksum,
)
from nfvportal.datapath.plane.memory import load8, load64, net16, net32, store8, store16, store64, store_net16
from nfvportal.datapath.plane.offloads import FIRST_FLAGS, LAST_FLAGS, TCP_4, TCP_6
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word
from nfvportal.datapath.plane.system_calls import memcmp, memcpy

_FRAME_MAX: Final = 65_535
_SEQUENCE_AT, _FLAGS_AT, _CHECKSUM_AT = 4, 13, 16


class Joined(Record):
    """The pieces so far."""

    size = word()  # 0 while there are none
    owner = word()  # the caller's; only pieces of the same one are joined
    seen = room(SEEN_BYTES)
    next_seen = room(SEEN_BYTES)
    headers = room(HEADERS_MAX)
    headroom = room(LINE_BYTES)
    frame = room(LONG_MAX)


@compiled
def join_piece(joined: int, owner: int, piece: int, size: int, mss: int) -> int:
    """Add a piece; return 0 if it is malformed, or does not continue those before it."""
    frame, held, seen = joined + Joined.frame, load64(joined + Joined.size), joined + Joined.next_seen
    if not mss or not read_plain(piece, size, seen) or load64(seen + PROTO) != TCP or not has_bare_ip(seen):
        return 0
    headers = header_bytes(piece, seen)
    if load64(seen + L3) + load64(seen + IP_BYTES) != size or headers >= min(size, HEADERS_MAX):
        return 0
    if not held:
        memcpy(frame, piece, size)
        memcpy(joined + Joined.seen, seen, SEEN_BYTES)
        store64(frame - OFFLOAD_BYTES, (TCP_4 if load64(seen + VERSION) == 4 else TCP_6) << 8 | mss << 32)
        store64(joined + Joined.size, size)
        store64(joined + Joined.owner, owner)
        return 1
    is_same = owner == load64(joined + Joined.owner) and mss == mss_of(frame)
    if not is_same or held + size - headers > _FRAME_MAX or not _continues(joined, piece, headers):
        return 0
    memcpy(frame + held, piece + headers, size - headers)
    flags = frame + load64(seen + L4) + _FLAGS_AT
    store8(flags, load8(flags) | load8(piece + load64(seen + L4) + _FLAGS_AT))
    store64(joined + Joined.size, held + size - headers)
    return 1


@inlined
def _continues(joined: int, piece: int, headers: int) -> bool:
    """Whether a piece has the headers that the next segment of the long frame would have."""
    frame, seen, copy = joined + Joined.frame, joined + Joined.next_seen, joined + Joined.headers
    l3, l4, payload = load64(seen + L3), load64(seen + L4), load64(joined + Joined.size) - headers
    if (
        payload % mss_of(frame)
        or (net32(piece + l4 + _SEQUENCE_AT) - net32(frame + l4 + _SEQUENCE_AT) - payload) & 0xFFFFFFFF
    ):
        return False
    if load8(frame + l4 + _FLAGS_AT) & ~FIRST_FLAGS != load8(piece + l4 + _FLAGS_AT) & ~LAST_FLAGS:
        return False
    memcpy(copy, piece, headers)
    if load64(seen + VERSION) == 4:
        if (net16(piece + l3 + 4) - net16(frame + l3 + 4) - payload // mss_of(frame)) & 0xFFFF:
            return False
        memcpy(copy + l3 + 2, frame + l3 + 2, 4)  # length and identification
        memcpy(copy + l3 + 10, frame + l3 + 10, 2)
    else:
        memcpy(copy + l3 + 4, frame + l3 + 4, 2)
    memcpy(copy + l4 + _SEQUENCE_AT, frame + l4 + _SEQUENCE_AT, 4)
    memcpy(copy + l4 + _FLAGS_AT, frame + l4 + _FLAGS_AT, 1)
    memcpy(copy + l4 + _CHECKSUM_AT, frame + l4 + _CHECKSUM_AT, 2)
    return not memcmp(copy, frame, headers)


@compiled
def finish_joined(joined: int) -> int:
    """Complete the frame, and empty the record; return its length, negated if it is a single packet."""
    frame, size, seen = joined + Joined.frame, load64(joined + Joined.size), joined + Joined.seen
    ip, tcp = frame + load64(seen + L3), frame + load64(seen + L4)
    store64(joined + Joined.size, 0)
    store64(seen + IP_BYTES, frame + size - ip)
    if load64(seen + VERSION) == 4:
        store_net16(ip + 2, frame + size - ip)
        store16(ip + 10, 0)
        store16(ip + 10, -sum_of(ip, tcp) % 0xFFFF)
    else:
        store_net16(ip + 4, frame + size - tcp)
    if size - header_bytes(frame, seen) > mss_of(frame):
        return size
    write_checksum(frame, size, seen)  # the kernel drops an offloaded frame of one segment
    return -size
