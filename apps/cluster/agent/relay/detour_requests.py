"""The message with which an agent asks its peer to use a detour too.

It travels on that detour, in an experimental IP protocol. A packet socket sees it before the host's firewall does. A
replayed request is harmless: the peer leaves a detour that fails its own probes.
"""

import hmac
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from apps.cluster.agent.relay.hop_probes import ETH_P_IP, IP_HEADER, ip_header
from apps.cluster.agent.relay.prepared_routes import Mesh
from apps.cluster.agent.relay.tunnel import hardware_address
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled, attach

PROTOCOL: Final = 253  # RFC 3692
READ_MAX: Final = 200
_BODY: Final = struct.Struct("!4s16s")  # the hub, and a tag
_SIZE_BYTES: Final = IP_HEADER.size + _BODY.size
_ONLY_REQUESTS: Final = assembled(
    [
        Step(Op.LOAD_BYTE, 9),
        Step(Op.IF_EQUAL, PROTOCOL, no="drop"),
        Step(Op.RETURN, _SIZE_BYTES),
        Step(Op.RETURN, 0, label="drop"),
    ]
)


class Requests:
    """Sends and receives the requests of one cluster.

    Raises:
        OSError: the tunnel does not exist, or the agent lacks ``CAP_NET_RAW``.
    """

    def __init__(self, mesh: Mesh, key: bytes) -> None:
        self._mesh, self._key = mesh, key
        self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        try:
            attach(self._socket, _ONLY_REQUESTS)
            self._socket.bind((mesh.interface, ETH_P_IP))
        except OSError:
            self._socket.close()
            raise

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, peer: str, hub: str) -> None:
        """Ask a peer to use a hub. The request is repeated in every round, so it may be lost."""
        own = self._mesh.own
        packet = ip_header(own, peer, PROTOCOL, _BODY.size) + self._body(own, peer, hub)
        with suppress(OSError):
            self._socket.sendto(packet, (self._mesh.interface, ETH_P_IP, 0, 0, hardware_address(hub)))

    def received(self) -> Iterator[tuple[str, str]]:
        """Yield the peer and the hub of each authentic request for this host."""
        with suppress(BlockingIOError):
            for _ in range(READ_MAX):
                if len(packet := self._socket.recv(_SIZE_BYTES)) == _SIZE_BYTES:
                    peer, body = socket.inet_ntoa(IP_HEADER.unpack_from(packet)[-2]), packet[IP_HEADER.size :]
                    hub = socket.inet_ntoa(body[:4])
                    if hmac.compare_digest(body, self._body(peer, self._mesh.own, hub)):
                        yield peer, hub

    def _body(self, sender: str, receiver: str, hub: str) -> bytes:
        tag = hmac.digest(self._key, f"detour {sender} {receiver} {hub}".encode(), "sha256")
        return _BODY.pack(socket.inet_aton(hub), tag)
