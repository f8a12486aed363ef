"""ICMP echo through one uplink."""

import contextlib
import secrets
import socket
import struct
from collections.abc import Iterator
from typing import Final

ECHO_REPLY, ECHO_REQUEST = 0, 8
SOL_RAW, ICMP_FILTER = 255, 1
MAX_READS: Final = 64
MAX_DELAY_S: Final = 3.0
# Type, checksum, identifier, sequence number, time sent.
_ECHO: Final = struct.Struct("!BxHHHd")


class EchoSocket:
    """A raw socket that never blocks, and sends only through one interface, by the routing table of a mark."""

    def __init__(self, interface: str, mark: int) -> None:
        self._interface = interface.encode()
        self._identifier, self._sequence = secrets.randbits(16), 0
        self._socket = socket.socket(
            socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.IPPROTO_ICMP
        )
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
        self._socket.setsockopt(SOL_RAW, ICMP_FILTER, ~(1 << ECHO_REPLY))

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, target: str, now_s: float) -> None:
        """Send a request. One that cannot be sent counts as lost."""
        self._sequence = (self._sequence + 1) & 0xFFFF
        fields = self._identifier, self._sequence, now_s
        checksum = -int.from_bytes(_ECHO.pack(ECHO_REQUEST, 0, *fields)) % 0xFFFF
        with contextlib.suppress(OSError):
            # Bound each time: a PPP or USB interface returns with a new index.
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._interface)
            self._socket.sendto(_ECHO.pack(ECHO_REQUEST, checksum, *fields), (target, 0))

    def replies(self, now_s: float) -> Iterator[tuple[str, float]]:
        """Yield the sender of each waiting reply, and the seconds since its request."""
        with contextlib.suppress(OSError):
            for _ in range(MAX_READS):
                packet, (sender, _) = self._socket.recvfrom(128)
                message = packet[4 * (packet[0] & 0x0F) :]
                if len(message) == _ECHO.size:
                    kind, _, identifier, _, sent_s = _ECHO.unpack(message)
                    if (kind, identifier) == (
                        ECHO_REPLY,
                        self._identifier,
                    ) and 0 <= now_s - sent_s < MAX_DELAY_S:
                        yield sender, now_s - sent_s
