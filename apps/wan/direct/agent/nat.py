"""What gets direct tunnels through NAT: packets from WireGuard's own port, and the headquarters' answer to them."""

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Callable
from typing import Final

from apps.wan.formats.direct_spec import DIRECT_PORT, REFLECTOR_PORT
from nfvportal.datapath.linux.numbers import DIRECT_MARK

# A random number, and the address and port that the headquarters sees. A question is as long as its answer.
_REFLECTION: Final = struct.Struct("!16s4sH")
_UDP: Final = struct.Struct("!HHHH")
_IP_PKTINFO: Final = 8
# Such a packet passes the first router, and expires at the second.
PRIMING_HOPS, ALL_HOPS = 2, 64


def prime(host: str, port: int) -> None:
    """Have the site's NAT expect packets from a peer."""
    _send(host, port, b"", PRIMING_HOPS)


def _send(host: str, port: int, payload: bytes, hops: int) -> None:
    """Only a raw socket can share the port. A line that is down loses the packet."""
    with (
        socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as raw,
        contextlib.suppress(OSError),
    ):
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, DIRECT_MARK)
        raw.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, hops)
        header = _UDP.pack(DIRECT_PORT, port, _UDP.size + len(payload), 0)
        raw.sendto(header + payload, socket.MSG_DONTWAIT, (host, 0))


class PublicEndpoint:
    """Finds out which address and port a NAT gives the direct tunnels. ``seen`` is empty until it is known."""

    def __init__(self) -> None:
        self._secret, self.seen = os.urandom(16), ""

    def ask(self, headquarters: str) -> None:
        """Send the question, which also keeps the NAT's mapping."""
        _send(headquarters, REFLECTOR_PORT, _REFLECTION.pack(self._secret, b"", 0), ALL_HOPS)

    def take(self, datagram: bytes) -> None:
        """Take an answer with its UDP header."""
        if len(datagram) == _UDP.size + _REFLECTION.size:
            secret, address, port = _REFLECTION.unpack_from(datagram, _UDP.size)
            if secret == self._secret:
                self.seen = f"{socket.inet_ntoa(address)}:{port}"


class Reflector:
    """Answers at a headquarters, from the address that was asked, and only to the addresses of its branches."""

    def __init__(self, is_branch: Callable[[str], bool]) -> None:
        self._is_branch = is_branch
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        self._socket.bind(("", REFLECTOR_PORT))
        asyncio.get_running_loop().add_reader(self._socket, self._answer)

    def close(self) -> None:
        """Stop."""
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()

    def _answer(self) -> None:
        with contextlib.suppress(OSError):
            data, arrival, _, (host, port) = self._socket.recvmsg(_REFLECTION.size, socket.CMSG_SPACE(12))
            if len(data) == _REFLECTION.size and self._is_branch(host):
                answer = _REFLECTION.pack(data[:16], socket.inet_aton(host), port)
                self._socket.sendmsg([answer], arrival, 0, (host, port))
