"""The Python side of ``relay_loop``."""

import ctypes
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network

from apps.chains.agent.fast.coalescing import Joined
from apps.chains.agent.fast.senders import Sender
from apps.chains.agent.hosts.appliances.handshakes import ACCEPTED_MAX, Handshakes
from apps.chains.agent.hosts.appliances.intercept import PAIRS_MAX, Intercept, bypass_rows
from apps.chains.agent.hosts.appliances.relay_loop import (
    CLOSED,
    HAND_OVER,
    HAS_ERROR,
    LAN,
    WAN,
    Port,
    Relay,
    emit_copy,
    port_offset,
    relay_packets,
)
from apps.chains.agent.hosts.base import Fabric, Host
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.plane.shim import Shim, shim_encode
from nfvportal.datapath.plane.bursts import Burst
from nfvportal.datapath.plane.flow_table import SharedFlowTable, number_table
from nfvportal.datapath.plane.frame_ring import RingSocket, left_off, skip_frame
from nfvportal.datapath.plane.packet_socket import PacketSocket
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import poll_entries


class PortRelay:
    """Joins a host's queue to two ports. The forwarder creates it; ``open_fabric`` and ``serve`` run in the process.

    Attributes:
        fabric: the interface that ``open_fabric`` uses. If it is replaced, so must the process be.
    """

    def __init__(
        self, host: Host, *, intercept_port: int = 0, bypass: Sequence[IPv4Network | IPv6Network] = ()
    ) -> None:
        self._host, self.fabric = host, Fabric("", 0, b"", {})
        with host.owned:
            self._memory, self._bursts = SharedMemory(Relay.BYTES), (Burst(), Burst(), Burst())
            self._pairs = SharedFlowTable(PAIRS_MAX if intercept_port else 1, 0, bytes, bytes)
            self._accepted = number_table(ACCEPTED_MAX if intercept_port else 1)
        self._memory.fill(
            {
                Intercept.port: intercept_port,
                Intercept.pairs: self._pairs.address,
                Intercept.bypass_count: len(bypass),
            },
            Relay.intercept,
        )
        self._memory.write(Relay.intercept + Intercept.bypass, bypass_rows(bypass))
        self._memory.set(Relay.handshakes + Handshakes.accepted, self._accepted.address)

    def follow(self, fabric: Fabric | None = None) -> None:
        """Address what the ports put out to the classifier of the host's newest lane."""
        self.fabric = fabric = fabric or self.fabric
        lane = max(self._host.lanes, key=lambda one: one.run.spec.epoch, default=None)
        if lane is None or not (nf := self._host.instances[0].spec).port:
            return
        egress = lane.run.by_id[lane.operators[0].next[0].operator]
        classifier = lane.run.spec.peers.get(egress.server, bytes(6))
        for side, path in ((LAN, return_number(nf.path)), (WAN, nf.path)):
            shim = shim_encode(classifier, fabric.mac, Shim(path, 0, nf.port, 0, 0), b"")
            self._memory.write(port_offset(side) + Port.shim, shim)
        self._memory.set(Relay.frame_max, fabric.readers.get(classifier, 0))
        self._bursts[2].bundle_for(fabric.readers)

    def counters(self) -> dict[str, int]:
        """Return how many frames the ports have put out, and how many an interface did not take."""
        refused = self._memory.get(Relay.refused) + sum(burst.refused for burst in self._bursts)
        return {"frames_emitted": self._memory.get(Relay.received), "frames_not_sent": refused}

    def open_fabric(self) -> None:
        """Open the socket to the classifier, before the process leaves the server's namespace. Raises ``OSError``."""
        self._fabric_socket = PacketSocket(self.fabric.interface, 0)
        self._use(Relay.fabric, self._fabric_socket, self._bursts[2])

    def _use(self, sender: int, opened: PacketSocket, burst: Burst) -> None:
        self._memory.fill(
            {Sender.descriptor: opened.out, Sender.burst: burst.address, Sender.queued: 0}, sender
        )

    def serve(self, mode: int, ports: Sequence[RingSocket] = ()) -> None:
        """Work until the bell closes. ``ports``: of the LAN and the WAN side, if the mode needs them."""
        memory, bell, is_read = self._memory, self._host.bell.fileno(), mode == HAND_OVER
        memory.fill({Relay.queue: self._host.address, Relay.bell: bell, Relay.mode: mode})
        for side in (LAN, WAN):
            memory.fill(
                {Port.ring: 0, Port.sender + Sender.queued: 0, Port.joined + Joined.size: 0},
                port_offset(side),
            )
        memory.set(Relay.fabric + Sender.queued, 0)
        for side, port in enumerate(ports):
            memory.fill(
                {Port.socket: port.fileno(), Port.ring: port.ring if is_read else 0}, port_offset(side)
            )
            self._use(port_offset(side) + Port.sender, port, self._bursts[side])
        memory.write(
            Relay.polled, poll_entries(bell, *(map(RingSocket.fileno, ports) if is_read else (-1, -1)))
        )
        while (reason := relay_packets(memory.address)) != CLOSED:
            port = ports[side := reason % 2]
            if reason >= HAS_ERROR:
                port.clear_error()
                continue
            for packet in port.long_frame(left_off(port.ring)):
                held = ctypes.create_string_buffer(packet, len(packet))
                emit_copy(memory.address, side, ctypes.addressof(held), len(packet))
            skip_frame(port.ring)
