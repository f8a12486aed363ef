"""The connection table and the backend checks. Each test also compares the compiled form, packet by packet."""

import random
import time

import pytest

from apps.chains.agent.server.health import nf_health
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.protocols import ACK, FIN, ICMP, RST, SYN, TCP, UDP
from tests.unit.chains.agent.fast.hosted_nfs import hosted_as_twin
from tests.unit.chains.engine.checking import are_checksums_right
from tests.unit.chains.engine.nfs.making import answer_to, ends, error_about, packet, too_big

SERVER, PUBLIC = "192.0.2.1", "203.0.113.1"
BACKENDS = [{"address": f"198.51.100.{number}"} for number in (1, 2)]
TYPES = ("firewall", "nat", "load_balancer")


class Wire:
    """An NF with a table of some size between hosts and ``SERVER``."""

    def __init__(self, type_, size=100, **more):
        self.type, self.at_s, self.frames = type_, time.time() // 1 - 100, []
        self.params = {
            "firewall": {"rules": [{"src": "10.0.0.0/8"}, {"src": "2001:db8:1::/48"}], "flows_max": size},
            "nat": {"inside": "10.0.0.0/8", "public": PUBLIC, "port_low": 2000, "port_high": 1999 + size},
            "load_balancer": {"vip": SERVER, "backends": BACKENDS, "flows_max": size},
        }[type_] | more
        self.nf = make_nf(type_, self.params)

    def through(self, one):
        self.frames.append((at_us := round(self.at_s * 1e6), bytes(one.data)))
        return one if self.nf.process(one := one.copy(), at_us) else None

    def send(self, host, port, flags=SYN, proto=TCP, service=80):
        """Return the packet as a server gets it; ``None`` if none does."""
        sent = self.through(packet(f"10.0.0.{host}", SERVER, port, service, proto=proto, flags=flags))
        return None if sent is None or (self.type == "load_balancer" and ends(sent)[2] == SERVER) else sent

    def answers(self, sent, flags=ACK):
        """Whether the host gets the server's answer."""
        back = self.through(answer_to(sent, flags=flags))
        return back is not None and ends(back)[0] == SERVER and ends(back)[2] != PUBLIC

    def connect(self, host, port):
        sent = self.send(host, port)
        return sent if sent and self.answers(sent, SYN | ACK) and self.send(host, port, ACK) else None

    def problems(self):
        """Return the messages of the alarms that its server would report."""
        status = hosted_as_twin(self.type, self.params, self.frames).nf.status() | {"is_idle": False}
        row = nf_health([{"instance": "nf", "type": self.type}], {"nf": status}, ())["nf"]
        return {name: row[name] for name in ("table", "backends", "all_backends") if row[name]}


@pytest.mark.parametrize("type_", TYPES)
def test_short_flows_and_floods_evict_no_established_connection(type_):
    wire = Wire(type_)
    idle = [wire.connect(1, port) for port in range(1, 11)]
    assert wire.answers(call := wire.send(1, 5060, proto=UDP))
    for port in range(1, 200):
        assert wire.answers(wire.send(2, port, proto=UDP, service=53))
        assert wire.answers(wire.send(3, port), SYN | ACK)
        assert wire.answers(wire.connect(4, port), FIN | ACK)
        assert wire.send(4, port, FIN | ACK)
    assert all(map(wire.answers, [*idle, call]))
    assert wire.problems() == {}


@pytest.mark.parametrize("type_", TYPES)
def test_a_host_that_fills_its_share_leaves_room_and_is_named(type_):
    wire = Wire(type_)
    held = list(filter(None, (wire.connect(1, port) for port in range(1, 120))))
    assert len(held) == 75
    assert wire.connect(2, 1)
    assert all(map(wire.answers, held))
    assert wire.problems() == {"table": "has filled over 70 % of its 100 connections; 10.0.0.1 has the most"}
    wire.at_s += 7441
    assert all(wire.connect(1, port) for port in range(200, 240))
    assert wire.problems() == {}


@pytest.mark.parametrize("type_", TYPES)
@pytest.mark.parametrize(
    ("state", "timeout_s"),
    [
        ("half-open", 240),
        ("established", 7440),
        ("half-closed", 7440),
        ("reset", 240),
        ("revived", 7440),
        ("udp", 300),
    ],
)
def test_connections_expire_as_the_rfcs_ask(type_, state, timeout_s):
    wire = Wire(type_)
    for port, idle_s in ((1, timeout_s), (2, timeout_s + 1)):
        if state in ("half-open", "udp"):
            assert wire.answers(sent := wire.send(1, port, proto=UDP if state == "udp" else TCP), SYN | ACK)
        else:
            sent = wire.connect(1, port)
        for flags in {"half-closed": [FIN | ACK], "reset": [RST], "revived": [RST, ACK]}.get(state, ()):
            wire.send(1, port, flags)
        wire.at_s += idle_s - 1
        assert wire.through(error_about(sent))  # it renews nothing
        wire.at_s += 1
        assert wire.answers(sent) == (idle_s == timeout_s)
    assert wire.problems() == {}


def test_a_closed_connection_lets_no_new_one_in():
    wire = Wire("firewall")
    assert wire.answers(sent := wire.connect(1, 1), RST)
    assert not wire.answers(sent, SYN)
    assert wire.problems() == {}


def test_a_mapping_lasts_as_long_as_any_of_its_connections():
    wire = Wire("nat")
    sent = wire.connect(1, 1)
    assert ends(wire.send(1, 1, service=81))[1] == ends(sent)[1]
    wire.at_s += 1000
    assert all(wire.send(2, port) for port in range(1, 200))
    assert wire.answers(sent)


def test_the_parts_of_a_pool_are_disjoint_and_whole():
    wires = [Wire("nat", 20, pool_parts=3, pool_part=part) for part in range(3)]
    ports = [sorted({ends(wire.send(1, port))[1] for port in range(1, 40)}) for wire in wires]
    assert [port for part in ports for port in part] == list(range(2000, 2020))
    assert [wire.problems() for wire in wires] == [{}] * 3


def test_icmpv6_errors_pass_only_with_their_connection():
    wire = Wire("firewall")
    sent = wire.through(packet("2001:db8:1::1", "2001:db8:2::1"))
    assert wire.through(too_big(sent))
    assert not wire.through(too_big(packet("2001:db8:1::1", "2001:db8:2::1", 1001)))
    assert wire.problems() == {}


@pytest.mark.parametrize("proto", [TCP, UDP])
def test_a_balancer_translates_icmpv6_errors(proto):
    wire = Wire("load_balancer", vip="2001:db8::80", backends=[{"address": "2001:db8:2::1"}])
    sent = wire.through(original := packet("2001:db8:1::1", "2001:db8::80", payload=b"hello", proto=proto))
    told = wire.through(too_big(sent))
    assert are_checksums_right(told)
    assert told.data[told.quote :] == original.data[original.l3 :]
    complaint = wire.through(too_big(wire.through(answer := answer_to(sent))))
    assert complaint.data == too_big(answer).data
    assert wire.problems() == {}


def attempts(wire, port, dead, *, refuses):
    """Connect as a client does; return how many SYNs it took, or 0 if it failed."""
    for count in range(1, 6):
        sent = wire.send(1, port)
        if ends(sent)[2] not in dead:
            return count if wire.answers(sent, SYN | ACK) else 0
        if refuses and wire.answers(sent, RST | ACK):
            break
        wire.at_s += 1
    return 0


@pytest.mark.parametrize("refuses", [False, True])
def test_a_dead_backend_costs_a_delay_is_left_out_and_returns(refuses):
    wire, dead = Wire("load_balancer", port=80, checks_backends=True), ["198.51.100.2"]
    counts = [attempts(wire, port, dead, refuses=refuses) for port in range(1, 40)]
    assert sorted(counts) == [1] * 38 + [3]
    assert wire.problems() == {
        "backends": "gets no answer from 198.51.100.2, and sends new connections to the other backends"
    }
    wire.at_s += 10
    assert sorted(attempts(wire, port, dead, refuses=refuses) for port in range(40, 60)) == [1] * 19 + [2]
    wire.at_s += 10
    assert [ends(wire.connect(1, port))[2] for port in range(60, 100)].count(dead[0]) > 10
    assert wire.problems() == {}


def test_all_backends_are_used_when_all_fail():
    wire, dead = Wire("load_balancer", port=80, checks_backends=True), [one["address"] for one in BACKENDS]
    assert not attempts(wire, 1, dead, refuses=True)
    sent = [wire.send(1, port) for port in range(2, 30)]
    assert {ends(one)[2] for one in sent} == set(dead)
    assert wire.answers(sent[0], RST | ACK)
    assert wire.problems().keys() == {"all_backends"}


@pytest.mark.parametrize("type_", TYPES)
@pytest.mark.parametrize("seed", range(3))
def test_random_conversations_keep_the_counts_right(type_, seed):
    rng, more = random.Random(seed), {"checks_backends": True, "port": 80 * (seed % 2)}
    wire, sent = Wire(type_, 12, **(more if type_ == "load_balancer" else {})), []
    for _ in range(1500):
        wire.at_s += rng.choices((0, 0.5, 100, 4000), (60, 30, 2, 0.3))[0]
        flags = rng.choice((SYN, SYN, SYN | ACK, ACK, ACK, ACK, FIN | ACK, RST))
        if sent and rng.random() < 0.4:
            one = rng.choice(sent[-8:])
            wire.through(answer_to(one, flags=flags) if rng.random() < 0.9 else error_about(one))
        else:
            proto, service = rng.choice(((TCP, 80), (TCP, 80), (TCP, 81), (UDP, 80), (UDP, 53), (ICMP, 0)))
            sent += filter(None, [wire.send(rng.randrange(1, 4), rng.randrange(1, 4), flags, proto, service)])
        assert sum(wire.nf.hosts.values()) == wire.nf.established_count <= 12 - len(wire.nf.transitory)
    wire.problems()
