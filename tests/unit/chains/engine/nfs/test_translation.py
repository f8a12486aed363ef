"""Load balancer and NAT: both directions, known flows keep what they have, and ports are reused."""

import random
from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.engine.nfs.connections import TRANSITORY_US
from apps.chains.engine.nfs.load_balancer import LoadBalancer
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.packets.protocols import ERRORS, ICMP, TCP, UDP
from tests.support.examples import examples
from tests.unit.chains.engine.checking import are_checksums_right
from tests.unit.chains.engine.nfs.making import answer_to, ends, error_about, packet

VIP = "192.0.2.1"


def balancer(*addresses: str, **more: object) -> LoadBalancer:
    return LoadBalancer({"vip": VIP, "backends": [{"address": one} for one in addresses], **more})


def chosen(nf: LoadBalancer, client: str, port: int) -> str:
    one = packet(client, VIP, port, 80)
    assert nf.process(one, 0)
    assert are_checksums_right(one)
    return ends(one)[2]


def test_flows_stay_and_replies_come_from_the_virtual_address() -> None:
    nf = balancer("10.0.0.1", "10.0.0.2")
    backend = chosen(nf, "1.1.1.1", 5000)
    assert chosen(nf, "1.1.1.1", 5000) == backend
    reply = packet(backend, "1.1.1.1", 80, 5000)
    nf.process(reply, 0)
    assert ends(reply) == (VIP, 80, "1.1.1.1", 5000)
    other = packet(backend, "1.1.1.1", 80, 5001)
    nf.process(other, 0)
    assert ends(other)[0] == backend
    assert nf.counters == {"forward": 2, "reply": 1, "other": 1}


def test_only_its_port_and_protocol() -> None:
    nf = balancer("10.0.0.1", port=80, proto="tcp")
    for one in (
        packet("1.1.1.1", VIP, 5, 81),
        packet("1.1.1.1", VIP, 5, 80, proto=UDP),
        packet("::1", "::2"),
    ):
        before = bytes(one.data)
        nf.process(one, 0)
        assert bytes(one.data) == before


def test_weights_share_flows_and_a_new_backend_moves_few() -> None:
    """Weights 1 and 3: a quarter and three quarters; a third backend takes a third, the others keep the rest."""
    nf = LoadBalancer(
        {"vip": VIP, "backends": [{"address": "10.0.0.1"}, {"address": "10.0.0.2", "weight": 3}]}
    )
    counts = Counter(chosen(nf, "1.1.1.1", port) for port in range(1000, 2500))
    assert abs(counts["10.0.0.1"] / 1500 - 0.25) < 0.04
    two, three = balancer("10.0.0.1", "10.0.0.2"), balancer("10.0.0.1", "10.0.0.2", "10.0.0.3")
    moved = [
        after
        for before, after in (
            (chosen(two, "1.1.1.1", port), chosen(three, "1.1.1.1", port)) for port in range(1000, 2000)
        )
        if before != after
    ]
    assert set(moved) == {"10.0.0.3"}
    assert abs(len(moved) / 1000 - 1 / 3) < 0.05


NAT = {"inside": "10.0.0.0/8", "public": "203.0.113.1", "port_low": 2000, "port_high": 2002}


def out(nf: Nat, src: str, port: int, dst: str = "1.1.1.1", proto: int = 6) -> int:
    one = packet(src, dst, port, 80, proto=proto)
    assert nf.process(one, 0)
    assert are_checksums_right(one)
    assert ends(one)[0] == "203.0.113.1"
    return ends(one)[1]


def back(nf: Nat, port: int, proto: int = 6) -> tuple[str, int]:
    one = packet("1.1.1.1", "203.0.113.1", 80, port, proto=proto)
    assert nf.process(one, 0)
    assert are_checksums_right(one)
    return ends(one)[2:]


def test_there_and_back_again() -> None:
    nf = Nat(NAT)
    port = out(nf, "10.0.0.1", 5000)
    other = min({2000, 2001, 2002} - {port})
    assert 2000 <= port <= 2002
    assert back(nf, port) == ("10.0.0.1", 5000)
    assert back(nf, other) == ("203.0.113.1", other)
    assert back(nf, port, UDP) == ("203.0.113.1", port)


@pytest.mark.parametrize("proto", [TCP, UDP])
def test_inside_hosts_reach_each_other_at_their_public_ports(proto):
    """RFC 4787 REQ-9, RFC 5382 REQ-8."""
    nf = Nat({**NAT, "port_high": 2099})
    first, second = (out(nf, f"10.0.0.{host}", 5000, proto=proto) for host in (1, 2))
    request = packet("10.0.0.1", "203.0.113.1", 5000, second, proto=proto)
    assert nf.process(request, 0)
    assert are_checksums_right(request)
    assert ends(request) == ("203.0.113.1", first, "10.0.0.2", 5000)


def test_a_third_party_reaches_a_port_only_until_its_mapping_expires():
    nf = Nat({**NAT, "port_high": 2099})
    ports = [out(nf, "10.0.0.1", port, proto=UDP) for port in range(1, 10)]

    def reaches(at_us):
        one = packet("9.9.9.9", "203.0.113.1", 7, ports[-1], proto=UDP)
        nf.process(one, at_us)
        return ends(one)[2] == "10.0.0.1"

    assert reaches(TRANSITORY_US)
    assert not any(reaches(TRANSITORY_US + 1) for _ in ports)
    assert not nf.mappings


def test_a_mapping_does_not_depend_on_the_destination() -> None:
    """RFC 4787 REQ-1."""
    nf = Nat(NAT)
    assert (
        out(nf, "10.0.0.1", 5000)
        == out(nf, "10.0.0.1", 5000, "2.2.2.2")
        != out(nf, "10.0.0.1", 5000, proto=UDP)
    )


def test_a_full_pool_takes_the_port_of_the_oldest_unanswered_connection() -> None:
    nf = Nat(NAT)
    ports = [out(nf, "10.0.0.1", port) for port in (1, 2, 3)]
    assert sorted(ports) == [2000, 2001, 2002]
    back(nf, ports[0])
    assert out(nf, "10.0.0.1", 4) == ports[1]
    assert back(nf, ports[1]) == ("10.0.0.1", 4)


def test_inside_traffic_and_what_has_no_ports_pass() -> None:
    nf = Nat(NAT)
    for one in (
        packet("10.0.0.1", "10.0.0.2"),
        packet("10.0.0.1", "1.1.1.1", proto=47),
        packet("::1", "::2"),
        packet("::1", "::2", proto=58),
    ):
        before = bytes(one.data)
        assert nf.process(one, 0)
        assert bytes(one.data) == before


def test_no_two_inside_endpoints_ever_share_a_port() -> None:
    nf, rng = Nat({**NAT, "port_high": 2007}), random.Random(1)
    for _ in range(400):
        out(nf, f"10.0.0.{rng.randrange(1, 5)}", rng.randrange(6))
        assert len(set(nf.mappings.values())) == len(nf.mappings) == len(nf.owners) == len(nf.transitory)


PROTOCOLS = (TCP, UDP, ICMP)


@settings(max_examples=examples(200), deadline=None)
@given(
    seed=st.integers(0, 10**9),
    proto=st.sampled_from(PROTOCOLS),
    kind=st.sampled_from(sorted(ERRORS)),
    quoted_bytes=st.sampled_from([28, 36, 38, 40, 548]),
)
def test_there_and_back_gives_the_packet_that_was_sent(
    seed: int, proto: int, kind: int, quoted_bytes: int
) -> None:
    """Answers and errors arrive byte for byte as if nobody had translated, whichever side they come from."""
    nf, rng = Nat(NAT), random.Random(seed)
    for _ in range(3):
        sent = packet(
            "10.0.0.7", "1.1.1.1", rng.randrange(1, 65536), 80, rng.randbytes(rng.randrange(40)), proto
        )
        outside = sent.copy()
        assert nf.process(outside, 0)
        assert are_checksums_right(outside)
        for back, expected in (
            (answer_to(outside), answer_to(sent)),
            (
                error_about(outside, kind=kind, quoted_bytes=quoted_bytes),
                error_about(sent, kind=kind, quoted_bytes=quoted_bytes),
            ),
        ):
            assert nf.process(back, 0)
            assert back.data == expected.data
        answer = answer_to(outside)
        expected = error_about(answer, "203.0.113.1", kind, quoted_bytes)
        nf.process(answer, 0)
        complaint = error_about(answer, "10.9.9.9", kind, quoted_bytes)
        assert nf.process(complaint, 0)
        assert complaint.data == expected.data


def test_a_ping_gets_an_identifier_of_its_own() -> None:
    """RFC 5508 REQ-1: whatever the destination."""
    nf = Nat({**NAT, "port_high": 2007})
    first, second = (out(nf, f"10.0.0.{host}", 7, proto=ICMP) for host in (1, 2))
    assert out(nf, "10.0.0.1", 7, "2.2.2.2", ICMP) == first != second
    assert out(nf, "10.0.0.1", 7) not in (first, second)


@pytest.mark.parametrize("proto", PROTOCOLS)
def test_errors_about_no_mapping_stay_where_they_are(proto: int) -> None:
    """RFC 5508 REQ-4 and REQ-5: none is made for them, and the inside is not told of."""
    nf = Nat(NAT)
    stranger = error_about(packet("203.0.113.1", "1.1.1.1", 2000, 80, proto=proto))
    before = bytes(stranger.data)
    assert nf.process(stranger, 0)
    assert bytes(stranger.data) == before
    assert not nf.process(error_about(packet("1.1.1.1", "10.0.0.1", proto=proto), "10.0.0.1"), 0)
    assert not nf.process(answer_to(packet("1.1.1.1", "10.0.0.1", 5, proto=ICMP)), 0)
    assert nf.counters == {"other": 1, "lone": 2}
    assert not nf.mappings
