"""Which MAC address a frame leaves its path with."""

from ipaddress import ip_address

import pytest

from apps.chains.agent.classifier.fast.next_hops import own_mac
from apps.chains.agent.classifier.matching import EGRESS, INGRESS
from apps.chains.engine.plane.addresses import ChainAddress
from tests.unit.chains.agent.fast.next_hop_bench import (
    BACK,
    HOST,
    OTHER,
    PUBLIC,
    ROUTER,
    THERE,
    WEB,
    Bench,
    frame,
)

NAT = ChainAddress(BACK, ip_address(PUBLIC).packed)


@pytest.mark.parametrize("tag", [None, 5])
def test_translated_replies_go_to_the_mac_address_that_their_host_last_sent_from(tag: int | None) -> None:
    bench = Bench(NAT)
    for host, mac in (("10.0.0.1", HOST), ("10.0.0.2", OTHER), ("10.7.0.1", OTHER), ("10.0.0.1", OTHER)):
        request = frame(host, WEB, mac, ROUTER, tag)
        assert bench.through(THERE, request) == [request]
        assert bench.reply(host, HOST, tag) == [frame(WEB, host, ROUTER, mac, tag)]


def test_frames_that_keep_their_destination_keep_their_bytes() -> None:
    bench = Bench(NAT)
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
    bench, ours = Bench(NAT), own_mac(ip_address(PUBLIC).packed)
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
    bench, ours = Bench(ChainAddress(THERE, ip_address(vip).packed)), own_mac(ip_address(vip).packed)
    entering, leaving = (frame(client, dst, HOST, ours) for dst in (vip, backend))
    bench.plane.host_tables[EGRESS].learn(ip_address(backend).packed, OTHER)
    assert bench.through(THERE, entering, leaving) == [frame(client, backend, HOST, OTHER)]
    bench.plane.host_tables[EGRESS].forget(ip_address(backend).packed)
    assert bench.through(THERE, entering, leaving) == []


def test_a_frame_for_the_address_of_a_later_chain_goes_on():
    bench = Bench(ChainAddress(THERE, ip_address("10.0.0.100").packed))
    own, later = (
        frame("10.0.0.1", vip, HOST, own_mac(ip_address(vip).packed)) for vip in ("10.0.0.100", "10.0.0.101")
    )
    assert (bench.through(THERE, own), bench.through(THERE, later)) == ([], [later])
