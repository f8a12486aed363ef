"""Which MAC address a frame leaves its path with."""

from ipaddress import ip_address

import pytest

from apps.chains.agent.classifier.fast.next_hops import own_mac
from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.matching import EGRESS, INGRESS, PathFlow
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.return_path import return_number
from apps.chains.engine.plane.shim import Shim, shim_encode
from apps.chains.formats.device_spec import parse_server_spec
from tests.support.fake_ring import FakeRing
from tests.support.rack import Run
from tests.support.server_bench import CHAIN, Fabric, mac_of
from tests.unit.chains.agent.fast.test_classifier import ROW

THERE, BACK = 7, return_number(7)
HOST, OTHER, ROUTER = (bytes((2, 0, 0, 0, 0, number)) for number in (11, 12, 1))
PUBLIC, WEB = "203.0.113.5", "198.51.100.10"


def frame(src: str, dst: str, src_mac: bytes, dst_mac: bytes, tag: int | None = None) -> bytes:
    ends = ip_address(src).packed, ip_address(dst).packed
    return build_frame(FrameParts(*ends, UDP, b"x" * 20, 5, 6, eth_src=src_mac, eth_dst=dst_mac, tag=tag))


class Bench:
    """A classifier with both directions of a chain; the test plays the network functions."""

    def __init__(self, *translating: int) -> None:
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


@pytest.mark.parametrize("tag", [None, 5])
def test_translated_replies_go_to_the_mac_address_that_their_host_last_sent_from(tag: int | None) -> None:
    bench = Bench(BACK)
    for host, mac in (("10.0.0.1", HOST), ("10.0.0.2", OTHER), ("10.7.0.1", OTHER), ("10.0.0.1", OTHER)):
        request = frame(host, WEB, mac, ROUTER, tag)
        assert bench.through(THERE, request) == [request]
        assert bench.reply(host, HOST, tag) == [frame(WEB, host, ROUTER, mac, tag)]


def test_frames_that_keep_their_destination_keep_their_bytes() -> None:
    bench = Bench(BACK)
    bench.through(THERE, frame("10.0.0.1", WEB, HOST, ROUTER))
    for direct in (
        frame(WEB, "10.0.0.1", ROUTER, OTHER),
        frame("fd00::1", "fd00::2", ROUTER, OTHER),
        bytes(20),
    ):
        assert bench.through(BACK, direct) == [direct]


def test_a_path_that_is_not_listed_changes_no_mac_address() -> None:
    bench = Bench()
    bench.through(THERE, frame("10.0.0.1", WEB, HOST, ROUTER))
    assert bench.reply("10.0.0.1", OTHER) == [frame(WEB, "10.0.0.1", ROUTER, OTHER)]


def test_without_a_next_hop_a_frame_keeps_its_mac_address_unless_that_is_the_chains() -> None:
    bench, ours = Bench(BACK), own_mac(ip_address(PUBLIC).packed)
    bench.through(THERE, frame("10.0.0.1", WEB, b"\xff" * 6, ROUTER))
    assert bench.reply("10.0.0.1", OTHER) == [frame(WEB, "10.0.0.1", ROUTER, OTHER)]
    assert bench.reply("10.0.0.1", ours) == bench.reply(PUBLIC, ours) == []
    lan = bench.plane.host_tables[INGRESS]
    assert lan.dropped() == {"no_next_hop": 1, "untranslated": 1}
    assert (lan.take_missed(), lan.take_missed()) == ([bytes((10, 0, 0, 1))], [])


@pytest.mark.parametrize(
    ("client", "vip", "backend"),
    [("10.0.0.1", "10.0.0.100", "10.0.0.21"), ("fd00::1", "fd00:1::2", "fd00:2::1")],
)
def test_backends_get_their_frames_while_they_are_resolved(client: str, vip: str, backend: str) -> None:
    bench, ours = Bench(THERE), own_mac(ip_address(vip).packed)
    entering, leaving = (frame(client, dst, HOST, ours) for dst in (vip, backend))
    bench.plane.host_tables[EGRESS].learn(ip_address(backend).packed, OTHER)
    assert bench.through(THERE, entering, leaving) == [frame(client, backend, HOST, OTHER)]
    bench.plane.host_tables[EGRESS].forget(ip_address(backend).packed)
    assert bench.through(THERE, entering, leaving) == []
