"""A server's packets without an agent: frames in by a ring, out by the other end of a pair of sockets."""

import socket
from collections.abc import Iterator, Mapping, Sequence

from apps.chains.agent.hosts.base import HostContext
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import Node
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.formats.device_spec import NfSpec, parse_server_spec
from tests.support.chain_specs import MACS, SERVERS, Run
from tests.support.fake_ring import FakeRing
from tests.support.waiting import wait_until

ONE, TWO, THREE = SERVERS
FIREWALL = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp", "dst_port": 8080}]}
BALANCER = {"vip": "192.168.0.1", "backends": [{"address": "192.168.100.11"}, {"address": "192.168.100.12"}]}
CHAIN = Chain(
    "tested",
    tuple(
        NfInstance(slug, slug, CATALOGUE[slug].profile, CATALOGUE[slug].service, params)
        for slug, params in (
            ("monitor", {}),
            ("ids", {}),
            ("load_balancer", BALANCER),
            ("firewall", FIREWALL),
        )
    ),
    rate_pps=1000,
)
FRAMES = list(TrafficSource(TrafficMix(flow_count=20, odd_ratio=0.1), 5).frames(150))


def mac_of(name: str) -> bytes:
    """Return a device's address."""
    return bytes.fromhex(MACS[name].replace(":", ""))


class Fabric(socket.socket):
    """Has of a packet socket what loops use."""

    dropped = ring = 0

    @property
    def out(self) -> int:
        """Where loops send by."""
        return self.fileno()

    @classmethod
    def pair(cls) -> "tuple[Fabric, Fabric]":
        """Return both ends of an interface."""
        one, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK)
        return cls(fileno=one.detach()), cls(fileno=other.detach())

    def received(self) -> Iterator[bytes]:
        """Yield the frames that came."""
        try:
            while True:
                yield self.recv(4096)
        except BlockingIOError:
            return


class ServerBench:
    """One server with its share of a plan. ``wire``: the other end of its interface."""

    def __init__(
        self,
        root: Node,
        chain: Chain = CHAIN,
        *,
        is_checked: bool = False,
        groups: Mapping[str, str] | None = None,
        timeout_us: int = 10_000_000,
    ) -> None:
        self.fabric, self.wire = Fabric.pair()
        self.ring = FakeRing()
        self.sent: list[bytes] = []
        self.unknown: list[bytes] = []
        self.events: list[tuple[str, dict[str, object]]] = []
        self.emit = lambda event, data: self.events.append((event, data))
        self.device = Device(ONE)
        self.device.own_mac = mac_of(ONE)
        self.server = ServerPlane(self.device, HostContext(self.emit))
        run = Run(chain, root, is_checked=is_checked, groups=groups or {}, timeout_us=timeout_us)
        (path,) = parse_server_spec({"fabric": "fabric", "paths": [run.path_spec()]}).paths
        self.device.install([path])
        (self.run,) = self.device.runs.values()
        self.server.apply(
            [
                NfSpec(nf.name, nf.type, nf.params, path.path, {1: index})
                for index, nf in enumerate(chain.nfs)
                if index in {one.nf_index for one in run.nfs_on(ONE).values()}
            ],
            self.fabric.out,
        )

    def pass_through(self, frames: Sequence[bytes], burst: int = 20) -> list[bytes]:
        """Let frames through, a few at a time; return what the server sent."""
        for first in range(0, len(frames), burst):
            for frame in frames[first : first + burst]:
                self.ring.put(frame)
            self.unknown += self.receive()
            wait_until(self.is_empty, "slots are empty", every_s=0.002)
        return self.sent

    def receive(self) -> list[bytes]:
        """Take a burst from the ring; return the frames that mean nothing."""
        unknown = list(self.server.frames(self.ring.address, 1))
        self.server.finish(self.emit)
        return unknown

    def is_empty(self) -> bool:
        """Work; return whether nothing is left to do."""
        for host in self.server.hosts.values():
            host.flush()
            assert not list(self.server.take_out(host))
            host.read()
        self.server.finish(self.emit)
        self.sent += self.wire.received()
        return all(not host.depth for host in self.server.hosts.values())

    def close(self) -> None:
        """End its processes."""
        self.server.apply([], -1)
        self.fabric.close()
        self.wire.close()
