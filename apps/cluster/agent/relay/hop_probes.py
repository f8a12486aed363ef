"""Tests the hops of a relay: sends each member a packet that is addressed back to the sender.

Its arrival at the member shows that VXLAN passes in that direction; its return shows that the member forwards. A packet
socket sees both before the host's firewall does.
"""

import socket
import struct
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from apps.cluster.agent.relay.tunnel import hardware_address
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled, attach

ETH_P_IP: Final = 0x0800
DISCARD_PORT: Final = 9
IP_HEADER: Final = struct.Struct("!BxH2xHBBH4s4s")
_DONT_FRAGMENT: Final = 0x4000
_BODY: Final = struct.Struct("!HHH2x4s")  # a UDP header and the address of the probed member
_SIZE_BYTES: Final = IP_HEADER.size + _BODY.size
_ONLY_PROBES: Final = assembled(
    [
        Step(Op.LOAD_HALF, IP_HEADER.size + 2),
        Step(Op.IF_EQUAL, DISCARD_PORT, no="drop"),
        Step(Op.RETURN, _SIZE_BYTES),
        Step(Op.RETURN, 0, label="drop"),
    ]
)


def hops_probe(
    interface: str, own: str, members: Iterable[str], listen_s: float
) -> tuple[set[str], set[str]]:
    """Return the addresses of the members from which probes arrived, and of those that returned ours.

    Raises:
        OSError: the interface does not exist, or the agent lacks ``CAP_NET_RAW``.
    """
    received, returned = set(), set()
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as tunnel:
        attach(tunnel, _ONLY_PROBES)
        tunnel.bind((interface, ETH_P_IP))
        for member in members:
            tunnel.sendto(_probe(own, member), (interface, ETH_P_IP, 0, 0, hardware_address(member)))
        until_s = time.monotonic() + listen_s
        with suppress(TimeoutError):
            while (left_s := until_s - time.monotonic()) > 0:
                tunnel.settimeout(left_s)
                packet, (*_, sender) = tunnel.recvfrom(_SIZE_BYTES)
                received.add(socket.inet_ntoa(sender[-4:]))
                if IP_HEADER.unpack_from(packet)[-1] == socket.inet_aton(own):
                    returned.add(socket.inet_ntoa(packet[-4:]))
    return received, returned


def ip_header(
    source: str, destination: str, protocol: int, payload_bytes: int, *, may_fragment: bool = False
) -> bytes:
    """Return an IPv4 header."""
    fields = 0x45, IP_HEADER.size + payload_bytes, 0 if may_fragment else _DONT_FRAGMENT, 64, protocol
    ends = socket.inet_aton(source), socket.inet_aton(destination)
    return IP_HEADER.pack(*fields, -int.from_bytes(IP_HEADER.pack(*fields, 0, *ends)) % 0xFFFF, *ends)


def _probe(own: str, member: str) -> bytes:
    body = _BODY.pack(DISCARD_PORT, DISCARD_PORT, _BODY.size, socket.inet_aton(member))
    return ip_header(own, own, socket.IPPROTO_UDP, _BODY.size) + body
