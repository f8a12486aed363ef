"""Replies of network functions, and the frames that the classifier builds from them.

An NF replies by dropping a packet and attaching a ``Reply`` to the nil. The classifier addresses it from the headers
that the packet entered the chain with. So no NF has to undo a translation, and the frame does not depend on the plan.

Source: RFC 9293, 3.10.7.1 (resets); RFC 1812, 4.3.2.7 and RFC 4443, 2.4 (packets that get no ICMP error).
"""

import struct
from dataclasses import replace
from ipaddress import ip_address
from typing import Final, NamedTuple

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import ANSWERS, ICMP, ICMPV6, QUESTIONS, TCP, UDP

# How much of each frame the classifier keeps.
ORIGINAL_BYTES: Final = 240
_FIN, _SYN, _RST, _ACK = 0x01, 0x02, 0x04, 0x10
_DONT_FRAGMENT: Final = 0x4000
_ICMPV6_FIRST_INFORMATIONAL: Final = 128
# By IP version: protocol, then type and code of "communication administratively prohibited".
_PROHIBITED: Final = {4: (ICMP, (3, 13)), 6: (ICMPV6, (1, 1))}
# Likewise, of "fragmentation needed" (RFC 1191) and "packet too big" (RFC 8201).
_TOO_BIG: Final = {4: (ICMP, (3, 4)), 6: (ICMPV6, (2, 0))}


class Reply(NamedTuple):
    """The payload of a UDP datagram to the sender; ``None`` for a TCP reset or an ICMP error."""

    payload: bytes | None


REJECTION: Final = Reply(None)


def reply_frame(original: bytes, reply: Reply) -> bytes | None:
    """Return the frame that replies to ``original``, which may be truncated; ``None`` if it must get no reply."""
    packet = parse(original[:ORIGINAL_BYTES])
    if not _may_get_reply(packet):
        return None
    data, parts = bytes(packet.data), _addressed_back(packet)
    if reply.payload is not None:
        if packet.proto != UDP:
            return None
        dst_port, src_port = struct.unpack_from("!HH", data, packet.l4)
        parts = replace(parts, payload=reply.payload, src_port=src_port, dst_port=dst_port)
    elif packet.proto == TCP:
        parts = _reset(packet, parts)
    else:
        proto, icmp = _PROHIBITED[packet.ip_version]
        parts = replace(parts, proto=proto, icmp=icmp, payload=data[packet.l3 : packet.end])
    return _on_link_of(packet, parts)


def too_big_frame(original: bytes, frame_max: int) -> bytes | None:
    """Return the ICMP error that asks a sender for frames of ``frame_max`` bytes; ``None`` if it must get none."""
    packet = parse(original[:ORIGINAL_BYTES])
    if not _may_get_reply(packet):
        return None
    proto, icmp = _TOO_BIG[packet.ip_version]
    quote = bytes(packet.data[packet.l3 : packet.end])
    mtu = frame_max - packet.l3
    return _on_link_of(
        packet, replace(_addressed_back(packet), proto=proto, icmp=icmp, seq=mtu, payload=quote)
    )


def _addressed_back(packet: Packet) -> FrameParts:
    addresses = packet.addresses()
    half = len(addresses) // 2
    return FrameParts(addresses[half:], addresses[:half], packet.proto, b"", fragment=_DONT_FRAGMENT)


def _on_link_of(packet: Packet, parts: FrameParts) -> bytes:
    """The link header keeps the VLAN tags."""
    data = bytes(packet.data)
    return data[6:12] + data[:6] + data[12 : packet.l3] + build_frame(parts)[14:]


def _may_get_reply(packet: Packet) -> bool:
    data = packet.data
    if not packet.ip_version or packet.is_broken or packet.is_later_fragment or (data[0] | data[6]) & 1:
        return False
    addresses = packet.addresses()
    half = len(addresses) // 2
    if not (_is_host(addresses[:half]) and _is_host(addresses[half:])):
        return False
    if packet.proto == TCP:
        return not data[packet.l4 + 13] & _RST
    if (packet.ip_version, packet.proto) == (4, ICMP):
        return data[packet.l4] in QUESTIONS | ANSWERS
    if (packet.ip_version, packet.proto) == (6, ICMPV6):
        return data[packet.l4] >= _ICMPV6_FIRST_INFORMATIONAL and not packet.is_for_neighbours
    return True


def _is_host(packed: bytes) -> bool:
    """Whether an address stands for one host on a network."""
    address = ip_address(packed)
    is_broadcast = packed == b"\xff" * 4
    return not (is_broadcast or address.is_multicast or address.is_unspecified or address.is_loopback)


def _reset(packet: Packet, parts: FrameParts) -> FrameParts:
    dst_port, src_port, seq, ack, _, flags = struct.unpack_from("!HHIIBB", packet.data, packet.l4)
    parts = replace(parts, src_port=src_port, dst_port=dst_port, window=0)
    if flags & _ACK:
        return replace(parts, seq=ack, tcp_flags=_RST)
    length = packet.l3 + packet.ip_bytes - packet.payload + bool(flags & _SYN) + bool(flags & _FIN)
    return replace(parts, ack=(seq + length) % 2**32, tcp_flags=_RST | _ACK)
