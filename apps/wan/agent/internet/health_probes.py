"""Pings through one uplink."""

import contextlib
import secrets
import socket
import struct
from collections.abc import Iterator
from typing import Final

from nfvportal.linux.icmp import MAGIC, echo_body, echo_request, reply_socket

MAX_READS: Final = 64
MAX_DELAY_S: Final = 3.0
# Identifier, sequence number, MAGIC, time sent.
_BODY: Final = struct.Struct("!HHId")


class EchoSocket:
    """A raw socket that never blocks, and sends only through one interface, by the routing table of a mark."""

    def __init__(self, interface: str, mark: int) -> None:
        self._interface = interface.encode()
        self._identifier, self._sequence = secrets.randbits(16), 0
        self._socket = reply_socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, target: str, now_s: float) -> None:
        """Send a request. One that cannot be sent counts as lost."""
        self._sequence = (self._sequence + 1) & 0xFFFF
        request = echo_request(_BODY.pack(self._identifier, self._sequence, MAGIC, now_s))
        with contextlib.suppress(OSError):
            # Bound each time: a PPP or USB interface returns with a new index.
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._interface)
            self._socket.sendto(request, (target, 0))

    def replies(self, now_s: float) -> Iterator[tuple[str, float]]:
        """Yield the sender of each waiting reply, and the seconds since its request."""
        with contextlib.suppress(OSError):
            for _ in range(MAX_READS):
                packet, (sender, _) = self._socket.recvfrom(128)
                if len(body := echo_body(packet)) == _BODY.size:
                    identifier, _, _, sent_s = _BODY.unpack(body)
                    if identifier == self._identifier and 0 <= now_s - sent_s < MAX_DELAY_S:
                        yield sender, now_s - sent_s
