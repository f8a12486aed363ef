"""Traces against what a real kernel does with the same packets."""

import socket
import time
from dataclasses import replace
from pathlib import Path
from random import Random
from unittest import mock

import pytest

from nfvportal.datapath.linux import nft_listing
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.nftables import nft
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.examples import repetitions
from tests.support.explained import predicted, really

WEB = Packet("10.1.0.10", "10.2.0.10", "tcp", 40_000, 80)
MATCHES = (
    "ip saddr 10.1.0.0/28", "ip daddr != { 10.2.0.0/24, 10.3.0.5-10.3.0.20 }", "ip6 daddr fd00:2::/64",
    "tcp dport 80", "udp dport != 53", "meta l4proto { tcp, udp } th dport 50-100", "ip dscp { ef, 8-10 }",
    "ip6 dscp ef", "meta mark 1", "meta mark & 2 == 2", "ct mark != 0", "ct state new",
    "ct state { established, related }", "ct status dnat", "ct status & dnat == 0",
    "tcp flags & (syn | ack) == syn", "tcp flags & (fin | rst) != 0", "tcp option mptcp missing",
    "tcp option mptcp exists", "icmp type echo-request", "icmpv6 type echo-request", 'iifname "lan*"', "iif wan1",
    "ip daddr . tcp dport @servers", "ip daddr . tcp dport != @servers", "fib daddr type local",
    "meta nfproto ipv6", "ct direction original", "ct original ip daddr 10.3.0.10", "meta time > 1000000",
    "meta priority 1:2", "counter",
)  # fmt: skip
ACTIONS = (
    "accept", "drop", "return", "meta mark set 1", "meta mark set 2", "meta mark set meta mark | 2",
    "ct mark set 1", "meta mark set ct mark", "meta mark set ip daddr map { 10.2.0.0/24 : 1, 10.3.0.10 : 2 }",
    "jump inner", "goto inner", "tcp dport vmap { 80 : jump inner, 443 : drop }", "limit rate 1/second log",
    "ip dscp set ef",
)  # fmt: skip
ROUTED = ('oifname "wan2"', 'oifname . rt ip nexthop { "wan1" . 192.0.2.2 }', "meta priority set 1:2")
UNROUTED = ('fib daddr . mark oifname "wan2"', "fib saddr . iif oif missing", "fib daddr oif exists")


def add_router():
    for at, name in enumerate(("wan1", "wan2")):
        add_wire(name, f"192.0.2.{4 * at + 1}/30")
        for router in (f"192.0.2.{4 * at + 2}", "fe80::9"):
            ip(f"neighbour replace {router} lladdr 02:00:00:00:00:09 dev {name}")
        for version, router in (("-4", f"192.0.2.{4 * at + 2}"), ("-6", "fe80::9")):
            ip(f"{version} route add default via {router} dev {name} table {101 if at else 254}")
    add_wire("lan0", "10.1.0.1/24")
    ip("address add fd00:1::1/64 dev lan0 nodad")
    ip("neighbour replace 10.1.0.10 lladdr 02:00:00:00:00:09 dev lan0")
    for version in ("-4", "-6"):
        ip(f"{version} rule add fwmark 1 table 101")
        ip(f"{version} route add blackhole default table 102")
        ip(f"{version} rule add fwmark 3 table 102")
    for switch in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
        Path("/proc/sys/net", switch).write_text("1")


def install(text):
    nft("-f", "-", text=f"flush ruleset\n{text}\n")


def forward_chain(*rules, table="table inet own {"):
    install("\n".join([table, "chain c { type filter hook forward priority 0", *rules, "}\n}"]))


def random_ruleset(rng):
    def rules(matches=(), actions=ACTIONS):
        for _ in range(4):
            rule = f"{rng.choice((*MATCHES, *matches))} {rng.choice(actions)}"
            # nft rejects rules whose protocols contradict each other.
            if not ("ip " in rule and any(word in rule for word in ("ip6", "v6"))) and not (
                "tcp dport vmap" in rule and any(word in rule for word in ("udp", "icmp"))
            ):
                yield rule

    def chain(name, hook, *lines):
        return "\n".join([f"chain {name} {{", hook and f"type {hook}", *lines, "}"])

    return "\n".join(
        [
            "table inet own {",
            "set servers { type ipv4_addr . inet_service; flags interval; elements = { 10.2.0.0/24 . 80-90 }; }",
            chain("inner", "", *rules(actions=[each for each in ACTIONS if "inner" not in each])),
            chain("early", "filter hook prerouting priority -300", *rules(UNROUTED)),
            chain("marks", "filter hook prerouting priority -150", *rules(UNROUTED)),
            chain("in", "nat hook prerouting priority -170", "ip daddr 10.3.0.10 tcp dport 80 dnat ip to 10.2.0.10:85"),
            chain("through", "filter hook forward priority 0", *rules(ROUTED)),
            chain("out", "nat hook postrouting priority 100", 'meta nfproto ipv4 oifname "wan2" masquerade',
                  "udp dport 53 snat ip to 198.51.100.7"),
            chain("last", "filter hook postrouting priority 110", *rules(ROUTED)),
            "}",
        ]
    )  # fmt: skip


@in_namespace
@pytest.mark.long
def test_random_rules_do_what_the_trace_says():
    add_router()
    rng, outcomes = Random(49), set()
    for number in range(repetitions(40, long=400)):
        install(text := random_ruleset(rng))
        for at in range(8):
            # A new flow each time: conntrack remembers the NAT of an earlier one.
            protocol, host = rng.choice(("tcp", "tcp", "udp", "icmp")), rng.randrange(2, 30)
            ends = rng.choice(
                [(f"10.1.0.{host}", f"10.{net}.0.10") for net in (2, 3)] + [(f"fd00:1::{host}", "fd00:2::1")]
            )
            ports = (0, 0) if protocol == "icmp" else (20_000 + 8 * number + at, rng.choice((53, 80, 443)))
            trace = trace_packet(Packet(*ends, protocol, *ports, rng.choice((0, 46))))
            assert trace.packet.interface == "lan0"
            assert not trace.last("depends"), f"{text}\n{trace}"
            expected = [replace(each, dscp=trace.packet.dscp) for each in predicted(trace)]
            assert really(trace.packet) == expected, f"{text}\n{trace}"
            outcomes.add((trace.verdict, trace.interface))
    assert outcomes >= {("forwarded", "wan1"), ("forwarded", "wan2"), ("dropped", ""), ("dropped", "wan1")}


@in_namespace
def test_a_rule_that_cannot_be_evaluated_matters_only_if_it_can_change_the_path():
    add_router()
    for rules, verdict, doubt in (
        (["limit rate 1/second drop"], "forwarded", "limit"),
        (["limit rate 1/second accept", "drop"], "forwarded", "limit"),
        (["meta length > 100 tcp dport 80 drop"], "forwarded", "meta length"),
        (["meta length > 100 tcp dport 81 drop"], "forwarded", None),
        (["limit rate 1/second accept"], "forwarded", None),
        (["limit rate 1/second drop", "drop"], "dropped", None),
        ([f"meta length {size} meta mark set {size}" for size in range(40, 50)], "forwarded", "meta length"),
        (["meta mark set numgen random mod 2", "drop"], "dropped", "numgen"),
    ):
        forward_chain(*rules)
        trace = trace_packet(WEB)
        assert (trace.verdict, getattr(trace.last("depends"), "value", None)) == (verdict, doubt), rules
    install("")
    run_command(["iptables-nft", "-A", "FORWARD", "-m", "conntrack", "--ctstate", "NEW", "-j", "REJECT"])
    assert trace_packet(WEB).last("depends").value == "the iptables match conntrack"


@in_namespace
def test_a_listing_that_ends_at_a_tables_flags_is_read_in_parts():
    def truncated(*words):
        return nft(*words)[: 150 if {"ruleset", "table"} & set(words) else None]

    add_router()
    table = "table inet own { set web { type inet_service; elements = { 80 }; }"
    forward_chain('tcp dport @web drop comment "no web"', table=table)
    whole = [each for each in nft_listing.nft_entries(("inet", "own")) if "table" not in each]
    with mock.patch.object(nft_listing, "nft", truncated):
        assert trace_packet(WEB).last("drop").reason == "no web"
        assert sorted(map(str, nft_listing.nft_entries(("inet", "own")))) == sorted(map(str, whole))


@in_namespace
def test_drops_name_their_cause():
    add_router()
    forward_chain('tcp dport 80 reject comment "no web"')
    drop = trace_packet(WEB).last("drop")
    assert (drop.table, drop.chain, drop.reason) == ("own", "c", "no web")
    forward_chain("drop", table="table inet own { flags dormant")
    assert trace_packet(WEB).verdict == "forwarded"
    for offset_s, verdict in ((-600, "forwarded"), (600, "dropped")):
        forward_chain(f"meta time < {int(time.time()) + offset_s} drop")
        assert trace_packet(WEB).verdict == verdict
    install("")
    for kind, cause in (
        ("blackhole", "black hole"),
        ("unreachable", "unreachable"),
        ("prohibit", "prohibits"),
    ):
        ip(f"route replace {kind} 10.2.0.0/24")
        assert cause in trace_packet(WEB).last("drop").reason
    Path("/proc/sys/net/ipv4/ip_forward").write_text("0")
    assert (
        trace_packet(replace(WEB, destination="10.3.0.1")).last("drop").reason
        == "IP forwarding is disabled on lan0"
    )


@in_namespace
def test_the_arrival_interface_is_derived_or_given():
    add_router()
    for source, destination, interface in (
        ("198.51.100.9", "10.1.0.10", "wan1"),
        ("198.51.100.9", "192.0.2.5", "wan2"),
        ("10.1.0.10", "192.0.2.5", "lan0"),
    ):
        trace = trace_packet(replace(WEB, source=source, destination=destination))
        assert trace.packet.interface == interface
        assert trace.is_to_device == (trace.verdict == "local") == (destination == "192.0.2.5")
    assert trace_packet(replace(WEB, interface="wan2")).packet.interface == "wan2"
    assert "no interface eth9" in trace_packet(replace(WEB, interface="eth9")).error
    assert "another host" in trace_packet(replace(WEB, source="10.1.0.1")).error
    ip("route delete default")
    assert "no route leads back to" in trace_packet(replace(WEB, source="198.51.100.9")).error


@in_namespace
def test_tproxy_applies_only_while_a_socket_listens():
    add_router()
    ip("rule add fwmark 9 table 109")
    ip("route add local default dev lo table 109")
    rule = "meta l4proto tcp tproxy to 127.0.0.9:99 meta mark set 9 accept"
    install(f"table ip own {{ chain c {{ type filter hook prerouting priority -150; {rule}; }}; }}")
    assert really((trace := trace_packet(WEB)).packet) == predicted(trace) != []
    with socket.socket() as listener:
        listener.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        listener.bind(("127.0.0.9", 99))
        listener.listen()
        trace = trace_packet(replace(WEB, source_port=40_001))
        assert trace.verdict == "proxied"
        assert really(trace.packet) == []
