"""Network functions in slots do what their twins do, compiled or not: every byte, every drop, every state."""

import random
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.agent.fast.functions import COMPILED
from apps.chains.engine.nfs.connections import TRANSITORY_US
from apps.chains.engine.nfs.network_function import NetworkFunction
from apps.chains.engine.nfs.registry import MAKERS, make_nf
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.packets.traffic_mix import TrafficSource
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.plane.rule_table import FEW_RULES
from tests.support.examples import examples
from tests.unit.chains.agent.fast.hosted_nfs import HereBench, hosted_as_twin
from tests.unit.chains.engine.nf_cases import MIX, PARAMS, matches, timed_frames, tunnel_frames
from tests.unit.chains.engine.nfs.making import answer_to, error_about, packet


@pytest.mark.parametrize("type", MAKERS)
@settings(max_examples=examples(20), deadline=None)
@given(seed=st.integers(0, 100_000), header_only=st.booleans())
def test_a_hosted_function_does_what_its_twin_does(type: str, seed: int, header_only: bool) -> None:
    bench, twin = HereBench(NfSpec(type, type, PARAMS[type], 1, {1: 0})), make_nf(type, PARAMS[type])
    expected, vpn = [], make_nf("vpn", PARAMS["vpn"])
    packets = []
    for number, (at_us, frame) in enumerate(timed_frames(seed, 200)):
        sealed = parse(frame)
        if number % 4 == 0:
            vpn.process(sealed, at_us)
        data = bytes(sealed.header_copy().data if header_only else sealed.data)
        packet = parse(data, header_only)
        expected.append(bytes(packet.data) if twin.process(packet, at_us) else None)
        packets.append((at_us, data))
    bench.submit(packets, is_header_only=header_only)
    assert bench.finish() == expected
    assert bench.nf.function is not None
    assert bench.nf.function.nf.state() == twin.state()


@settings(max_examples=examples(20), deadline=None)
@given(seed=st.integers(0, 100_000))
def test_what_comes_back_to_a_nat_is_translated_as_by_its_twin(seed: int) -> None:
    _, twin = assert_as_twin("nat", PARAMS["nat"], conversation(seed))
    assert twin.counters["inbound"] > 20


def test_a_nat_turns_packets_back_and_expires_mappings_as_its_twin():
    params = {"inside": "10.0.0.0/8", "public": "203.0.113.1", "port_low": 2000, "port_high": 2019}
    frames = [(0, packet(f"10.0.0.{host}", "1.1.1.1", 5, 80, proto=UDP)) for host in range(1, 9)]
    for at_us in (1, TRANSITORY_US + 2):
        for source in ("9.9.9.9", "10.0.0.1"):
            frames += [
                (at_us, packet(source, "203.0.113.1", 5, port, proto=UDP)) for port in range(2000, 2020)
            ]
    _, twin = assert_as_twin("nat", params, [(at_us, bytes(one.data)) for at_us, one in frames])
    assert twin.counters["inbound"] == 8 + 1, "only the mapping that has answered itself lasts"


@pytest.mark.parametrize("type", COMPILED)
def test_new_flows_and_tunnels_are_decided_without_the_twin(type: str) -> None:
    """A twin takes a hundred times as long: a burst of new connections would cost all others their packets."""
    mix = replace(MIX, flow_count=1000, zipf_exponent=0.0, odd_ratio=0.0)
    frames = list(TrafficSource(mix, 1).timed(500, 2000.0))
    frames += [(10**6, frame) for frame in tunnel_frames()]
    hosted, _ = assert_as_twin(type, PARAMS[type], frames)
    assert hosted.counters.total() == 0


@settings(max_examples=examples(60), deadline=None)
@given(
    rules=st.lists(st.tuples(matches, st.integers(0, 63)), max_size=6),
    idle_count=st.sampled_from([0, FEW_RULES]),
    seed=st.integers(0, 100_000),
)
def test_any_rules_decide_as_for_the_twin(
    rules: list[tuple[dict[str, object], int]], idle_count: int, seed: int
) -> None:
    rules = [({"proto": "sctp"}, 0)] * idle_count + rules
    frames = timed_frames(seed, 100)
    assert_as_twin("header_enrichment", {"rules": [match | {"dscp": dscp} for match, dscp in rules]}, frames)
    actions = [match | {"action": ("allow", "deny")[number % 2]} for match, number in rules]
    assert_as_twin("firewall", {"rules": actions, "is_stateful": bool(seed % 2)}, frames)


@settings(max_examples=examples(20), deadline=None)
@given(weights=st.lists(st.integers(1, 100), min_size=1, max_size=40), is_ipv6=st.booleans())
def test_any_backends_are_chosen_as_by_the_twin(weights: list[int], is_ipv6: bool) -> None:
    mix = replace(MIX, flow_count=1000, servers=1, reply_ratio=0.0, odd_ratio=0.0, ipv6_ratio=is_ipv6)
    frames = list(TrafficSource(mix, 1).timed(200, 2000.0))
    vip = ip_address(parse(frames[0][1]).addresses()[16 if is_ipv6 else 4 :])
    backends = [{"address": str(vip + number), "weight": weight} for number, weight in enumerate(weights, 1)]
    _, twin = assert_as_twin("load_balancer", {"vip": str(vip), "backends": backends}, frames)
    assert twin.counters["forward"] == len(frames)


def assert_as_twin(
    type: str, params: Mapping[str, object], frames: Iterable[tuple[int, bytes]]
) -> tuple[NetworkFunction, NetworkFunction]:
    """Lead frames through a hosted function and through a twin alone; return the twins of both."""
    twin = make_nf(type, params)
    return hosted_as_twin(type, params, frames, twin).nf.function.nf, twin


def conversation(seed: int) -> Iterator[tuple[int, bytes]]:
    """Yield frames as a NAT gets them; what it lets out is answered, or an error comes back."""
    nat, rng = make_nf("nat", PARAMS["nat"]), random.Random(seed)
    for at_us, frame in timed_frames(seed, 150):
        packet = parse(frame)
        yield at_us, frame
        if nat.process(packet, at_us) and packet.has_ports and packet.ip_version == 4:
            back = rng.choice((answer_to, error_about))(packet)
            yield at_us, bytes(back.data)
            nat.process(back, at_us)
