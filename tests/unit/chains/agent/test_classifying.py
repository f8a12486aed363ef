"""The classifier's decisions: rules, what is in flight, and when an epoch follows another."""

import time
from ipaddress import ip_network
from typing import Any
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.chains.agent.classifier.fast.layer_table import LayerTable
from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.fast.tracking import ConnectionTracker
from apps.chains.agent.classifier.loop import ClassifierLoop
from apps.chains.agent.classifier.matching import INGRESS, PathFlow, try_switch
from apps.chains.agent.shared.plane import PlaneContext, Poller
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.fields import Field
from apps.chains.engine.hybrid import Nf, Series
from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, FlowMatch, read_match
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import WITH_PORTS, Packet, parse
from apps.chains.engine.packets.protocols import ICMPV6
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.layers import Layer
from apps.chains.engine.plane.shim import Shim, ShimFlag, shim_encode
from apps.chains.formats.device_spec import parse_server_spec
from tests.support.chain_specs import Run
from tests.support.fake_ring import FakeRing
from tests.support.server_bench import CHAIN, ONE, Fabric, mac_of
from tests.unit.chains.engine.nfs.making import error_about, packet

MATCHES: dict[int, dict[str, Any]] = {
    1: {"dst": "192.168.0.0/24", "proto": "tcp", "dst_port": [80]},
    2: {"src": "10.1.0.0/16", "proto": "udp"},
    3: {"dst": "2001:db8::/32"},
    4: {"proto": "tcp"},
}


def match_of(**fields: Any) -> FlowMatch:
    return read_match(Settings(fields, "match", MATCH_FIELDS))


RULES = [(path, match_of(**fields)) for path, fields in MATCHES.items()]


class Rules:
    """A layer for each rule."""

    def __init__(self, rules):
        layers = [Layer(path, (match,)) for path, match in rules]
        self._table = LayerTable(layers, INGRESS, ConnectionTracker(), lambda path: path)

    def path_of(self, frame):
        return next(self._table.paths_of(frame), 0)


def slowly(frame: bytes) -> int:
    """Return the path by looking at every rule, bit by bit."""
    packet = parse(frame)
    if not packet.ip_version:
        return 0
    width = 4 if packet.ip_version == 4 else 16
    addresses = packet.addresses()
    src, dst = addresses[:width], addresses[width:]

    def inside(address: bytes, net: object) -> bool:
        network = ip_network(str(net))
        size = network.prefixlen
        return len(address) == network.max_prefixlen // 8 and (
            int.from_bytes(address) >> (8 * width - size)
            == int(network.network_address) >> (8 * width - size)
        )

    for path, match in MATCHES.items():
        if "src" in match and not inside(src, match["src"]):
            continue
        if "dst" in match and not inside(dst, match["dst"]):
            continue
        if "proto" in match and packet.proto != {"tcp": 6, "udp": 17}[match["proto"]]:
            continue
        if "dst_port" in match and has_ports(packet) and packet.get(Field.DST_PORT) not in match["dst_port"]:
            continue
        return path
    return 0


def has_ports(packet: Packet) -> bool:
    """Whether ports can be read, or there are none: where they are hidden, rules for ports take the packet."""
    return packet.has_ports or packet.proto not in WITH_PORTS


def test_icmp_errors_take_the_path_of_the_connection_that_they_are_about() -> None:
    rules = Rules([(1, match_of(dst="203.0.113.5", dst_port=["2000-2999"], proto="tcp", src_port=[80]))])
    for port, path in ((2000, 1), (3000, 0)):
        error = error_about(packet("203.0.113.5", "192.168.0.1", port, 80))
        assert rules.path_of(bytes(error.data)) == path


def test_the_first_rule_that_takes_a_packet_names_its_path() -> None:
    rules = Rules(RULES)
    frames = list(TrafficSource(TrafficMix(flow_count=60, odd_ratio=0.2), 1).frames(3000))
    found = [rules.path_of(frame) for frame in frames]
    assert found == [slowly(frame) for frame in frames]
    assert set(found) >= {0, 1, 2, 3, 4}


@pytest.mark.parametrize("port", [80, 81])
def test_fragments_take_the_path_of_their_first(port: int) -> None:
    """Only the first has ports: the others would pass by a firewall."""
    rules = Rules([(1, match_of(proto="udp", dst_port=[80]))])
    first, later, lone = (
        build_frame(
            FrameParts(b"\x0a\0\0\1", b"\x0a\0\0\2", 17, b"x" * 64, src_port=5, dst_port=port,
                       ip_id=number, fragment=fragment)
        )
        for number, fragment in ((7, 0x2000), (7, 0x0009), (8, 0x0009))
    )  # fmt: skip
    assert [rules.path_of(frame) for frame in (first, later, lone)] == [port == 80, port == 80, 1]


def test_neighbours_find_each_other_past_any_chain() -> None:
    """As ARP does: else a firewall that denies by default would cut off IPv6."""
    rules, ends = Rules([(1, match_of())]), (b"\xfd" + bytes(14) + b"\1", b"\xfd" + bytes(14) + b"\2")
    echo = build_frame(FrameParts(*ends, ICMPV6, b"x" * 24))
    found = {
        kind: rules.path_of(echo[:54] + bytes((kind,)) + echo[55:]) for kind in (128, 129, 133, 135, 136, 137)
    }
    assert found == {128: 1, 129: 1, 133: 0, 135: 0, 136: 0, 137: 0}


class Path:
    """A path whose packets are sent and come back without being anywhere."""

    def __init__(self) -> None:
        device, run = Device(CLASSIFIER), Run(CHAIN, Series(tuple(Nf(index, ONE) for index in range(4))))
        device.own_mac = mac_of(CLASSIFIER)
        device.install(parse_server_spec({"fabric": "fabric", "paths": [run.path_spec()]}).paths)
        self.egress = run.table.operators[-1].id
        self.flow = PathFlow()
        self.flow.epoch = self.flow.wanted = 1
        self.plane = ClassifierPlane(device, {7: self.flow}, lambda event, data: None)
        self.ring, self.wire = FakeRing(), Fabric()
        self.wire.ring = self.ring.address

    def send(self, count: int, now_us: int = 0) -> None:
        """Give out numbers."""
        for _ in range(count):
            self.flow.routes[0].next_id += 1
            self.flow.routes[0].mark_sent(now_us)

    def come(self, packet_id: int, flags: int = 0, dropped_by: int = 2) -> None:
        """Let a packet come back."""
        shim = Shim(7, self.egress, 1, packet_id, 1, 0, flags)
        self.ring.put(shim_encode(mac_of(CLASSIFIER), bytes(6), shim, bytes((dropped_by,))))
        assert not list(self.plane.fabric(self.wire, self.wire, self.wire, 100))  # type: ignore[arg-type]


def test_what_is_in_flight_is_what_did_not_come_back() -> None:
    path = Path()
    flow = path.flow
    path.send(5)
    path.come(1)
    path.come(3, ShimFlag.NIL)
    path.come(2)
    assert (flow.in_flight, flow.counters["out"], flow.counters["dropped"]) == (2, 1, 1)
    assert (flow.counters["lost"], flow.counters["late"]) == (1, 1)
    path.come(99)
    assert flow.counters["late"] == 2, "nobody sent that"
    path.plane.count()
    assert flow.dropped_by == {2: 1}


def test_what_is_under_way_for_too_long_is_given_up() -> None:
    path = Path()
    flow = path.flow
    path.send(3, now_us=0)
    path.send(2, now_us=5000)
    flow.give_up(999, 1000)
    assert flow.in_flight == 5
    flow.give_up(1000, 1000)
    assert (flow.in_flight, flow.counters["timed_out"]) == (2, 3)
    path.come(2)
    assert flow.counters["late"] == 1


def test_an_epoch_waits_until_nothing_is_in_flight_or_too_long() -> None:
    path = Path()
    flow = path.flow
    flow.epoch = 0
    assert try_switch(flow, 0, 1000), "nothing was under way"
    path.send(2)
    flow.wanted = 2
    assert not try_switch(flow, 10, 1000)
    path.come(2)
    assert try_switch(flow, 20, 1000)
    assert flow.epoch == 2
    path.send(1)
    flow.wanted = 3
    assert not try_switch(flow, 100, 1000)
    assert not try_switch(flow, 1099, 1000)
    assert try_switch(flow, 1100, 1000)
    assert (flow.epoch, flow.in_flight, flow.counters["timed_out"]) == (3, 0, 1)


def test_a_change_that_is_called_off_leaves_no_deadline_for_the_next() -> None:
    path = Path()
    path.send(1)
    path.flow.want(2)
    assert not try_switch(path.flow, 10, 1000)
    path.flow.want(1)
    path.flow.want(2)
    assert not try_switch(path.flow, 5000, 1000)


def test_the_classifier_reads_before_it_gives_up_after_its_own_pause(monkeypatch) -> None:
    path, loop = Path(), ClassifierLoop(PlaneContext(Device(CLASSIFIER), Poller(), print, print))
    loop._fabric, loop._has_fabric, loop._flows[7] = Mock(), True, path.flow
    loop.tick(0)
    sent_ns = time.time_ns()
    path.send(2, sent_ns // 1000)
    monkeypatch.setattr(time, "time_ns", lambda: sent_ns + 10**10)
    loop.tick(0)
    path.come(1)
    loop.tick(0)
    assert (path.flow.counters["out"], path.flow.counters["timed_out"]) == (1, 1)


@given(st.lists(st.sampled_from(["send", "back", "drop", "skip", "again"]), max_size=60))
def test_every_packet_has_one_fate(steps: list[str]) -> None:
    path, newest = Path(), 0
    flow = path.flow
    for now_us, step in enumerate(steps):
        if step == "send":
            path.send(1, now_us)
        elif step == "again":
            path.come(newest)
        elif newest + (2 if step == "skip" else 1) < flow.routes[0].next_id:
            newest += 2 if step == "skip" else 1
            path.come(newest, ShimFlag.NIL if step == "drop" else 0)
        counted = sum(flow.counters[name] for name in ("out", "dropped", "lost", "timed_out"))
        assert counted + flow.in_flight == flow.routes[0].next_id - 1
