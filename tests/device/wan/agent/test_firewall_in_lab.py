"""The firewall towards providers, with real agents, tunnels and packets.

The Internet has routes to both sites' LANs. The headquarters' ``office`` is on a LAN, and its ``eth1`` has no tunnel.
"""

import asyncio
import json
import sys

import pytest

from apps.wan.firewall.agent.part import FirewallPart
from apps.wan.formats.firewall_spec import FirewallSpec
from apps.wan.formats.gateway_spec import GatewaySettings, parse_gateway_spec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.shared.agent.part import GatewayState
from nfvportal.agent.portal_routes import ROUTES
from nfvportal.datapath.linux.nftables import nft
from tests.bed.network import HERE, add_machines, attach, inside, ip, on
from tests.bed.offline_wan import (
    FIBER,
    HOST,
    LTE,
    PORT,
    PRIVATE_SERVER,
    needs_root_and_wireguard,
    offline_wan,
)
from tests.bed.processes import run
from tests.bed.traffic import connects, datagram_source, open_socket
from tests.bed.wan_specs import HEADQUARTERS, ROLE, SERVER, spec_of
from tests.device.in_namespace import add_wire, in_namespace
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import GATEWAY, Context

pytestmark = needs_root_and_wireguard
OFFICE, OFFICE_6, HOST_6, OTHER_BRANCH_6 = "10.2.1.10", "2001:db8:b::10", "2001:db8:a::10", "2001:db8:c::10"
GUESTS = {"networks": [{"name": "guests", "interface": "lan1", "address": "10.1.3.1/24"}]}


def add_ipv6(machine, interface, address, *routes):
    ip(machine, f"address add {address}/64 dev {interface} nodad", *(f"route add {each}" for each in routes))


def configure(wan, mode, *, branch=None, headquarters=None, **options):
    """Give each gateway these settings of its firewall."""
    firewalls = {"a": branch, "b": headquarters}
    wan.configure(mode, edit=lambda spec: spec | {"firewall": firewalls[spec["side"]]}, **options)


def arrives(node, address, source="", origin="net", wait_s=0.1):
    """Whether a first datagram is delivered."""
    anywhere = "::" if ":" in address else ""
    with open_socket(origin, address=source or anywhere) as near, open_socket(node, address=anywhere) as far:
        return bool(datagram_source(near, far, address, wait_s))


def route(prefix, router):
    ip("net", f"route replace {prefix} via {router}")


@pytest.fixture(scope="module")
def wan():
    with offline_wan() as wan:
        add_machines("office")
        attach("office", "eth0", f"{OFFICE}/24", "b-gw", "lan0", "10.2.1.1")
        attach("b-gw", "eth1", "198.51.100.2/24", "net", "spare", "198.51.100.1", is_default=False)
        ip("b-gw", "route add default via 198.51.100.1 metric 9")
        ip("net", f"route add 10.2.0.0/16 via {HEADQUARTERS}", f"address add {OTHER_BRANCH_6} dev lo")
        on("a-gw", "sysctl -qw net.ipv6.conf.all.forwarding=1 net.ipv4.ip_forward=1")
        on("b-gw", "sysctl -qw net.ipv6.conf.all.forwarding=1")
        on("b-gw", "sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.eth1.rp_filter=0")
        add_ipv6("office", "eth0", OFFICE_6, "default via 2001:db8:b::1")
        add_ipv6("host", "eth0", HOST_6, "default via 2001:db8:a::1")
        add_ipv6("a-gw", "lan0", "2001:db8:a::1")
        add_ipv6("a-gw", "eth1", "2001:db8:1::2", "default via 2001:db8:1::1")
        add_ipv6("b-gw", "lan0", "2001:db8:b::1")
        add_ipv6("b-gw", "eth0", "2001:db8:2::2", "default via 2001:db8:2::1")
        add_ipv6("net", "fiber", "2001:db8:1::1", "2001:db8:a::/64 via 2001:db8:1::2")
        add_ipv6("net", "hq", "2001:db8:2::1", "2001:db8:b::/64 via 2001:db8:2::2")
        yield wan


@pytest.mark.parametrize("mode", [None, "local", "headquarters"])
def test_no_gateway_forwards_what_a_provider_sends_first(wan, mode):
    everyone = {"inbound": ["0.0.0.0/0", "::/0"]}
    targets = [("office", OFFICE), ("office", OFFICE_6), ("host", HOST), ("host", HOST_6)]
    configure(wan, mode, branch=everyone, headquarters=everyone)
    for node, address in targets:
        wait_until(lambda: arrives(node, address), f"an exception admits traffic to {address}")  # noqa: B023
    with open_socket("net") as provider, open_socket("office") as office:
        assert datagram_source(provider, office, OFFICE, wait_s=PATIENCE_S)
        wait_until(lambda: datagram_source(office, provider, "203.0.113.1"), "the connection is established")
        configure(wan, mode, headquarters={"served_prefixes": ["10.0.0.0/8"]})
        assert not datagram_source(provider, office, OFFICE), "it ends with its exception"
    assert [address for node, address in targets if arrives(node, address)] == []
    assert not arrives("office", OFFICE, PRIVATE_SERVER)
    for address in (SERVER, "2001:db8:2::1"):
        wait_until(lambda: connects("office", "net", address, PORT), "replies pass")  # noqa: B023
    wait_until(lambda: connects("net", "b-gw", HEADQUARTERS, 22), "a headquarters keeps its own ports")


def test_an_uplink_without_a_tunnel_is_remembered_without_its_default_route(wan):
    route(OFFICE, "198.51.100.2")
    configure(wan, "local", headquarters={"inbound": ["198.51.100.1/32"]})
    wait_until(lambda: arrives("office", OFFICE), "an exception admits the provider's router")
    configure(wan, "local")
    wan.headquarters.stop(keeps_children=True)
    on("b-gw", "ip route delete default via 198.51.100.1")
    on("b-gw", "nft flush ruleset")
    wan.headquarters.start("--roles", ROLE)
    wan.headquarters.wait_applied()
    assert not arrives("office", OFFICE)
    route(OFFICE, HEADQUARTERS)


def test_the_operators_own_dnat_passes_and_the_resolver_is_closed(wan):
    rule = f"type nat hook prerouting priority -100; tcp dport 8443 dnat to {OFFICE}"
    on("b-gw", f"nft table ip own {{ chain publish {{ {rule}; }}; }}")
    network = {"name": "office", "interface": "lan0", "address": "10.2.2.1/24"}
    configure(wan, None, hub_lan={"networks": [network]})
    wait_until(lambda: connects("net", "office", HEADQUARTERS, 8443), "the published port is reachable")
    for node, is_answered in (("office", True), ("net", False)):
        with open_socket(node, "tcp") as client:
            client.settimeout(PATIENCE_S if is_answered else 0.2)
            wait_until(lambda: ":53 " in on("b-gw", "ss -Htln"), "the resolver runs")
            assert (client.connect_ex(("10.2.2.1", 53)) == 0) == is_answered


def test_a_remote_prefix_behind_the_uplink_reaches_the_branch_but_not_the_lan(wan):
    route(HOST, HEADQUARTERS)
    configure(wan, "local", remote=["10.99.0.0/24"], headquarters={"served_prefixes": ["10.99.0.0/24"]})
    wait_until(lambda: arrives("host", HOST, PRIVATE_SERVER), "the cloud's server reaches the branch")
    assert not arrives("office", OFFICE, PRIVATE_SERVER)
    assert not arrives("host", HOST, SERVER)

    configure(wan, "local", remote=["10.0.0.0/8"], headquarters={"served_prefixes": ["10.0.0.0/8"]})
    assert not arrives("host", HOST, PRIVATE_SERVER), "an aggregate around the LAN is not behind the uplink"
    on("b-gw", "ip address add 10.99.0.2/24 dev eth0")
    wait_until(lambda: arrives("host", HOST, PRIVATE_SERVER), "unless the uplink is in it")
    on("b-gw", "ip address delete 10.99.0.2/24 dev eth0")
    route(HOST, FIBER)


def test_another_branchs_global_prefix_does_not_leave_by_a_provider(wan):
    configure(wan, "local")
    with open_socket("host", address="::") as host, open_socket("net", address="::") as other:
        wait_until(lambda: datagram_source(host, other, OTHER_BRANCH_6), "an unknown prefix is the Internet")
        configure(wan, "local", branch={"rejected_prefixes": ["2001:db8:c::/64"]})
        assert not datagram_source(host, other, OTHER_BRANCH_6)
    assert arrives("net", "2001:db8:1::1", origin="host", wait_s=PATIENCE_S)


def test_a_headquarters_keeps_a_former_branch_network_off_its_provider(wan):
    configure(wan, "local")
    wait_until(lambda: arrives("net", PRIVATE_SERVER, origin="office"), "the default route takes it")
    lost = {"rejected_prefixes": [f"{PRIVATE_SERVER}/32"]}
    configure(wan, "local", headquarters=lost)
    assert not arrives("net", PRIVATE_SERVER, origin="office")
    configure(wan, "local", headquarters=lost | {"served_prefixes": [f"{PRIVATE_SERVER}/32"]})
    assert arrives("net", PRIVATE_SERVER, origin="office", wait_s=PATIENCE_S), (
        "a remote prefix places it behind the uplink"
    )


def test_a_branch_stays_closed_without_its_site_pair(wan):
    configure(wan, "local", lan=GUESTS)
    kept = {
        "closes_ports": True,
        "inbound": ["tcp:2222"],
        "former_uplinks": ["eth1", "eth2"],
        "rejected_prefixes": ["10.0.0.0/8"],
    }
    alone = {"pairs": [], "lan": GUESTS, "firewall": kept}
    wan.configure(None, edit=lambda spec: alone if spec["side"] == "a" else spec)
    wait_until(lambda: connects("net", "a-gw", FIBER, 2222), "an administrator still logs in")
    assert arrives("net", SERVER, origin="host", wait_s=PATIENCE_S), "the gateway forwards"
    assert not arrives("net", PRIVATE_SERVER, origin="host")
    assert not connects("net", "a-gw", FIBER, 22)
    for router in (LTE, FIBER):
        route(HOST, router)
        assert not arrives("host", HOST)
    assert not arrives("host", HOST_6)


def test_explain_a_packet_names_the_headquarters_firewall(wan):
    configure(wan, None)
    script = f"""
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
trace = trace_packet(Packet(source="{SERVER}", destination="{OFFICE}", protocol="tcp", destination_port=22))
print(trace.verdict, trace.events[-1])
"""
    explained = run(*inside("b-gw", sys.executable, "-c", script))
    assert explained.startswith("dropped")
    assert "unsolicited traffic from a provider" in explained


@in_namespace
def test_a_standby_has_the_uplinks_but_not_a_lan_or_a_direct_link():
    interfaces = {
        "eth1": "192.168.1",
        "lte": "192.168.9",
        "lan0": "10.1.1",
        "wan1": "192.0.2",
        "core": "10.9.9",
    }
    for metric, (name, network) in enumerate(interfaces.items()):
        add_wire(name, f"{network}.2/24")
        ip(HERE, f"route add default via {network}.1 metric {metric}")
    ip(HERE, "route add 10.1.2.0/24 via 10.9.9.1")
    spec = spec_of("a", "")
    spec["links"][1] = GATEWAY["links"][0] | {"name": "lte"}
    state = GatewayState(is_active=False, asked={each.number: each for each in parse_gateway_spec(spec)})
    asyncio.run(FirewallPart(Context(), state).reconcile())
    for family in ("ip", "ip6"):
        listed = json.loads(nft("-j", "list", "set", family, "nfvportal_wan_firewall", "uplinks"))
        assert sorted(listed["nftables"][-1]["set"]["elem"]) == ["eth1", "lte"]


@in_namespace
def test_an_office_keeps_only_the_port_of_its_own_portal_open(monkeypatch):
    add_machines("provider")
    attach("provider", "down0", "192.168.1.1/24", HERE, "wan1", "192.168.1.2", is_default=False)
    monkeypatch.setattr(ROUTES, "servers", {("192.168.1.2", 8443), ("192.0.2.9", 8444)})
    uplinks = (UplinkSpec(10_000, "wan1", 10**7),)
    state = GatewayState(settings=GatewaySettings(uplinks=uplinks, firewall=FirewallSpec(closes_ports=True)))
    asyncio.run(FirewallPart(Context(), state).reconcile())
    assert connects("provider", HERE, "192.168.1.2", 8443, PATIENCE_S)
    assert not connects("provider", HERE, "192.168.1.2", 8444)
