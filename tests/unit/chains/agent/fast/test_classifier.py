"""A classifier launches packets as the operator table says: every frame, number and counter."""

from collections.abc import Iterator
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.matching import EGRESS, INGRESS, PathFlow
from apps.chains.agent.shared.runs import Device, PathRun
from apps.chains.engine.hybrid import Copy, Nf, Node, Parallel, Series
from apps.chains.engine.nfs.flow_match import ANY
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import ACK, SYN, TCP, UDP
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.layers import Layer, layers_of
from apps.chains.engine.plane.shim import EPOCH_AT, Shim, ShimFlag, shim_encode
from apps.chains.formats.device_spec import SPLIT_BY, RuleSpec, parse_server_spec
from tests.support.chain_specs import Run
from tests.support.fake_ring import FakeRing
from tests.support.server_bench import CHAIN, ONE, TWO, Fabric, mac_of
from tests.unit.chains.agent.fast.classifier_row import ROW
from tests.unit.chains.engine.nf_cases import MIX, matches, tunnel_frames
from tests.unit.chains.engine.nfs.making import packet

WIDE = Series((Parallel((Nf(0, ONE), Nf(1, TWO)), (Copy.SHARED, Copy.FULL), ONE), Nf(2, ONE), Nf(3, ONE)))
HEADERS = Series(
    (Parallel((Nf(0, ONE), Nf(1, TWO)), (Copy.HEADER, Copy.SHARED), ONE), Nf(2, ONE), Nf(3, ONE))
)
ROUTES = [ROW, Series(tuple(Nf(index, TWO) for index in range(4)))]
GROUP = "03:00:00:07:01:01"
NOW_US = 1_000_000


@pytest.fixture
def links() -> Iterator[list[Fabric]]:
    """Both ends of an interface for the fabric and of one for what has no path."""
    ends = [end for _ in range(2) for end in Fabric.pair()]
    yield ends
    for end in ends:
        end.close()


def launched(run: PathRun, number: int, frame: bytes, group: str) -> list[bytes]:
    """Return the frames of a packet, straight from the table."""
    first, own = run.by_id[run.spec.table.first], mac_of(CLASSIFIER)
    shim = Shim(7, first.id, 1, number, NOW_US)
    if first.server != CLASSIFIER:
        return [shim_encode(mac_of(first.server), own, shim, frame)]
    if group:
        return [shim_encode(bytes.fromhex(group.replace(":", "")), own, shim, frame)]
    found = []
    for hop in first.next:
        is_header = hop.copy is Copy.HEADER
        body = bytes(parse(frame).header_copy().data) if is_header else frame
        flags = ShimFlag.HEADER_ONLY if is_header else 0
        shim = shim._replace(operator=hop.operator, branch=hop.branch, flags=flags)
        found.append(shim_encode(mac_of(run.by_id[hop.operator].server), own, shim, body))
    return found


@pytest.mark.parametrize("group", ["", GROUP], ids=["frame by frame", "by a group"])
@pytest.mark.parametrize("root", [ROW, WIDE, HEADERS], ids=["row", "mirror", "mirror of headers"])
def test_packets_are_launched_as_the_table_says(links: list[Fabric], root: Node, group: str) -> None:
    device = Device(CLASSIFIER)
    device.own_mac = mac_of(CLASSIFIER)
    run_spec = Run(CHAIN, root, is_checked=False, groups={"1": group} if group and root is not ROW else {})
    device.install(parse_server_spec({"fabric": "fabric", "paths": [run_spec.path_spec()]}).paths)
    ((path, epoch),), flow = device.runs, PathFlow()
    flow.epoch = flow.wanted = epoch
    # Odd packets are launched by hand; of these also the headers travel whole.
    mix = TrafficMix(flow_count=20, odd_ratio=0.0 if root is HEADERS else 0.1)
    frames = [frame for frame in TrafficSource(mix, 5).frames(150) if parse(frame).ip_version]
    frames += tunnel_frames()
    plane = ClassifierPlane(device, {path: flow}, lambda event, data: None)
    plane.follow([[Layer(path, (ANY,))]] * 2)
    fabric, wire, egress, _ = links
    ring = FakeRing(has_bundles=False)
    ingress = Fabric()
    ingress.ring = ring.address
    sent: list[bytes] = []
    by_hand = 0
    for frame in frames:
        ring.put(frame)
        for odd in plane.take_in(INGRESS, ingress, egress, fabric, NOW_US):  # type: ignore[arg-type]
            assert plane.launch(path, odd, NOW_US, 0, fabric)  # type: ignore[arg-type]
            by_hand += 1
        sent += wire.received()
    ingress.close()
    (run,) = device.runs.values()
    expected = [one for number, frame in enumerate(frames, 1) for one in launched(run, number, frame, group)]
    assert sent == expected
    assert flow.routes[0].next_id == len(frames) + 1
    assert by_hand < len(frames) / 2
    if root is WIDE:
        counters = run.counters[run.spec.table.first]
        out = len(frames) * (1 if group else 2)
        assert (counters["in"], counters["out"], counters["copy"]) == (
            len(frames),
            out,
            0 if group else len(frames),
        )


@pytest.mark.parametrize("is_remembered", [True, False])
def test_flows_stay_known_across_epochs_unless_they_move(links: list[Fabric], is_remembered: bool) -> None:
    device, flow = Device(CLASSIFIER), PathFlow()
    plane = ClassifierPlane(device, {7: flow}, lambda *_: None)
    plane.follow([[Layer(7, (ANY,))]] * 2)
    fabric, wire, egress, ingress = links
    ring, frame = FakeRing(has_bundles=False), TrafficSource(TrafficMix(), 1).frame()
    ingress.ring = ring.address
    seen = []
    for epoch, route in enumerate((0, 0, 1), 1):
        split = {"buckets": [route], "by": ["src"], "is_remembered": is_remembered}
        paths = [Run(CHAIN, ROUTES, epoch=epoch, split=split).path_spec()]
        device.install(parse_server_spec({"fabric": "fabric", "paths": paths}).paths)
        flow.epoch = flow.wanted = epoch
        plane.hold()
        ring.put(frame)
        assert not list(plane.take_in(INGRESS, ingress, egress, fabric, NOW_US))  # type: ignore[arg-type]
        (sent,) = wire.received()
        assert sent[EPOCH_AT + 1] == epoch
        seen.append(sent[:6])
    assert seen == [mac_of(ONE), mac_of(ONE), mac_of(ONE if is_remembered else TWO)]


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(
    rules=st.lists(st.tuples(st.sampled_from([7, 8, 9]), matches), max_size=4),
    by=st.lists(st.sampled_from(SPLIT_BY), min_size=1, unique=True),
    is_remembered=st.booleans(),
    side=st.sampled_from([INGRESS, EGRESS]),
    seed=st.integers(0, 100_000),
)
def test_the_loop_gives_new_flows_the_path_and_route_that_python_would(
    rules: list[tuple[int, dict[str, object]]], by: list[str], is_remembered: bool, side: int, seed: int
) -> None:
    """Path 7 has two routes; the others are not applied, so their packets pass by. Path 9 skips path 7."""
    device, flow, twin = Device(CLASSIFIER), PathFlow(side), PathFlow(side)
    split = {"buckets": [0, 1, 1], "by": by, "is_remembered": is_remembered}
    device.install(
        parse_server_spec({"fabric": "fabric", "paths": [Run(CHAIN, ROUTES, split=split).path_spec()]}).paths
    )
    (run,) = device.runs.values()
    flow.epoch = flow.wanted = run.spec.epoch
    wanted, _ = layers_of([RuleSpec(path, match, (7,) if path == 9 else ()) for path, match in rules], ())
    plane = ClassifierPlane(device, {7: flow}, lambda *_: None)
    plane.follow([wanted] * 2)
    (fabric, wire), (near, far), ring = Fabric.pair(), Fabric.pair(), FakeRing(has_bundles=False)
    near.ring = ring.address
    source = TrafficSource(replace(MIX, flow_count=200, odd_ratio=0.0), seed)
    for frame in [*source.frames(60), *tunnel_frames()]:
        ring.put(frame)
        assert not list(plane.take_in(side, near, near, fabric, NOW_US))  # type: ignore[arg-type]
        found = [sent[:6] for sent in wire.received()], list(far.received())
        server = (ONE, TWO)[twin.route_of(run.spec, frame)]
        assert found == (([mac_of(server)], []) if 7 in plane.layers[side].paths_of(frame) else ([], [frame]))
    for end in (fabric, wire, near, far):
        end.close()


def test_connections_through_a_nat_keep_their_route_and_new_ones_follow_their_port(
    links: list[Fabric],
) -> None:
    device, flow, twin = Device(CLASSIFIER), PathFlow(), PathFlow()
    plane = ClassifierPlane(device, {7: flow}, lambda *_: None)
    plane.follow([[Layer(7, (ANY,))]] * 2)
    (fabric, wire, egress, ingress), ring = links, FakeRing(has_bundles=False)
    ingress.ring = ring.address

    def scale(count):
        pool = {"public": "203.0.113.1", "port_low": 1000, "size": 1000}
        split = {"buckets": [count - 1], "by": ["src", "src_port"], "pool": pool}
        paths = [Run(CHAIN, ROUTES[:count], epoch=count, split=split).path_spec()]
        device.install(parse_server_spec({"fabric": "fabric", "paths": paths}).paths)
        flow.epoch = flow.wanted = count
        plane.hold()

    def routes(source, *, flags=ACK, at_s=1, port=1999):
        """Return the routes of TCP, UDP and DNS."""
        plane.set_time(at_s)
        twin.now_s, found = at_s, []
        for proto, service in ((TCP, 80), (UDP, 443), (UDP, 53)):
            ring.put(
                frame := bytes(packet(source, "192.0.2.1", port, service, proto=proto, flags=flags).data)
            )
            assert not list(plane.take_in(INGRESS, ingress, egress, fabric, NOW_US))
            found.append(twin.route_of(device.runs[7, flow.epoch].spec, frame))
            assert [sent[:6] for sent in wire.received()] == [mac_of((ONE, TWO)[found[-1]])]
        return found

    scale(1)
    sources = ("10.0.0.1", "203.0.113.1")
    assert [routes(source) for source in sources] == [[0, 0, 0]] * 2
    scale(2)
    assert [routes(source) for source in sources] == [[0, 0, 1]] * 2
    assert [routes(source, at_s=302) for source in sources] == [[0, 1, 1]] * 2
    assert (
        routes(sources[0], flags=SYN, at_s=302) == routes(sources[1], flags=SYN | ACK, at_s=302) == [1, 1, 1]
    )
    assert routes(sources[1], port=1499) == [0, 0, 0]
