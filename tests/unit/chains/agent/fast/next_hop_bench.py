"""A classifier between hosts and a router, without a kernel."""

from ipaddress import ip_address

from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.matching import EGRESS, INGRESS, PathFlow
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.plane.addresses import ChainAddress
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.plane.shim import Shim, shim_encode
from apps.chains.formats.device_spec import parse_server_spec
from tests.support.chain_specs import Run
from tests.support.fake_ring import FakeRing
from tests.support.server_bench import CHAIN, Fabric, mac_of
from tests.unit.chains.agent.fast.classifier_row import ROW

THERE, BACK = 7, return_number(7)
HOST, OTHER, ROUTER = (bytes((2, 0, 0, 0, 0, number)) for number in (11, 12, 1))
PUBLIC, WEB = "203.0.113.5", "198.51.100.10"


def frame(src: str, dst: str, src_mac: bytes, dst_mac: bytes, tag: int | None = None) -> bytes:
    ends = ip_address(src).packed, ip_address(dst).packed
    return build_frame(FrameParts(*ends, UDP, b"x" * 20, 5, 6, eth_src=src_mac, eth_dst=dst_mac, tag=tag))


class Bench:
    """A classifier with both directions of a chain; the test plays the network functions."""

    def __init__(self, *translating: ChainAddress) -> None:
        self.device = Device(CLASSIFIER)
        self.device.own_mac = mac_of(CLASSIFIER)
        paths = Run(CHAIN, ROW, has_replies=True).path_specs()
        self.device.install(parse_server_spec({"fabric": "fabric", "paths": paths}).paths)
        self.flows = {THERE: PathFlow(INGRESS), BACK: PathFlow(EGRESS)}
        for flow in self.flows.values():
            flow.epoch = flow.wanted = 1
        self.plane = ClassifierPlane(self.device, self.flows, lambda *_: None)
        self.plane.translate(translating)
        self.plane.hold()

    def through(self, path: int, entering: bytes, leaving: bytes | None = None) -> list[bytes]:
        """Return what is sent on when a frame comes out of a path as ``leaving``."""
        (fabric, wire), (near, far), ring = Fabric.pair(), Fabric.pair(), FakeRing()
        with fabric, wire, near, far:
            fabric.ring = ring.address
            assert self.plane.launch(path, entering, 1, 0, fabric)  # type: ignore[arg-type]
            egress = self.device.runs[path, 1].spec.table.operators[-1].id
            shim = Shim(path, egress, 1, self.flows[path].routes[0].next_id - 1, 1)
            ring.put(shim_encode(mac_of(CLASSIFIER), bytes(6), shim, leaving or entering))
            assert not list(self.plane.fabric(fabric, near, near, 2))  # type: ignore[arg-type]
            return list(far.received())

    def reply(self, host: str, dst_mac: bytes, tag: int | None = None) -> list[bytes]:
        """Return what is sent on when the NAT translates a reply to a host."""
        entering, leaving = (frame(WEB, dst, ROUTER, dst_mac, tag) for dst in (PUBLIC, host))
        return self.through(BACK, entering, leaving)
