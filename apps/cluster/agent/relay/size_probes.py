"""Padded SYNs on each path of a prepared relay. The peer's kernel acknowledges them, and discards the padding.

Each follows a handshake on its path, and has that handshake's source port, which selects the path of the response.
The rules cannot see the ports of a raw packet. Its protocol number keeps it off a detour in use instead, and for a
probe through a member, the tunnel and the next hop are given.
"""

import secrets
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import Final

from apps.cluster.agent.probes.syn_probes import HEADERS_BYTES, Endpoint, padded_syn
from apps.cluster.agent.relay.hop_probes import IP_HEADER, ip_header
from apps.cluster.agent.relay.prepared_routes import Mesh
from apps.cluster.engine.detours import DIRECT
from nfvportal.datapath.linux.route_lookup import RouteLookup
from nfvportal.datapath.linux.sysctls import read_sysctl
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled, attach

READ_MAX: Final = 1000
_RESPONSE: Final = struct.Struct("!12x4s6xH4xI")  # source address, destination port, acknowledged number
_FLAGS_AT, _SYN_ACK = IP_HEADER.size + 13, 0x12


class SizeProbes:
    """Sends the probes of one cluster, and receives their acknowledgements.

    Raises:
        OSError: the tunnel does not exist, or the agent lacks ``CAP_NET_RAW``.
    """

    def __init__(self, mesh: Mesh) -> None:
        self._own = mesh.own
        # (peer, source port) -> the sequence number, the size and the path of the last probe from there
        self._sent: dict[tuple[str, int], tuple[int, int, str]] = {}
        with ExitStack() as stack:
            self._direct, self._tunnel, self._responses = (
                stack.enter_context(
                    socket.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, one)
                )
                for one in (socket.IPPROTO_RAW, socket.IPPROTO_RAW, socket.IPPROTO_TCP)
            )
            self._tunnel.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, mesh.interface.encode())
            attach(self._responses, _only_to(mesh.ports(DIRECT)[0], mesh.ports(mesh.members[-1])[-1]))
            # With this, "fragmentation needed" lowers the MTU of the direct path, also while a detour is in use.
            self._responses.setsockopt(socket.IPPROTO_IP, socket.IP_HDRINCL, 1)
            for opened in (self._direct, self._tunnel, self._responses):
                opened.bind((mesh.own, 0))
            self._routes = stack.enter_context(RouteLookup())
            self.close = stack.pop_all().close

    def send(self, path: str, port: int, peer: Endpoint, size_bytes: int) -> None:
        """Send a packet of this size from a source port."""
        number = secrets.randbits(32)
        segment = padded_syn((self._own, port), peer, size_bytes - HEADERS_BYTES, number)
        may_fragment = not path and self._may_fragment(peer[0])
        header = ip_header(self._own, peer[0], socket.IPPROTO_TCP, len(segment), may_fragment=may_fragment)
        self._sent[peer[0], port] = number, size_bytes, path
        with suppress(OSError):  # lost already on this host
            (self._tunnel if path else self._direct).sendto(header + segment, (path or peer[0], 0))

    def _may_fragment(self, peer: str) -> bool:
        """Whether TCP lets routers fragment its packets on the direct path, which ICMP always takes.

        A route's MTU is locked by its owner, or by the kernel when a router reports one below the minimum.
        """
        route = self._routes.sending(peer, self._own, protocol=socket.IPPROTO_ICMP)
        return route.is_mtu_locked or read_sysctl("net/ipv4/ip_no_pmtu_disc") not in ("", "0")

    def acknowledged(self) -> Iterator[tuple[str, str, int]]:
        """Yield the peer, the path and the size of each probe that has arrived."""
        with suppress(BlockingIOError):
            for _ in range(READ_MAX):
                if len(packet := self._responses.recv(_RESPONSE.size)) < _RESPONSE.size:
                    continue
                source, port, expected = _RESPONSE.unpack(packet)
                if sent := self._sent.get((peer := socket.inet_ntoa(source), port)):
                    number, size_bytes, path = sent
                    if 0 < (expected - number) % 2**32 <= size_bytes:  # not that of a handshake
                        yield peer, path, size_bytes


def _only_to(first_port: int, last_port: int) -> bytes:
    """Return a socket filter for SYN-ACKs to these ports, in IPv4 packets without options."""
    return assembled(
        [
            Step(Op.LOAD_BYTE, _FLAGS_AT),
            Step(Op.IF_EQUAL, _SYN_ACK, no="drop"),
            Step(Op.LOAD_HALF, IP_HEADER.size + 2),
            Step(Op.IF_AT_LEAST, first_port, no="drop"),
            Step(Op.IF_AT_LEAST, last_port + 1, yes="drop"),
            Step(Op.RETURN, _RESPONSE.size),
            Step(Op.RETURN, 0, label="drop"),
        ]
    )
