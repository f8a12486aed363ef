"""The way back: a reply to whatever a chain lets out takes it, and arrives where the first packet came from."""

from dataclasses import replace
from ipaddress import ip_address
from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, read_match
from apps.chains.engine.nfs.network_function import NetworkFunction, reverse_key
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.engine.packets.protocols import ICMP, TCP, UDP
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.return_path import (
    MATCHES_MAX,
    Running,
    functions_back,
    replies_to,
    return_table,
)
from tests.unit.chains.engine.nfs.making import answer_to, error_about

VIP = "192.168.0.1"
PARAMS: dict[str, dict[str, object]] = {
    "nat": {"inside": "10.0.0.0/8", "public": "203.0.113.5", "port_low": 2000, "port_high": 2999},
    "load_balancer": {"vip": VIP, "backends": [{"address": "172.16.0.1"}, {"address": "172.16.0.2"}]},
    "firewall": {"rules": [{"action": "allow", "proto": "tcp"}]},
    "monitor": {},
}
MATCHES = ({}, {"src": "10.0.0.0/8"}, {"dst": "192.168.0.0/16", "proto": "tcp", "dst_port": [80]})
ORDERS = [order for size in range(1, 5) for order in permutations(PARAMS, size)]


def chain_of(types: tuple[str, ...]) -> Chain:
    nfs = (
        NfInstance(name, name, CATALOGUE[name].profile, CATALOGUE[name].service, PARAMS[name])
        for name in types
    )
    return Chain("tested", tuple(nfs), 100.0)


def frame_of(src: str, src_port: int, dst: str, dst_port: int, proto: int = TCP) -> Packet:
    ends = ip_address(src).packed, ip_address(dst).packed
    return parse(build_frame(FrameParts(*ends, proto, b"hello", src_port=src_port, dst_port=dst_port)))


def is_matched(packet: Packet, chain: Chain, match: dict[str, object]) -> bool:
    running = [Running(nf.type, nf.params, nf.profile) for nf in chain.nfs]
    rules = [read_match(Settings(one, "match", MATCH_FIELDS)) for one in replies_to(match, running)]
    return any(rule.has(4, packet.flow_key(), has_ports=True) for rule in rules)


def passes(packet: Packet, nfs: list[NetworkFunction]) -> bool:
    return all(nf.process(packet, 0) for nf in nfs)


@pytest.mark.parametrize("types", ORDERS, ids="-".join)
def test_replies_arrive_where_the_first_packet_came_from(types: tuple[str, ...]) -> None:
    chain = chain_of(types)
    nfs = [make_nf(name, PARAMS[name]) for name in types]
    back = [nfs[index] for index in functions_back(chain)]
    for match in MATCHES:
        for client in ("10.0.0.7", "10.200.0.7"):
            sent = frame_of(client, 5555, VIP, 80)
            asked = sent.flow_key()
            assert passes(sent, nfs)
            reply = answer_to(sent)
            assert is_matched(reply, chain, dict(match))
            assert passes(reply, back)
            assert reply.flow_key() == reverse_key(asked)
            error = error_about(sent)
            assert is_matched(error, chain, dict(match))
            assert passes(error, back)
            assert error.flow_key() == reverse_key(asked)
            assert error.addresses()[4:] == asked[:4]
    stranger = frame_of("198.51.100.9", 53, "10.0.0.7", 5555, UDP)
    assert passes(stranger, back) is ("firewall" not in types)


@pytest.mark.parametrize("types", [("nat", "firewall"), ("firewall", "nat"), ("nat", "load_balancer")])
def test_answers_to_a_ping_take_the_way_back(types: tuple[str, ...]) -> None:
    chain = chain_of(types)
    nfs = [
        make_nf(name, PARAMS[name] | ({"default": "allow"} if name == "firewall" else {})) for name in types
    ]
    sent = frame_of("10.0.0.7", 5555, "1.1.1.1", 0, ICMP)
    asked = sent.flow_key()
    assert passes(sent, nfs)
    reply = answer_to(sent)
    assert is_matched(reply, chain, {"src": "10.0.0.0/8"})
    assert not is_matched(reply, chain, {"src": "10.0.0.0/8", "proto": "tcp", "dst_port": [80]})
    assert passes(reply, [nfs[index] for index in functions_back(chain)])
    assert reply.flow_key() == reverse_key(asked)


def test_functions_come_in_reverse_order_where_the_plan_runs_them() -> None:
    chain = chain_of(("nat", "monitor", "firewall"))
    root = Series((Nf(0, "a"), Parallel((Nf(1, "b"), Nf(2, "c")), (Copy.SHARED, Copy.SHARED), "b")))
    table = return_table(chain, root)
    assert table is not None
    assert [(row.nf_index, row.server) for row in table.operators] == [(2, "c"), (0, "a"), (None, CLASSIFIER)]
    assert return_table(replace(chain, is_one_way=True), root) is None
    assert return_table(chain_of(("monitor",)), Nf(0, "a")) is None


@given(st.lists(st.sampled_from(["nat", "load_balancer", "proxy"]), max_size=12))
def test_a_long_chain_has_few_rules_and_misses_no_reply(types: list[str]) -> None:
    """Where ways to translate multiply, rules become wider, never narrower."""
    match = {"src": "10.0.0.0/8", "proto": "tcp"}
    nfs = [Running(name, PARAMS.get(name, {}), CATALOGUE[name].profile) for name in types]
    found = replies_to(match, nfs)
    assert 1 <= len(found) <= MATCHES_MAX
    assert all(one["proto"] == "tcp" for one in found)
    if "proxy" in types:
        assert any("dst" not in one for one in found)
