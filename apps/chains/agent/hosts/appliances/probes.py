"""Health probes: a frame goes into an appliance's LAN port, and must come out of its WAN port.

Probes have MAC addresses of their own, by which socket filters keep them out of the chain. For a router, the prober
resolves its LAN address, and answers its ARP requests for the probe's two addresses.
"""

import json
import socket
import time
from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from apps.chains.agent.hosts.base import say
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import ICMP, TCP, UDP
from apps.chains.engine.packets.resolution import reply_frame, request_frame, resolution_of
from apps.chains.formats.device_spec import ApplianceSpec
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled
from nfvportal.datapath.plane.packet_socket import PacketSocket

EVERY_S: Final = 0.25
PROBE_PREFIX: Final = bytes.fromhex("026e6670")
_LAN_MAC, _WAN_MAC = PROBE_PREFIX + b"\0\1", PROBE_PREFIX + b"\0\2"
# IEEE 802's local experimental EtherType 1.
_FRAME: Final = (_WAN_MAC + _LAN_MAC + b"\x88\xb5nfvportal health probe").ljust(60, b"\0")
_PROTOCOLS: Final = {"ping": ICMP, "udp": UDP, "tcp": TCP}
_SOURCE_PORT, _SYN, _WHOLE = 40_000, 0x02, 1 << 18


def _filter(probes: int, arp: int, others: int) -> bytes:
    """Return a socket filter that takes so many bytes of each kind of frame."""
    prefix = int.from_bytes(PROBE_PREFIX)
    return assembled(
        [
            Step(Op.LOAD, 0),
            Step(Op.IF_EQUAL, prefix, yes="probe"),
            Step(Op.LOAD, 6),
            Step(Op.IF_EQUAL, prefix, yes="probe"),
            Step(Op.LOAD_HALF, 12),
            Step(Op.IF_EQUAL, 0x0806, yes="arp"),
            Step(Op.RETURN, others),
            Step(Op.RETURN, arp, label="arp"),
            Step(Op.RETURN, probes, label="probe"),
        ]
    )


FOR_PROBER, FOR_CHAIN, NOTHING = _filter(_WHOLE, _WHOLE, 0), _filter(0, _WHOLE, _WHOLE), _filter(0, 0, 0)


class Prober:
    """Probes one instance. Raises ``OSError`` if an interface cannot be used."""

    def __init__(self, spec: ApplianceSpec) -> None:
        self._spec = spec
        self.sockets = [PacketSocket(name, is_promiscuous=True) for name in spec.interfaces]
        for opened in self.sockets:
            opened.set_classic_filter(FOR_PROBER)
        names = spec.probe_source, spec.probe_destination, spec.probe_gateway
        self._source, self._destination, self._gateway = (
            ip_address(name).packed if name else b"" for name in names
        )
        self._next_hop = b"" if self._gateway else _WAN_MAC
        self._has_passed = False

    def send(self) -> bool:
        """Send the next probe; return whether one has passed since the last call."""
        lan, spec = self.sockets[0], self._spec
        if self._gateway:
            lan.send(request_frame(self._source, _LAN_MAC, self._gateway))
        if spec.probe == "frame":
            lan.send(_FRAME)
        elif self._next_hop:
            ends = self._source, self._destination, _PROTOCOLS[spec.probe], b"", _SOURCE_PORT, spec.probe_port
            lan.send(build_frame(FrameParts(*ends, tcp_flags=_SYN, eth_src=_LAN_MAC, eth_dst=self._next_hop)))
        has_passed, self._has_passed = self._has_passed, False
        return has_passed

    def read(self, opened: PacketSocket) -> None:
        """Look at the frames on one of its sockets."""
        is_lan = opened is self.sockets[0]
        address, mac = (self._source, _LAN_MAC) if is_lan else (self._destination, _WAN_MAC)
        for frame in opened.frames():
            if (message := resolution_of(frame)) is None:
                self._has_passed |= not is_lan and frame.startswith(_WAN_MAC) and self._is_probe(frame)
            elif self._gateway and message.is_request and message.target == address:
                opened.send(reply_frame(message, mac))
            elif is_lan and message.sender == self._gateway:
                self._next_hop = message.sender_mac

    def _is_probe(self, frame: bytes) -> bool:
        return (
            frame.startswith(_FRAME)
            if self._spec.probe == "frame"
            else parse(frame).addresses()[4:] == self._destination
        )


def keep_probing(probers: Sequence[Prober | None], end: socket.socket) -> None:
    """Report each round's results as the message H; ``None`` for an instance without a prober."""
    owners = {opened: prober for prober in probers if prober for opened in prober.sockets}
    while True:
        say(end, b"H", json.dumps([prober and prober.send() for prober in probers]))
        until_s = time.monotonic() + EVERY_S
        while (left_s := until_s - time.monotonic()) > 0:
            for opened in readable(list(owners), left_s):
                owners[opened].read(opened)
