"""Offloaded TCP frames of up to 64 kB in the fast path: read them, cut them, or send them whole.

A *long frame* lies behind its ``virtio_net_hdr``, and has its VLAN tag inline. ``seen`` is what ``headers.read_plain``
found in it. Other offloaded frames, such as UDP and tunnels, are left to the reference implementation, ``offloads.py``.
"""

from typing import Final

from nfvportal.datapath.plane.frame_ring import (
    DESCRIPTOR,
    IS_COPIED,
    LENGTH_AT,
    WHOLE_AT,
    frame_at,
    put_tag,
    slot_of,
    sum_of,
)
from nfvportal.datapath.plane.headers import IP_BYTES, L3, L4, PROTO, TCP, VERSION, header_bytes, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import (
    load8,
    load16,
    load32,
    load64,
    net16,
    net32,
    store8,
    store16,
    store_net16,
    store_net32,
)
from nfvportal.datapath.plane.offloads import (
    FIRST_FLAGS,
    HEADER,
    KIND,
    LAST_FLAGS,
    NEEDS_CHECKSUM,
    TCP_4,
    TCP_6,
)
from nfvportal.datapath.plane.packet_socket import TAG_VALID
from nfvportal.datapath.plane.system_calls import memcpy, recv, send

# Ethernet with two tags, IPv6, and TCP with options.
HEADERS_MAX: Final = 128
LONG_MAX: Final = 65_536 + 64
OFFLOAD_BYTES: Final = HEADER.size
_FLAGS, _KIND, _HEADERS, _MSS, _SUM_START, _SUM_AT = (at - OFFLOAD_BYTES for at in (0, 1, 2, 4, 6, 8))
_TCP_SUM_AT: Final = 16
_DONT_WAIT: Final = 0x40


@compiled
def peek_long(ring: int, number: int, head: int, seen: int) -> int:
    """Copy the headers of a ring's frame to ``head``; return the frame's length, or 0 if it is no long TCP frame."""
    slot, frame = slot_of(ring, number), frame_at(ring, number)
    status, kept, size = load32(slot), load32(slot + LENGTH_AT), load32(slot + WHOLE_AT)
    is_tcp = load8(frame + _KIND) & KIND in (TCP_4, TCP_6)
    if not is_tcp or not mss_of(frame) or (kept < size and not status & IS_COPIED):
        return 0
    tag = 4 if status & TAG_VALID else 0
    kept, size = min(kept + tag, HEADERS_MAX), size + tag
    memcpy(head - OFFLOAD_BYTES, frame - OFFLOAD_BYTES, OFFLOAD_BYTES)
    memcpy(head + tag, frame, kept - tag)
    if tag:
        put_tag(head, slot)
    if not read_plain(head, kept, seen) or load64(seen + PROTO) != TCP or not has_bare_ip(seen):
        return 0
    is_whole = load64(seen + L3) + load64(seen + IP_BYTES) == size
    return size if is_whole and size > header_bytes(head, seen) else 0


@compiled
def read_long(ring: int, number: int, head: int, size: int, to: int) -> int:
    """Copy the frame that ``peek_long`` accepted; return whether that worked. Call it once per frame, in order."""
    slot = slot_of(ring, number)
    whole = load32(slot + WHOLE_AT)
    untagged = to + size - whole
    if load32(slot) & IS_COPIED:
        descriptor, wanted = load64(ring + DESCRIPTOR), whole + OFFLOAD_BYTES
        found = recv(descriptor, untagged - OFFLOAD_BYTES, wanted, _DONT_WAIT)
        if found < 0:  # the socket first reports that its interface was down
            found = recv(descriptor, untagged - OFFLOAD_BYTES, wanted, _DONT_WAIT)
        if found != wanted:
            return 0
    else:
        memcpy(untagged, frame_at(ring, number), whole)
    memcpy(to - OFFLOAD_BYTES, head - OFFLOAD_BYTES, OFFLOAD_BYTES + min(size, HEADERS_MAX))
    return 1


@inlined
def has_bare_ip(seen: int) -> bool:
    """Whether the transport header directly follows the fixed IP header."""
    return load64(seen + L4) - load64(seen + L3) == (20 if load64(seen + VERSION) == 4 else 40)


@inlined
def mss_of(frame: int) -> int:
    """Return the payload length of each segment of a long frame but the last."""
    return load16(frame + _MSS)


@compiled
def cut_long(frame: int, size: int, seen: int, mss: int, at: int, length: int, to: int) -> None:
    """Write the packet that has ``length`` bytes of the payload from ``at`` on, without a TCP checksum."""
    headers, ip, tcp = header_bytes(frame, seen), to + load64(seen + L3), to + load64(seen + L4)
    memcpy(to, frame, headers)
    memcpy(to + headers, frame + headers + at, length)
    end = to + headers + length
    if load64(seen + VERSION) == 4:
        store_net16(ip + 2, end - ip)
        store_net16(ip + 4, net16(ip + 4) + at // mss)
        store16(ip + 10, 0)
        store16(ip + 10, -sum_of(ip, tcp) % 0xFFFF)
    else:
        store_net16(ip + 4, end - tcp)
    store_net32(tcp + 4, net32(tcp + 4) + at)
    cleared = FIRST_FLAGS if at else 0
    if headers + at + length < size:
        cleared |= LAST_FLAGS
    store8(tcp + 13, load8(tcp + 13) & ~cleared)
    store16(tcp + _TCP_SUM_AT, 0)


@inlined
def _begin_checksum(frame: int, size: int, seen: int) -> int:
    """Write the sum of the pseudo-header into TCP's checksum field; return the address of the TCP header."""
    tcp = frame + load64(seen + L4)
    total = TCP + frame + size - tcp
    for at in range(tcp - (8 if load64(seen + VERSION) == 4 else 32), tcp, 4):
        total += net32(at)
    store_net16(tcp + _TCP_SUM_AT, total % 0xFFFF)
    return tcp


@compiled
def write_checksum(frame: int, size: int, seen: int) -> None:
    """Complete a packet that ``cut_long`` wrote."""
    tcp = _begin_checksum(frame, size, seen)
    store16(tcp + _TCP_SUM_AT, -sum_of(tcp, frame + size) % 0xFFFF)


@inlined
def copy_flow(frame: int, seen: int, source: int) -> None:
    """Give a frame the traffic class, addresses and ports of one with the same layout. TCP's checksum goes stale."""
    l3, l4 = load64(seen + L3), load64(seen + L4)
    addresses = 8 if load64(seen + VERSION) == 4 else 32
    store16(frame + l3, load16(source + l3))
    memcpy(frame + l4 - addresses, source + l4 - addresses, addresses + 4)
    if addresses == 8:
        store16(frame + l3 + 10, 0)
        store16(frame + l3 + 10, -sum_of(frame + l3, frame + l4) % 0xFFFF)


@compiled
def send_long(descriptor: int, frame: int, size: int, seen: int) -> int:
    """Send a long frame on a ring's own socket; return whether the interface took it."""
    _begin_checksum(frame, size, seen)
    store8(frame + _FLAGS, NEEDS_CHECKSUM)
    store16(frame + _HEADERS, header_bytes(frame, seen))
    store16(frame + _SUM_START, load64(seen + L4))
    store16(frame + _SUM_AT, _TCP_SUM_AT)
    return 1 if send(descriptor, frame - OFFLOAD_BYTES, size + OFFLOAD_BYTES, _DONT_WAIT) > 0 else 0
