"""Firewall: the first rule that matches decides, replies of allowed flows pass, the table is bounded."""

import ipaddress
import random
from dataclasses import replace

import pytest

from apps.chains.engine.nfs.firewall import Firewall
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import SYN, TCP, UDP
from tests.unit.chains.engine.nfs.making import answer_to, error_about, packet


def test_first_match_decides_then_the_default() -> None:
    firewall = Firewall(
        {
            "rules": [
                {"action": "deny", "src": "10.0.0.66"},
                {"action": "allow", "src": "10.0.0.0/24", "proto": "tcp", "dst_port": [80, "8000-8100"]},
            ]
        }
    )
    assert not firewall.process(packet("10.0.0.66", "1.1.1.1"), 0)
    assert firewall.process(packet("10.0.0.1", "1.1.1.1", 5, 8050), 0)
    assert not firewall.process(packet("10.0.0.1", "1.1.1.1", 5, 8101), 0)
    assert not firewall.process(packet("10.0.0.1", "1.1.1.1", 5, 80, proto=UDP), 0)
    assert not firewall.process(packet("10.0.1.1", "1.1.1.1"), 0)
    assert +firewall.counters == {
        "passed": 1, "denied": 4, "rule 1: action deny, src 10.0.0.66": 1, "default: deny": 3,
        "rule 2: action allow, dst_port 80 8000-8100, proto tcp, src 10.0.0.0/24": 1,
    }  # fmt: skip


def test_replies_pass_only_when_stateful_and_only_after_the_request() -> None:
    rules = [{"action": "allow", "src": "10.0.0.0/8"}]
    stateful, stateless = Firewall({"rules": rules}), Firewall({"rules": rules, "is_stateful": False})
    reply = packet("1.1.1.1", "10.0.0.1", 80, 1000)
    for firewall in (stateful, stateless):
        assert not firewall.process(reply, 0)
        assert firewall.process(packet("10.0.0.1", "1.1.1.1"), 1)
    assert stateful.process(reply, 2)
    assert not stateless.process(reply, 2)
    assert not stateful.process(packet("1.1.1.1", "10.0.0.1", 81, 1000), 3)


@pytest.mark.parametrize(("client_port", "server_port"), [(40_000, 22), (2000, 22), (40_000, 50_000)])
def test_a_server_that_speaks_first_does_not_keep_a_denied_connection_open(client_port, server_port) -> None:
    request = packet("1.1.1.1", "10.0.0.1", client_port, server_port)
    by_port = {"rules": [{"action": "deny", "dst_port": [server_port]}], "default": "allow"}
    outbound = {"rules": [{"action": "allow", "src": "10.0.0.0/8"}]}
    for firewall in (Firewall(by_port), Firewall(outbound)):
        assert firewall.process(answer_to(request), 0)
        assert not firewall.process(request, 1)


def test_a_handshake_tells_the_client_whatever_the_ports() -> None:
    firewall = Firewall({"rules": [{"action": "allow", "src": "10.0.0.0/8"}]})
    request = packet("10.0.0.1", "1.1.1.1", 800, 2049, flags=SYN)
    assert firewall.process(request, 0)
    assert firewall.process(answer_to(request), 1)


def test_icmp_errors_pass_with_an_allowed_flow_alone() -> None:
    """Whom a stranger's error quotes as the other side is for the stranger to choose."""
    nf = Firewall(
        {"rules": [{"action": "allow", "src": "192.168.0.0/16"}, {"action": "allow", "src": "10.0.0.1"}]}
    )
    sent = packet("10.0.0.1", "192.168.0.1", 1000, 80)
    assert not nf.process(error_about(sent), 0)
    assert nf.process(sent, 0)
    assert nf.process(error_about(sent), 0)
    assert not nf.process(error_about(packet("10.0.0.1", "192.168.0.1", 1001, 80)), 0)


def test_the_flow_unused_for_longest_is_forgotten() -> None:
    firewall = Firewall({"rules": [{"action": "allow", "src": "10.0.0.0/8"}], "flows_max": 2})
    for last in (1, 2):
        firewall.process(packet(f"10.0.0.{last}", "1.1.1.1"), 0)
    assert firewall.process(packet("1.1.1.1", "10.0.0.1", 80, 1000), 1)
    firewall.process(packet("10.0.0.3", "1.1.1.1"), 2)
    assert firewall.process(packet("1.1.1.1", "10.0.0.1", 80, 1000), 3)
    assert not firewall.process(packet("1.1.1.1", "10.0.0.2", 80, 1000), 3)


def test_rules_with_ports_never_match_packets_without() -> None:
    firewall = Firewall({"rules": [{"action": "allow", "dst_port": ["0-65535"]}]})
    assert firewall.process(packet("10.0.0.1", "1.1.1.1"), 0)
    assert not firewall.process(packet("10.0.0.1", "1.1.1.1", proto=1), 0)


def test_ports_that_nobody_can_read_pass_no_rule_that_asks_for_them() -> None:
    """A lone fragment, and a header cut so short that its ports are missing (RFC 1858)."""
    parts = FrameParts(b"\x0a\0\0\1", b"\1\1\1\1", TCP, b"x" * 40, 1000, 22)
    hidden = build_frame(replace(parts, fragment=5)), build_frame(parts)[:40]
    ssh = {"action": "deny", "dst_port": [22]}
    for rules, is_passing in (
        ([ssh], False),
        ([{"src": "10.0.0.1"}, ssh], True),
        ([{**ssh, "proto": "udp"}], True),
    ):
        firewall = Firewall({"rules": rules, "default": "allow"})
        assert [firewall.process(parse(frame), 0) for frame in hidden] == [is_passing] * 2


def test_what_is_not_ip_passes() -> None:
    assert Firewall({}).process(parse(b"\xff" * 12 + b"\x08\x06" + bytes(46)), 0)


def test_random_rules_equal_the_twin() -> None:
    """The twin asks the library for addresses and goes through the rules in order, remembering nothing."""
    rng = random.Random(1)
    for _ in range(60):
        rules = [
            {
                "action": rng.choice(("allow", "deny")),
                "src": f"10.0.{rng.randrange(2)}.0/{rng.choice((16, 23, 24, 31))}",
                "proto": rng.choice(("tcp", "udp", "any")),
                "dst_port": rng.choice(([], [80], ["70-90", 443])),
            }
            for _ in range(rng.randrange(5))
        ]
        firewall = Firewall({"rules": rules, "is_stateful": False, "default": "allow"})
        for _ in range(20):
            src, port = f"10.0.{rng.randrange(3)}.{rng.randrange(4)}", rng.choice((69, 70, 80, 443))
            proto = rng.choice((TCP, UDP))
            assert firewall.process(packet(src, "1.1.1.1", 9, port, proto=proto), 0) == twin(
                rules, src, proto, port
            )


def twin(rules: list[dict[str, object]], src: str, proto: int, port: int) -> bool:
    for rule in rules:
        network = ipaddress.ip_network(str(rule["src"]), strict=False)
        is_port = rule["dst_port"] == [] or port in {
            80: {80},
            "70-90": {*range(70, 91), 443},
        }.get(rule["dst_port"][0], set())  # type: ignore[index]
        if (
            ipaddress.ip_address(src) in network
            and rule["proto"] in ("any", {TCP: "tcp", UDP: "udp"}[proto])
            and is_port
        ):
            return rule["action"] == "allow"
    return True
