"""The prediction for a firewall is compared with what it does to real connections, before and after the advised fix."""

import shutil
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from apps.wan.diagnostics.agent.checks.firewall_checks import (
    check_forwarding,
    check_proxy,
    legacy_tables,
    nft_tables,
    traffic_of,
)
from apps.wan.diagnostics.agent.checks.lan_checks import check_lan
from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.gateway_spec import GatewaySettings, StandbySpec, parse_pair_spec
from apps.wan.formats.lan_spec import Dhcp, Forward, LanSpec, Network
from apps.wan.formats.pair_spec import InternetPolicy, PairSpec
from tests.bed.network import HERE, add_machines, attach, socket_of
from tests.bed.wan_specs import spec_of
from tests.device.in_namespace import add_wire, in_namespace
from tests.device.wan.agent.host_firewall import BRANCH, nft, shell

HOST, SERVER = "10.1.1.10", "10.2.0.10"
DOCKER = """*filter
:FORWARD DROP
:DOCKER -
:DOCKER-USER -
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
-A FORWARD -m limit --limit 3/min -m comment --comment "not -j ACCEPT" -j LOG
-A DOCKER -d 172.17.0.2 -p tcp --dport 80 -j ACCEPT
-A DOCKER-USER -j RETURN
"""


def docker(backend: str, more: str = "") -> str:
    return f"iptables-{backend}-restore <<END\n{DOCKER}{more}\nCOMMIT\nEND"


REPLIES = "ct state established,related accept"
FIREWALLS = {
    "policy": (nft("", family="ip"), "failed"),
    "other family": (nft("", family="ip6"), ""),
    "dormant": (nft("", before="flags dormant"), ""),
    "no replies": (nft("iifname lan0 accept"), "failed"),
    "ping only": (nft(f"{REPLIES}; icmp type echo-request accept; ip6 saddr ::/1 accept"), "failed"),
    "wildcard": (nft('iifname "wg*" accept; oifname "wg*" counter accept'), ""),
    "outbound only": (nft(f"{REPLIES}; iif lan0 accept"), "warning"),
    "one port": (nft(f"{REPLIES}; udp dport 5000 accept"), "warning"),
    "unknown match": (nft("meta mark and 1 == 0 accept"), "warning"),
    "negation": (nft("ip saddr != 172.17.0.1-172.17.0.9 drop", "accept"), "failed"),
    "set": (
        nft(
            "ip saddr @sites accept",
            before="set sites { type ipv4_addr; flags interval; elements = { 10.0.0.0/8 }; }",
        ),
        "",
    ),
    "zones": (
        nft(
            "ct state vmap { established: accept, invalid: drop }; ct status dnat accept; goto public",
            "accept",
            before="chain public { oifname eth1 accept; reject; }",
        ),
        "failed",
    ),
    "docker": (docker("nft"), "failed"),
    "legacy docker": (docker("legacy"), "failed"),
    "docker with our sites": (
        docker("nft", "-I DOCKER-USER -s 10.0.0.0/8 -m state ! --state INVALID -j ACCEPT"),
        "",
    ),
}


def host_at(interface: str, address: str) -> socket.socket:
    """Return a UDP socket in a new namespace behind an interface."""
    machine = f"behind-{interface}"
    add_machines(machine)
    attach(machine, "eth0", f"{address}/24", HERE, interface, address[:-1])
    return socket_of(machine, "udp", address, 5000)


@contextmanager
def hosts(interface: str) -> Iterator[tuple[socket.socket, socket.socket]]:
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    with host_at("lan0", HOST) as host, host_at(interface, SERVER) as server:
        assert connects(host, server)
        yield host, server


def connects(host: socket.socket, server: socket.socket, timeout_s: float = 30) -> bool:
    for sender, receiver in ((host, server), (server, host)):
        sender.sendto(b"x", receiver.getsockname())
        receiver.settimeout(timeout_s)
        try:
            receiver.recv(1)
        except TimeoutError:
            return False
    return True


def results(pair: PairSpec = BRANCH) -> list[Result]:
    tables = [*nft_tables(), *legacy_tables()]
    return [result for traffic in traffic_of([pair]) for result in check_forwarding(tables, traffic)]


@pytest.mark.parametrize("name", FIREWALLS)
@in_namespace
def test_a_failure_means_that_connections_fail_and_its_fix_restores_them(name: str) -> None:
    script, status = FIREWALLS[name]
    if not shutil.which(script.split()[0]):
        pytest.skip(f"needs {script.split()[0]}")
    with hosts("wg40001a") as ends:
        shell(script)
        found = results()
        assert {result.status for result in found} == {status} - {""}
        if status == "failed":
            assert not connects(*ends, timeout_s=0.1)
            assert ("DOCKER-USER" in found[0].fix) == ("docker" in name)
            shell(found[0].fix.split("`")[1])
            assert results() == []
        assert connects(*ends)


@in_namespace
def test_rules_for_containers_do_not_hide_the_fault_at_a_headquarters() -> None:
    add_wire("lan0", "10.2.0.1/24")
    add_wire("docker0", "172.17.0.1/16")
    shell(nft(f"iifname docker0 accept; oifname docker0 {REPLIES}"))
    assert {result.status for result in results(parse_pair_spec(spec_of("b", "")))} == {"failed"}


@in_namespace
def test_local_break_out_is_checked_too() -> None:
    pair = replace(BRANCH, internet=InternetPolicy("local"))
    with hosts("eth1") as ends:
        shell(FIREWALLS["wildcard"][0])
        assert not connects(*ends, timeout_s=0.1)
        for result in results(pair):
            assert result.message.endswith(
                "drops all TCP and UDP connections between the LAN and the Internet."
            )
            shell(result.fix.split("`")[1])
        assert connects(*ends)
        assert results(pair) == []


@pytest.mark.parametrize(
    ("rule", "count"), [("tcp dport 23 drop", 1), ("udp dport 69 drop", 0), ("counter", 0)]
)
@in_namespace
def test_a_rule_that_proxied_connections_would_skip_is_named(rule: str, count: int) -> None:
    with hosts("wg40001a"):
        shell(nft(rule, "accept"))
        found = {
            each.message for traffic in traffic_of([BRANCH]) for each in check_proxy(nft_tables(), traffic)
        }
        assert [("own" in each, "proxied connections" in each) for each in found] == [(True, True)] * count


@pytest.mark.parametrize(
    "script",
    [
        docker("nft", ":INPUT DROP"),
        nft("", before="chain own { type filter hook input priority 0; policy drop; }"),
    ],
    ids=["docker", "nft"],
)
@in_namespace
def test_a_firewall_that_drops_what_the_lan_needs_is_named_with_its_fix(script):
    def lan_results():
        return list(check_lan(nft_tables(), settings, ["eth1"]))

    if not shutil.which(script.split()[0]):
        pytest.skip(f"needs {script.split()[0]}")
    staff = Network("staff", "lan0", "10.1.1.1/24", dhcp=Dhcp("10.1.1.100", "10.1.1.199", 60))
    cameras, forward = (
        Network("cameras", "lan1", "10.2.0.1/24", "isolated"),
        Forward("a", "tcp", 443, 443, SERVER),
    )
    standby = StandbySpec(200, (("lan0", "10.1.1.7/24"),), True, "")
    settings = GatewaySettings(standby=standby, lan=LanSpec((staff, cameras), forwards=(forward,)))
    with hosts("lan1") as (host, camera), socket.socket(type=socket.SOCK_DGRAM) as resolver:
        resolver.bind(("10.1.1.1", 53))
        shell(script)
        found = lan_results()
        assert [each.message.partition(" drops ")[2] for each in found] == [
            "DHCP, DNS, VRRP, the tunnel to the other gateway.",
            "connections between LAN networks, port forwards.",
        ]
        assert not any(connects(host, each, timeout_s=0.1) for each in (camera, resolver))
        for each in found:
            shell(each.fix.split("`")[1])
        assert lan_results() == []
        assert all(connects(host, each) for each in (camera, resolver))
