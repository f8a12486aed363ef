"""Compiled NFs keep their connections when their parameters change."""

from dataclasses import replace

import pytest

from apps.chains.engine.packets.packet import parse
from apps.chains.formats.device_spec import NfSpec
from tests.support.slots import SlotBench
from tests.unit.chains.engine.nfs.making import answer_to, ends, packet

LAN = {"action": "allow", "src": "10.0.0.0/8"}


@pytest.fixture
def start():
    benches = []
    yield (
        lambda type_, **params: (
            benches.append(SlotBench(NfSpec("nf", type_, params, 1, {1: 0}))) or benches[-1]
        )
    )
    for bench in benches:
        bench.host.close()


def change(bench, **params):
    spec = bench.nf.spec
    bench.nf = bench.host.add(replace(spec, params={**spec.params, **params}))
    bench.host.hold([bench.nf], [])


def through(bench, packets):
    bench.submit((0, bytes(one.data)) for one in packets)
    return [frame and parse(frame) for frame in bench.finish()[-len(packets) :]]


@pytest.mark.parametrize("default", ["deny", "allow"])
def test_a_new_rule_ends_only_the_connections_that_it_denies(start, default):
    bench = start("firewall", default=default, rules=[LAN])
    requests = [packet("10.0.0.1", "192.0.2.1", 1000, port) for port in (80, 23)]
    both_ways = [*map(answer_to, requests), *requests] * 2
    assert all(through(bench, requests))
    change(bench, rules=[{"action": "deny", "dst_port": 23}, LAN])
    assert list(map(bool, through(bench, both_ways))) == [True, False] * 4
    change(bench, rules=[LAN])
    assert all(through(bench, both_ways))


def test_connections_stay_with_a_backend_until_it_is_removed(start):
    def backends(*numbers):
        return [{"address": f"192.0.2.{number}"} for number in numbers]

    def chosen():
        return [ends(one)[2] for one in through(bench, requests)]

    bench = start("load_balancer", vip="192.0.2.80", backends=backends(1, 2))
    requests = [packet("10.0.0.1", "192.0.2.80", port) for port in range(1000, 1060)]
    first = chosen()
    change(bench, backends=backends(1, 2, 3))
    assert chosen() == first
    change(bench, backends=backends(1, 3))
    last = chosen()
    assert set(last) == {"192.0.2.1", "192.0.2.3"}
    assert all(new == old for new, old in zip(last, first, strict=True) if old == "192.0.2.1")
    assert {ends(one)[0] for one in through(bench, list(map(answer_to, through(bench, requests))))} == {
        "192.0.2.80"
    }


def test_nat_mappings_last_as_long_as_the_public_address(start):
    bench = start("nat", inside="10.0.0.0/24", public="203.0.113.1")
    (sent,) = through(bench, [packet("10.0.0.1", "192.0.2.1")])
    change(bench, inside="10.0.0.0/8")
    assert ends(through(bench, [answer_to(sent)])[0])[2:] == ("10.0.0.1", 1000)
    change(bench, public="203.0.113.2")
    stale = packet("192.0.2.1", "203.0.113.2", 80, ends(sent)[1])
    assert ends(through(bench, [stale])[0]) == ends(stale)


@pytest.mark.parametrize("flows_max", [100, 200_000])
def test_connections_outlive_another_table_size(start, flows_max):
    bench = start("firewall", rules=[LAN])
    (sent,) = through(bench, [packet("10.0.0.1", "192.0.2.1")])
    change(bench, flows_max=flows_max)
    assert all(through(bench, [answer_to(sent)]))


def test_answered_connections_keep_their_ports_in_another_pool(start):
    bench = start("nat", inside="10.0.0.0/24", public="203.0.113.1", port_high=2000)
    requests = [packet("10.0.0.1", "192.0.2.1", 1000, port) for port in (80, 81)]
    answered, _ = through(bench, requests)
    through(bench, [answer_to(answered)])
    change(bench, port_low=3000, port_high=4000)
    kept, moved = (ends(one)[1] for one in through(bench, requests))
    assert kept == ends(answered)[1] <= 2000 < 3000 <= moved
    assert ends(through(bench, [answer_to(answered)])[0])[2:] == ("10.0.0.1", 1000)
