"""ICMP echo, which a neighbour's kernel answers without an agent. Source: RFC 792, 4443 and 3542, raw(7)."""

import socket
import struct
from typing import Final

ECHO_REPLY, ECHO_REQUEST = 0, 8
ECHO_REQUEST_6, ECHO_REPLY_6 = 128, 129
SOL_RAW, ICMP_FILTER = 255, 1
# Begins the payload of a gateway's measurements, so that rules can tell them from hosts' pings.
MAGIC: Final = 0x4E465652
HAS_MAGIC: Final = f"@th,64,32 {MAGIC:#x}"


def reply_socket() -> socket.socket:
    """Return a raw socket that never blocks and receives only echo replies.

    Raises:
        OSError: the process may not open raw sockets.
    """
    opened = socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP)
    opened.setsockopt(SOL_RAW, ICMP_FILTER, ~(1 << ECHO_REPLY))
    return opened


def reply_socket6(source: str) -> socket.socket:
    """Do the same for one IPv6 address. The kernel fills in its checksums, and omits the IP header of what it reads."""
    opened = socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMPV6)
    blocked = [~((word == ECHO_REPLY_6 // 32) << ECHO_REPLY_6 % 32) for word in range(8)]
    opened.setsockopt(socket.IPPROTO_ICMPV6, ICMP_FILTER, struct.pack("=8i", *blocked))
    try:
        opened.bind((source, 0))
    except OSError:
        opened.close()
        raise
    return opened


def echo_request(body: bytes, kind: int = ECHO_REQUEST) -> bytes:
    """Return a request with its checksum. ``body`` is identifier, sequence number and payload, of an even length."""
    return struct.pack("!BxH", kind, -((kind << 8) + int.from_bytes(body)) % 0xFFFF) + body


def echo_body(packet: bytes) -> bytes:
    """Return what follows the checksum in a packet from ``reply_socket``."""
    return packet[4 * (packet[0] & 0x0F) + 4 :]
