"""The firewall towards providers, with real agents, tunnels and packets.

The Internet has routes to both sites' LANs. The headquarters' ``office`` is on a LAN, and its ``eth1`` has no tunnel.
"""

import asyncio
import json
import os
import socket
import sys

import pytest

from apps.wan.agent.firewall.part import FirewallPart
from apps.wan.agent.shared.part import GatewayState
from apps.wan.formats.gateway_spec import parse_gateway_spec
from nfvportal.datapath.linux.nftables import nft
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.device.wan.agent import internet_bed
from tests.device.wan.agent.internet_bed import FIBER, HEADQUARTERS, HOST, LTE, PORT, PRIVATE_SERVER, SERVER
from tests.device.wan.agent.internet_probes import connects, datagram_source, needs_root_and_wireguard
from tests.device.wan.agent.tunnel_bed import Kept, spec_of
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import GATEWAY

pytestmark = needs_root_and_wireguard
OFFICE, OFFICE_6, HOST_6, OTHER_BRANCH_6 = "10.2.1.10", "2001:db8:b::10", "2001:db8:a::10", "2001:db8:c::10"
GUESTS = {"networks": [{"name": "guests", "interface": "lan1", "address": "10.1.3.1/24"}]}


def ipv6(interface, address, *routes):
    return [
        f"ip address add {address}/64 dev {interface} nodad",
        *(f"ip route add {each}" for each in routes),
    ]


class Bed(internet_bed.InternetBed):
    wires = (
        *internet_bed.WIRES,
        (("office", "eth0", OFFICE), ("b", "lan0", "10.2.1.1")),
        (("b", "eth1", "198.51.100.2"), ("net", "spare", "198.51.100.1")),
    )
    more = {
        "office": ["ip route add default via 10.2.1.1", *ipv6("eth0", OFFICE_6, "default via 2001:db8:b::1")],
        "host": ipv6("eth0", HOST_6, "default via 2001:db8:a::1"),
        "a": [
            "sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv4.ip_forward=1",
            *ipv6("lan0", "2001:db8:a::1"),
            *ipv6("eth1", "2001:db8:1::2", "default via 2001:db8:1::1"),
        ],
        "b": [
            "sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth1.rp_filter=0",
            "ip route add default via 198.51.100.1 metric 9",
            *ipv6("lan0", "2001:db8:b::1"),
            *ipv6("eth0", "2001:db8:2::2", "default via 2001:db8:2::1"),
        ],
        "net": [
            f"ip route add 10.2.0.0/16 via {HEADQUARTERS}",
            f"ip address add {OTHER_BRANCH_6} dev lo",
            *ipv6("fiber", "2001:db8:1::1", "2001:db8:a::/64 via 2001:db8:1::2"),
            *ipv6("hq", "2001:db8:2::1", "2001:db8:b::/64 via 2001:db8:2::2"),
        ],
    }

    @property
    def setup(self):
        nodes = {**internet_bed.SETUP, **self.more}
        return {node: [*internet_bed.SETUP.get(node, ()), *self.more.get(node, ())] for node in nodes}

    def apply(self, mode, *, branch=None, headquarters=None, **options):
        """Give each gateway these settings of its firewall."""
        firewalls = {"a": branch, "b": headquarters}
        self.configure(mode, edit=lambda spec: spec | {"firewall": firewalls[spec["side"]]}, **options)
        self.wait_applied()

    def arrives(self, node, address, source="", origin="net"):
        """Whether a first datagram is delivered."""
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with self.open(origin, family=family, address=source) as near, self.open(node, family=family) as far:
            return bool(datagram_source(near, far, address))

    def route(self, prefix, router):
        self.run("net", f"ip route replace {prefix} via {router}")


@pytest.fixture(scope="module")
def bed(tmp_path_factory):
    bed = Bed(tmp_path_factory.mktemp("firewall") / f"nfvwall-{os.getpid()}")
    try:
        bed.start()
        yield bed
    finally:
        bed.stop()


@pytest.mark.parametrize("mode", [None, "local", "headquarters"])
def test_no_gateway_forwards_what_a_provider_sends_first(bed, mode):
    everyone = {"inbound": ["0.0.0.0/0", "::/0"]}
    targets = [("office", OFFICE), ("office", OFFICE_6), ("host", HOST), ("host", HOST_6)]
    bed.apply(mode, branch=everyone, headquarters=everyone)
    for node, address in targets:
        wait_until(lambda: bed.arrives(node, address), f"an exception admits traffic to {address}")  # noqa: B023
    with bed.open("net") as provider, bed.open("office") as office:
        assert datagram_source(provider, office, OFFICE)
        wait_until(lambda: datagram_source(office, provider, "203.0.113.1"), "the connection is established")
        bed.apply(mode, headquarters={"served_prefixes": ["10.0.0.0/8"]})
        assert not datagram_source(provider, office, OFFICE), "it ends with its exception"
    assert [address for node, address in targets if bed.arrives(node, address)] == []
    assert not bed.arrives("office", OFFICE, PRIVATE_SERVER)
    for address in (SERVER, "2001:db8:2::1"):
        wait_until(lambda: connects(bed, "net", address, PORT, origin="office"), "replies pass")  # noqa: B023
    wait_until(lambda: connects(bed, "b", HEADQUARTERS, 22), "a headquarters keeps its own ports")


def test_an_uplink_without_a_tunnel_is_remembered_without_its_default_route(bed):
    bed.route(OFFICE, "198.51.100.2")
    bed.apply("local", headquarters={"inbound": ["198.51.100.1/32"]})
    wait_until(lambda: bed.arrives("office", OFFICE), "an exception admits the provider's router")
    bed.apply("local")
    bed.agent_kill("b")
    bed.run("b", "ip route delete default via 198.51.100.1")
    bed.run("b", "nft flush ruleset")
    applied_count = bed.log("b").count("applied revision")
    bed.agent_start("b")
    wait_until(lambda: bed.log("b").count("applied revision") > applied_count, "the agent is back")
    assert not bed.arrives("office", OFFICE)
    bed.route(OFFICE, HEADQUARTERS)


def test_the_operators_own_dnat_passes_and_the_resolver_is_closed(bed):
    rule = f"type nat hook prerouting priority -100; tcp dport 8443 dnat to {OFFICE}"
    bed.run("b", f"nft table ip own {{ chain publish {{ {rule}; }}; }}")
    network = {"name": "office", "interface": "lan0", "address": "10.2.2.1/24"}
    bed.apply(None, hub_lan={"networks": [network]})
    wait_until(lambda: connects(bed, "office", HEADQUARTERS, 8443), "the published port is reachable")
    for node, is_answered in (("office", True), ("net", False)):
        with bed.open(node, socket.SOCK_STREAM) as client:
            client.settimeout(5 if is_answered else 0.2)
            wait_until(lambda: ":53 " in bed.run("b", "ss -Htln"), "the resolver runs")
            assert (client.connect_ex(("10.2.2.1", 53)) == 0) == is_answered


def test_a_remote_prefix_behind_the_uplink_reaches_the_branch_but_not_the_lan(bed):
    bed.route(HOST, HEADQUARTERS)
    bed.apply("local", remote=["10.99.0.0/24"], headquarters={"served_prefixes": ["10.99.0.0/24"]})
    wait_until(lambda: bed.arrives("host", HOST, PRIVATE_SERVER), "the cloud's server reaches the branch")
    assert not bed.arrives("office", OFFICE, PRIVATE_SERVER)
    assert not bed.arrives("host", HOST, SERVER)

    bed.apply("local", remote=["10.0.0.0/8"], headquarters={"served_prefixes": ["10.0.0.0/8"]})
    assert not bed.arrives("host", HOST, PRIVATE_SERVER), (
        "an aggregate around the LAN is not behind the uplink"
    )
    bed.run("b", "ip address add 10.99.0.2/24 dev eth0")
    wait_until(lambda: bed.arrives("host", HOST, PRIVATE_SERVER), "unless the uplink is in it")
    bed.run("b", "ip address delete 10.99.0.2/24 dev eth0")
    bed.route(HOST, FIBER)


def test_another_branchs_global_prefix_does_not_leave_by_a_provider(bed):
    bed.apply("local")
    with bed.open("host", family=socket.AF_INET6) as host, bed.open("net", family=socket.AF_INET6) as other:
        wait_until(lambda: datagram_source(host, other, OTHER_BRANCH_6), "an unknown prefix is the Internet")
        bed.apply("local", branch={"rejected_prefixes": ["2001:db8:c::/64"]})
        assert not datagram_source(host, other, OTHER_BRANCH_6)
    assert bed.arrives("net", "2001:db8:1::1", origin="host")


def test_a_headquarters_keeps_a_former_branch_network_off_its_provider(bed):
    bed.apply("local")
    wait_until(lambda: bed.arrives("net", PRIVATE_SERVER, origin="office"), "the default route takes it")
    lost = {"rejected_prefixes": [f"{PRIVATE_SERVER}/32"]}
    bed.apply("local", headquarters=lost)
    assert not bed.arrives("net", PRIVATE_SERVER, origin="office")
    bed.apply("local", headquarters=lost | {"served_prefixes": [f"{PRIVATE_SERVER}/32"]})
    assert bed.arrives("net", PRIVATE_SERVER, origin="office"), "a remote prefix places it behind the uplink"


def test_a_branch_stays_closed_without_its_site_pair(bed):
    bed.apply("local", lan=GUESTS)
    kept = {
        "closes_ports": True,
        "inbound": ["tcp:2222"],
        "former_uplinks": ["eth1", "eth2"],
        "rejected_prefixes": ["10.0.0.0/8"],
    }
    alone = {"pairs": [], "lan": GUESTS, "firewall": kept}
    bed.configure(None, edit=lambda spec: alone if spec["side"] == "a" else spec)
    bed.wait_applied()
    wait_until(lambda: connects(bed, "a", FIBER, 2222), "an administrator still logs in")
    assert bed.arrives("net", SERVER, origin="host"), "the gateway forwards"
    assert not bed.arrives("net", PRIVATE_SERVER, origin="host")
    assert not connects(bed, "a", FIBER, 22)
    for router in (LTE, FIBER):
        bed.route(HOST, router)
        assert not bed.arrives("host", HOST)
    assert not bed.arrives("host", HOST_6)


def test_explain_a_packet_names_the_headquarters_firewall(bed):
    bed.apply(None)
    script = f"""
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
trace = trace_packet(Packet(source="{SERVER}", destination="{OFFICE}", protocol="tcp", destination_port=22))
print(trace.verdict, trace.events[-1])
"""
    explained = bed.run("b", sys.executable, "-c", script)
    assert explained.startswith("dropped")
    assert "unsolicited traffic from a provider" in explained


@in_namespace
def test_a_standby_has_the_uplinks_but_not_a_lan_or_a_direct_link(tmp_path):
    interfaces = {
        "eth1": "192.168.1",
        "lte": "192.168.9",
        "lan0": "10.1.1",
        "wan1": "192.0.2",
        "core": "10.9.9",
    }
    for metric, (name, network) in enumerate(interfaces.items()):
        add_wire(name, f"{network}.2/24")
        ip(f"route add default via {network}.1 metric {metric}")
    ip("route add 10.1.2.0/24 via 10.9.9.1")
    spec = spec_of("a", "")
    spec["links"][1] = GATEWAY["links"][0] | {"name": "lte"}
    state = GatewayState(is_active=False, asked={each.number: each for each in parse_gateway_spec(spec)})
    asyncio.run(FirewallPart(Kept(tmp_path / "state"), state).reconcile())
    for family in ("ip", "ip6"):
        listed = json.loads(nft("-j", "list", "set", family, "nfvportal_wan_firewall", "uplinks"))
        assert sorted(listed["nftables"][-1]["set"]["elem"]) == ["eth1", "lte"]
