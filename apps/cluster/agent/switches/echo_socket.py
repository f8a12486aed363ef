"""Echo requests to a neighbour over one link. Its kernel answers them: no agent is needed there, let alone awake.

Source: RFC 792, raw(7).
"""

import os
import socket
import struct
import time
from typing import Final

from nfvportal.agent.probe_socket import DSCP_CS6, PRIORITY_CONTROL, SO_TIMESTAMPNS, Arrivals
from nfvportal.datapath.linux.icmp import echo_body, echo_request, reply_socket

# The sequence number; then ours: a secret, so that nobody answers for the neighbour, the probe's number, and its time.
_BODY: Final = struct.Struct("!2xH8sQd")


class EchoSocket:
    """Probes one neighbour.

    Raises:
        OSError: the interface does not exist, or the agent may not open raw sockets.
    """

    def __init__(self, interface: str, neighbour: str) -> None:
        self._socket = reply_socket()
        self._arrivals = Arrivals(self._socket)
        self._secret = os.urandom(8)
        self._neighbour = neighbour
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, interface.encode())
            self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, PRIORITY_CONTROL)
            self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, DSCP_CS6)
        except OSError:
            self._socket.close()
            raise

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, number: int) -> None:
        """Send a probe; a link that cannot take it loses it."""
        packet = echo_request(_BODY.pack(number & 0xFFFF, self._secret, number, time.monotonic()))
        try:
            self._socket.sendto(packet, (self._neighbour, 0))
        except OSError:
            return

    def answers(self) -> list[tuple[int, float]]:
        """Return the probes answered since the last call: number, and round-trip time in s."""
        found = []
        for at_s, packet, _ in self._arrivals.drain():
            if len(body := echo_body(packet)) == _BODY.size:
                _, secret, number, sent_s = _BODY.unpack(body)
                if secret == self._secret:
                    found.append((number, max(0.0, at_s - sent_s)))
        return found
