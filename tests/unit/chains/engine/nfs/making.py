"""Packets for tests of network functions, from as few words as possible."""

import ipaddress
import struct

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.network_function import reverse_key
from apps.chains.engine.packets.checksum import checksum_of, word_sum
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import ACK, ICMP, ICMPV6, TCP


def packet(
    src: str,
    dst: str,
    src_port: int = 1000,
    dst_port: int = 80,
    payload: bytes = b"",
    proto: int = TCP,
    flags: int = ACK,
) -> Packet:
    """Return a packet between two addresses."""
    source, target = (ipaddress.ip_address(one).packed for one in (src, dst))
    return parse(build_frame(FrameParts(source, target, proto, payload, src_port, dst_port, tcp_flags=flags)))


def answer_to(one: Packet, payload: bytes = b"hello back", flags: int = ACK) -> Packet:
    """Return what the other side answers."""
    key = reverse_key(one.flow_key())
    size, (src_port, dst_port) = (len(key) - 5) // 2, struct.unpack("!HH", key[-5:-1])
    if key[-1] == ICMP:
        return icmp(key[:4], key[4:8], 0, struct.pack("!HH", dst_port, 7) + payload)
    return parse(
        build_frame(
            FrameParts(key[:size], key[size:-5], key[-1], payload, src_port, dst_port, tcp_flags=flags)
        )
    )


def error_about(one: Packet, router: str = "198.51.100.1", kind: int = 3, quoted_bytes: int = 548) -> Packet:
    """Return what a router tells the sender of a packet over IPv4: by default that it needs to be cut."""
    quote = bytes(one.data[one.l3 : one.end])[:quoted_bytes]
    sender = bytes(one.data[one.l3 + 12 : one.l3 + 16])
    return icmp(ipaddress.ip_address(router).packed, sender, kind, struct.pack("!HH", 0, 1300) + quote, 4)


def too_big(one: Packet) -> Packet:
    """Return the ICMPv6 error that tells the sender of a packet the path's MTU."""
    router, sender = ipaddress.ip_address("2001:db8::99").packed, one.addresses()[:16]
    return parse(
        build_frame(FrameParts(router, sender, ICMPV6, bytes(one.data[one.l3 : one.end]), icmp=(2, 0)))
    )


def icmp(src: bytes, dst: bytes, kind: int, rest: bytes, code: int = 0) -> Packet:
    """Return a packet of ICMP over IPv4."""
    total = word_sum(bytes((kind, code)) + rest)
    body = struct.pack("!BBH", kind, code, checksum_of(total)) + rest
    made = parse(build_frame(FrameParts(src, dst, 59, body)))
    made.set(Field.IP_PROTO, ICMP)
    return made


def ends(one: Packet) -> tuple[str, int, str, int]:
    """Return source and destination with ports."""
    addresses, key = one.addresses(), one.flow_key()
    size = len(addresses) // 2
    return (
        str(ipaddress.ip_address(addresses[:size])),
        int.from_bytes(key[-5:-3], "big"),
        str(ipaddress.ip_address(addresses[size:])),
        int.from_bytes(key[-3:-1], "big"),
    )
