"""Frames that hosts and interfaces leave half done: long ones that stand for many packets, and missing checksums.

A host on the same machine (a container, a virtual machine) hands over up to 64 kB at once, since its interface promised
to cut them; interfaces join what comes in. The kernel tells beside each frame what is left to do (``virtio_net_hdr``).
"""

import socket
import struct
from typing import Final, NamedTuple

HEADER: Final = struct.Struct("=BBHHHH")
NEEDS_CHECKSUM: Final = 1
UDP_SUM_AT: Final = 6
# Kinds of long frames; the highest bit (TCP was told of congestion) says nothing about cutting.
TCP_4, TCP_6, _UDP = 1, 4, 5
KIND: Final = 0x7F
# Flags of TCP that only the last packet has, and only the first.
LAST_FLAGS, FIRST_FLAGS = 0x09, 0x80
_TAGS: Final = (b"\x81\x00", b"\x88\xa8")
_PPPOE, _IP_TYPES = b"\x88\x64", (b"\x08\x00", b"\x86\xdd")


class Offload(NamedTuple):
    """What is left to do with a frame.

    Args:
        flags, kind: whether a checksum is missing; how the frame is to be cut, 0 for not at all.
        header_bytes: a hint.
        payload_bytes: of each packet but the last.
        start, offset: where the range of the checksum begins, and where in it the checksum lies.
    """

    flags: int
    kind: int
    header_bytes: int
    payload_bytes: int
    start: int
    offset: int


def finish(frame: bytes, left: Offload) -> list[bytes]:
    """Return the packets that a frame stands for, complete; none where nobody knows how to cut it.

    Complexity: linear, some microseconds a packet.
    """
    if left.kind:
        return _cut(frame, left)
    if not left.flags & NEEDS_CHECKSUM:
        return [frame]
    done, place = bytearray(frame), left.start + left.offset
    # What lies there is the sum of addresses, protocol and length.
    struct.pack_into("!H", done, place, _checksum(frame[left.start :], is_udp=left.offset == UDP_SUM_AT))
    return [bytes(done)]


def _cut(frame: bytes, left: Offload) -> list[bytes]:
    kind, l3, l4 = left.kind & KIND, 14, left.start
    while frame[l3 - 2 : l3] in _TAGS:
        l3 += 4
    if kind not in (TCP_4, TCP_6, _UDP) or not left.payload_bytes or not l3 + 20 <= l4 <= len(frame) - 14:
        return []
    outer, l3 = l3, _innermost_ip(frame, l3, l4)
    begin = l4 + (8 if kind == _UDP else (frame[l4 + 12] >> 4) * 4)
    cuts = range(begin, len(frame), left.payload_bytes)
    packets = []
    for number, at in enumerate(cuts):
        payload, network = frame[at : at + left.payload_bytes], bytearray(frame[l3:l4])
        transport = bytearray(frame[l4:begin])
        if kind == _UDP:
            struct.pack_into("!HH", transport, 4, 8 + len(payload), 0)
        else:
            sequence = int.from_bytes(transport[4:8]) + at - begin
            struct.pack_into("!I", transport, 4, sequence & 0xFFFFFFFF)
            transport[13] &= ~((0 if at == cuts[-1] else LAST_FLAGS) | (FIRST_FLAGS if number else 0))
        ends = _lengthen(network, len(transport) + len(payload), number)
        protocol = struct.pack("!HH", 17 if kind == _UDP else 6, len(transport) + len(payload))
        transport[left.offset : left.offset + 2] = bytes(2)
        checksum = _checksum(ends + protocol + transport + payload, is_udp=kind == _UDP)
        struct.pack_into("!H", transport, left.offset, checksum)
        packet = frame[:l3] + network + transport + payload
        packets.append(packet if outer == l3 else _wrapped(bytearray(packet), outer, number))
    return packets


def _innermost_ip(frame: bytes, outer: int, l4: int) -> int:
    """Return where the IP header before ``l4`` begins. NICs also join packets inside GRE, IP-in-IP and others."""
    if frame[outer - 2 : outer] != _PPPOE and _payload_of(frame, outer)[0] == l4:
        return outer
    for at in range(l4 - 20, outer, -4):
        if frame[at] == 0x40 + (l4 - at) // 4 and int.from_bytes(frame[at + 2 : at + 4]) == len(frame) - at:
            return at
        if frame[at] >> 4 == 6 and int.from_bytes(frame[at + 4 : at + 6]) == len(frame) - at - 40:
            return at
    return outer


def _payload_of(frame: bytes | bytearray, l3: int) -> tuple[int, int]:
    """Return where an IP header's payload begins, and its protocol."""
    if frame[l3] >> 4 == 6:
        return l3 + 40, frame[l3 + 6]
    return l3 + (frame[l3] & 15) * 4, frame[l3 + 9]


def _wrapped(packet: bytearray, outer: int, number: int) -> bytes:
    """Return a segment with the right lengths and checksums in the headers of its tunnel."""
    if packet[outer - 2 : outer] == _PPPOE:
        struct.pack_into("!H", packet, outer + 4, len(packet) - outer - 6)
    elif packet[outer - 2 : outer] in _IP_TYPES:
        at, protocol = _payload_of(packet, outer)
        network, size = packet[outer:at], len(packet) - at
        pseudo_header = _lengthen(network, size, number) + struct.pack("!HH", protocol, size)
        packet[outer:at] = network
        if protocol == socket.IPPROTO_UDP:
            has_checksum = any(packet[at + 6 : at + 8])
            struct.pack_into("!HH", packet, at + 4, size, 0)
            if has_checksum:
                struct.pack_into("!H", packet, at + 6, _checksum(pseudo_header + packet[at:], is_udp=True))
        elif protocol == socket.IPPROTO_GRE and packet[at] & 0x80:
            packet[at + 4 : at + 6] = bytes(2)
            struct.pack_into("!H", packet, at + 4, _checksum(packet[at:]))
    return bytes(packet)


def _lengthen(network: bytearray, size: int, number: int) -> bytes:
    """Write what a packet's IP header must say of its length and place; return the addresses."""
    if network[0] >> 4 == 6:
        struct.pack_into("!H", network, 4, len(network) - 40 + size)
        return bytes(network[8:40])
    identity = int.from_bytes(network[4:6]) + number & 0xFFFF
    struct.pack_into("!HH", network, 2, len(network) + size, identity)
    network[10:12] = bytes(2)
    struct.pack_into("!H", network, 10, _checksum(network))
    return bytes(network[12:20])


def _checksum(data: bytes | bytearray, *, is_udp: bool = False) -> int:
    """Return the Internet checksum (RFC 1071); UDP's is never 0, which says that there is none."""
    rest = (int.from_bytes(data) << (8 if len(data) % 2 else 0)) % 0xFFFF
    return 0xFFFF - rest if rest or is_udp else 0
