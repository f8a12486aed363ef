"""Echo requests to a neighbour over one link. Its kernel answers them: no agent is needed there, let alone awake.

Source: RFC 792, raw(7).
"""

import os
import socket
import struct
import time
from typing import Final

from nfvportal.agent.probe_socket import DSCP_CS6, PRIORITY_CONTROL, SO_TIMESTAMPNS, Arrivals

ECHO_REPLY, ECHO_REQUEST = 0, 8
SOL_RAW, ICMP_FILTER = 255, 1
# type, code, checksum, identifier, sequence number; then ours: a secret, so that nobody answers for the neighbour, the
# number of the probe and when it left.
_ECHO: Final = struct.Struct("!BBHHH8sQd")


class EchoSocket:
    """Probes one neighbour.

    Raises:
        OSError: the interface does not exist, or the agent may not open raw sockets.
    """

    def __init__(self, interface: str, neighbour: str) -> None:
        kinds = socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        self._socket = socket.socket(socket.AF_INET, kinds, socket.IPPROTO_ICMP)
        self._arrivals = Arrivals(self._socket)
        self._secret = os.urandom(8)
        self._neighbour = neighbour
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
            self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PRIORITY_CONTROL)
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, DSCP_CS6)
            self._socket.setsockopt(SOL_RAW, ICMP_FILTER, struct.pack("=I", ~(1 << ECHO_REPLY) & 0xFFFFFFFF))
        except OSError:
            self._socket.close()
            raise

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, number: int) -> None:
        """Send a probe; a link that cannot take it loses it."""
        fields = self._secret, number, time.monotonic()
        blank = _ECHO.pack(ECHO_REQUEST, 0, 0, 0, number & 0xFFFF, *fields)
        total = sum(struct.unpack(f"!{_ECHO.size // 2}H", blank))
        while total >> 16:
            total = (total & 0xFFFF) + (total >> 16)
        packet = _ECHO.pack(ECHO_REQUEST, 0, ~total & 0xFFFF, 0, number & 0xFFFF, *fields)
        try:
            self._socket.sendto(packet, (self._neighbour, 0))
        except OSError:
            return

    def answers(self) -> list[tuple[int, float]]:
        """Return the probes answered since the last call: number, and round-trip time in s."""
        found = []
        for at_s, packet, _ in self._arrivals.drain():
            message = packet[(packet[0] & 15) * 4 :]
            if len(message) == _ECHO.size:
                _, _, _, _, _, secret, number, sent_s = _ECHO.unpack(message)
                if secret == self._secret:
                    found.append((number, max(0.0, at_s - sent_s)))
        return found
