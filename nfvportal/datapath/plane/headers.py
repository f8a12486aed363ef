"""Headers of plain packets, read and changed by compiled loops.

Plain is what nearly all packets are: up to two VLAN tags, IPv4 without options or IPv6 without extension headers, but
for one of authentication; not a fragment, no neighbour discovery or ICMPv6 error, a whole header of TCP, UDP or ICMP
(over IPv4 only requests and replies; their identifier stands for the client's port), no checksum of 0xFFFF. Tunnels
of IPsec and GRE are plain too, and have no ports. Whatever else comes is for Python, which must read and change plain
packets in the same way.

What was found lies in ``seen``: the flow's key, that of the other direction, then the numbers below.
"""

from typing import Final

from nfvportal.datapath.plane.flow_table import KEY_BYTES
from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.journal import note
from nfvportal.datapath.plane.memory import (
    load8,
    load16,
    load32,
    load64,
    net16,
    net32,
    store8,
    store64,
    store_net16,
    store_net32,
)

ICMP, TCP, UDP, GRE, ESP, AH, ICMPV6 = 1, 6, 17, 47, 50, 51, 58
# Types of ICMPv6 that are to IPv6 what ARP is to IPv4.
NEIGHBOUR_FIRST, NEIGHBOUR_LAST = 133, 137
_LAST_ERROR_6: Final = 4
# Types of ICMP over IPv4 with an identifier.
ECHO, ECHO_REPLY, TIMESTAMP, TIMESTAMP_REPLY = 8, 0, 13, 14
ECHO_6, ECHO_REPLY_6 = 128, 129
BACK: Final = KEY_BYTES
ASKED: Final = 2 * KEY_BYTES  # room for one more key
L3, VERSION, PROTO, L4, L4_SUM, IP_BYTES = range(3 * KEY_BYTES, 3 * KEY_BYTES + 48, 8)
SEEN_BYTES: Final = 3 * KEY_BYTES + 48
_ALL_ONES: Final = 0xFFFF
_LENGTH_AT: Final = 56  # of the key, in its last word
_KEY_4, _KEY_6 = 13, 37
_SWAPPED: Final = 0xFFFFFFFF


@inlined
def read_plain(frame: int, size: int, seen: int) -> int:
    """Find the parts of a frame; return whether it is plain, as 0 or 1."""
    if size < 34:
        return 0
    l3 = 14
    kind = net16(frame + 12)
    while (kind == 0x8100 or kind == 0x88A8) and l3 <= 18 and size >= l3 + 4:
        kind = net16(frame + l3 + 2)
        l3 += 4
    ip = frame + l3
    if kind == 0x0800 and size >= l3 + 20 and load8(ip) == 0x45:
        ip_bytes = net16(ip + 2)
        if ip_bytes < 20 or net16(ip + 6) & 0x3FFF or net16(ip + 10) == _ALL_ONES:
            return 0
        version, proto, l4 = 4, load8(ip + 9), l3 + 20
    elif kind == 0x86DD and size >= l3 + 40 and load8(ip) >> 4 == 6:
        ip_bytes = 40 + net16(ip + 4)
        version, proto, l4 = 6, load8(ip + 6), l3 + 40
    else:
        return 0
    end = min(size, l3 + ip_bytes)
    if proto == AH:
        if end < l4 + 8:
            return 0
        proto, l4 = load8(frame + l4), l4 + (load8(frame + l4 + 1) + 2) * 4
    l4_sum, ports = 0, 0
    if proto == TCP:
        if end < l4 + 20:
            return 0
        header = (load8(frame + l4 + 12) >> 4) * 4
        l4_sum = l4 + 16
        if header < 20 or end < l4 + header or net16(frame + l4_sum) == _ALL_ONES:
            return 0
        ports = load32(frame + l4)
    elif proto == UDP:
        if end < l4 + 8:
            return 0
        l4_sum = l4 + 6 if net16(frame + l4 + 6) else 0
        ports = load32(frame + l4)
    elif proto == (ICMP if version == 4 else ICMPV6):
        if end < l4 + 8 or net16(frame + l4 + 2) == _ALL_ONES:
            return 0
        kind = load8(frame + l4)
        if version == 6:
            if 1 <= kind <= _LAST_ERROR_6 or NEIGHBOUR_FIRST <= kind <= NEIGHBOUR_LAST:
                return 0
            l4_sum = l4 + 2  # IPv4's addresses are no part of it
            if kind in (ECHO_6, ECHO_REPLY_6):
                ports = load16(frame + l4 + 4) << 16 * (kind - ECHO_6)
        elif kind in (ECHO, TIMESTAMP):
            ports = load16(frame + l4 + 4)
        elif kind in (ECHO_REPLY, TIMESTAMP_REPLY):
            ports = load16(frame + l4 + 4) << 16
        else:
            return 0
    elif proto not in (GRE, ESP) or end < l4:
        return 0
    store64(seen + L3, l3)
    store64(seen + VERSION, version)
    store64(seen + PROTO, proto)
    store64(seen + L4, l4)
    store64(seen + L4_SUM, l4_sum)
    store64(seen + IP_BYTES, ip_bytes)
    _write_keys(ip, version, ports, proto, seen)
    return 1


@inlined
def header_bytes(frame: int, seen: int) -> int:
    """Return how long a plain packet is without payload."""
    l4, proto = load64(seen + L4), load64(seen + PROTO)
    if proto in (GRE, ESP):
        return l4
    return l4 + ((load8(frame + l4 + 12) >> 4) * 4 if proto == TCP else 8)


@inlined
def tcp_flags(frame: int, seen: int) -> int:
    """Return the TCP flags of a plain packet; 0 for other protocols."""
    return load8(frame + load64(seen + L4) + 13) if load64(seen + PROTO) == TCP else 0


@inlined
def is_syn(frame: int, seen: int) -> int:
    """Whether a plain packet is a TCP SYN or SYN-ACK."""
    return tcp_flags(frame, seen) & 2


@inlined
def tcp_option(frame: int, seen: int, kind: int) -> int:
    """Return the address of a plain packet's first TCP option of a kind; 0 if it has none."""
    at, end = frame + load64(seen + L4) + 20, frame + header_bytes(frame, seen)
    while at + 2 < end and load8(at):
        if load8(at) == kind:
            return at
        at += 1 if load8(at) == 1 else max(2, load8(at + 1))
    return 0


@inlined
def _write_keys(ip: int, version: int, ports: int, proto: int, seen: int) -> None:
    """Write the keys of both directions: addresses, ports, protocol, zeros, length."""
    back = seen + BACK
    ports_back = (ports >> 16) | ((ports & 0xFFFF) << 16)
    if version == 4:
        addresses = load64(ip + 12)
        store64(seen, addresses)
        store64(seen + 8, ports | proto << 32)
        store64(back, ((addresses >> 32) & _SWAPPED) | (addresses << 32))
        store64(back + 8, ports_back | proto << 32)
        for at in range(16, 32, 8):
            store64(seen + at, 0)
            store64(back + at, 0)
        store64(seen + 32, _KEY_4 << _LENGTH_AT)
        store64(back + 32, _KEY_4 << _LENGTH_AT)
    else:
        for at in range(0, 32, 8):
            word = load64(ip + 8 + at)
            store64(seen + at, word)
            store64(back + (at ^ 16), word)
        store64(seen + 32, ports | proto << 32 | _KEY_6 << _LENGTH_AT)
        store64(back + 32, ports_back | proto << 32 | _KEY_6 << _LENGTH_AT)


@inlined
def write_address(journal: int, frame: int, seen: int, is_destination: int, address: int) -> None:
    """Write source or destination of a plain packet, whose keys are then out of date, and mend the checksums.

    Args:
        address: where the new one lies, 4 or 16 bytes.
    """
    l3, version = load64(seen + L3), load64(seen + VERSION)
    size = 4 if version == 4 else 16
    place = frame + l3 + (12 if version == 4 else 8) + is_destination * size
    change = 0
    is_same = True
    for at in range(0, size, 4):
        old, new = net32(place + at), net32(address + at)
        is_same &= old == new
        change += old - new
        note(journal, place + at)
        store_net32(place + at, new)
    if is_same:
        return
    if version == 4:
        _mend(journal, frame + l3 + 10, change, 0)
    if load64(seen + L4_SUM):
        _mend(journal, frame + load64(seen + L4_SUM), change, load64(seen + PROTO) == UDP)


@inlined
def write_port(journal: int, frame: int, seen: int, is_destination: int, port: int) -> None:
    """Write a port of a plain packet, or the identifier of ICMP."""
    l4, l4_sum = load64(seen + L4), load64(seen + L4_SUM)
    place = frame + l4 + 2 * is_destination
    if load64(seen + PROTO) in (ICMP, ICMPV6):
        place, l4_sum = frame + l4 + 4, l4 + 2
    old = net16(place)
    note(journal, place)
    store_net16(place, port)
    if l4_sum:
        _mend(journal, frame + l4_sum, old - port, load64(seen + PROTO) == UDP)


@inlined
def write_dscp(journal: int, frame: int, seen: int, dscp: int) -> None:
    """Write the differentiated services code point of a plain packet."""
    ip = frame + load64(seen + L3)
    note(journal, ip)
    if load64(seen + VERSION) == 4:
        old = load8(ip + 1)
        new = dscp << 2 | (old & 3)
        store8(ip + 1, new)
        _mend(journal, ip + 10, old - new, 0)
    else:
        word = net16(ip)
        store_net16(ip, (word & 0xF03F) | dscp << 6)


@inlined
def _mend(journal: int, place: int, change: int, is_udp: int) -> None:
    """Account for changed words in a checksum: one's complement addition is addition modulo 0xFFFF."""
    value = (net16(place) + change) % _ALL_ONES
    note(journal, place)
    store_net16(place, _ALL_ONES if is_udp and not value else value)
