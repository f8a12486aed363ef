"""Pings without blocking."""

import contextlib
import secrets
import socket
import struct
import time
from collections.abc import Iterator
from typing import Final, NamedTuple

from nfvportal.datapath.linux.icmp import (
    ECHO_REQUEST,
    ECHO_REQUEST_6,
    MAGIC,
    echo_body,
    echo_request,
    reply_socket,
    reply_socket6,
)

MAX_READS: Final = 256
MAX_DELAY_S: Final = 3.0
IP_MTU_DISCOVER, IP_PMTUDISC_PROBE = 10, 3
SO_TIMESTAMPNS: Final = 35
_TIMESPEC: Final = struct.Struct("@ll")
HEADER_BYTES: Final = 24  # IPv4, and ICMP up to its checksum
# Identifier, sequence number, MAGIC, time sent, and size. Some servers shorten their replies.
_BODY: Final = struct.Struct("!HHIdH")


class Reply(NamedTuple):
    """``delay_s`` lasts until it was read, ``rtt_s`` until it arrived. ``size_bytes`` is that given to ``send``."""

    sender: str
    delay_s: float
    size_bytes: int
    rtt_s: float


class EchoSocket:
    """A raw socket. It can be restricted to one interface, and to the routing table of a mark.

    Args:
        source6: the address from which it pings IPv6 targets. Without one, it is for IPv4.
    """

    def __init__(self, interface: str = "", mark: int = 0, source6: str = "") -> None:
        self._interface, self._is_ipv6 = interface.encode(), bool(source6)
        self._identifier, self._sequence = secrets.randbits(16), 0
        self._socket = reply_socket6(source6) if source6 else reply_socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
        if not source6:
            self._socket.setsockopt(socket.IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_PROBE)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, target: str, now_s: float, size_bytes: int = 0) -> None:
        """Send a request, padded to a packet size if one is given. One that cannot be sent counts as lost."""
        self._sequence = (self._sequence + 1) & 0xFFFF
        body = _BODY.pack(self._identifier, self._sequence, MAGIC, now_s, size_bytes)
        kind = ECHO_REQUEST_6 if self._is_ipv6 else ECHO_REQUEST
        request = echo_request(body.ljust((size_bytes - HEADER_BYTES) & ~1, b"\0"), kind)
        with contextlib.suppress(OSError):
            # Bound each time: a PPP or USB interface returns with a new index.
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._interface)
            self._socket.sendto(request, (target, 0))

    def replies(self, now_s: float) -> Iterator[Reply]:
        """Yield the waiting replies."""
        with contextlib.suppress(OSError):
            for _ in range(MAX_READS):
                packet, stamps, _, (sender, *_) = self._socket.recvmsg(128, socket.CMSG_SPACE(_TIMESPEC.size))
                body = packet[4:] if self._is_ipv6 else echo_body(packet)
                if len(body) >= _BODY.size:
                    identifier, _, _, sent_s, size_bytes = _BODY.unpack_from(body)
                    if identifier == self._identifier and 0 <= now_s - sent_s < MAX_DELAY_S:
                        seconds, nanoseconds = _TIMESPEC.unpack(stamps[0][2])
                        waited_s = time.time() - seconds - nanoseconds / 1e9
                        rtt_s = min(now_s - sent_s, max(0.0, time.monotonic() - waited_s - sent_s))
                        yield Reply(sender, now_s - sent_s, size_bytes, rtt_s)
