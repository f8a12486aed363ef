"""A gateway without a portal, and a strongSwan at each of a peer's two addresses.

host -- a-gw -wan1- net -- one, two        both have the address SERVER behind them
"""

import signal
import socket
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import cycle

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from apps.wan.formats.gateway_spec import GatewaySettings, write_gateway_spec
from apps.wan.formats.ipsec_spec import IpsecPeer, IpsecTunnel
from apps.wan.formats.lan_spec import LanSpec, Network
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.ipsec.engine.values import CIPHERS, DEFAULT_ESP, DEFAULT_IKE, GROUPS, HASHES, with_prf
from apps.wan.zones.engine.rules import rules_of
from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER
from tests.bed.faults import dropped, foreign_rule
from tests.bed.ipsec import KEY, firewall, needs_strongswan
from tests.bed.network import Host, add_machines, attach, inside, ip, on, private_namespaces, wire
from tests.bed.offline import OfflineAgent
from tests.bed.traffic import connects, datagram_source, exchange, open_socket, session
from tests.bed.wan_specs import ROLE
from tests.support.certificates_of_peers import Authority
from tests.support.lan_router import LanRouter, needs_bird
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until

pytestmark = needs_strongswan
ADDRESSES = {"one": "203.0.113.2", "two": "203.0.113.6"}
LAN, HOST, REMOTE, SERVER = "10.1.1.0/24", "10.1.1.10", "172.30.0.0/24", "172.30.0.10"
FIRST, SECOND = (IpsecTunnel(n, each, each, KEY) for n, each in enumerate(ADDRESSES.values(), 2))
PEER = IpsecPeer("acme", (REMOTE,), (LAN,), (FIRST,), "a-gw", DEFAULT_IKE, DEFAULT_ESP)


class Office:
    def __init__(self, agent, firewalls):
        self.agent, (self.one, self.two) = agent, firewalls

    def want(self, *peers, rules=("allow network:lan to 172.30.0.0/24",)):
        lan = LanSpec((Network("lan", "lan0", "10.1.1.1/24"),), rules=rules_of(rules))
        uplinks = (UplinkSpec(10_001, "wan1", 10**8),)
        self.agent.want(
            ROLE, write_gateway_spec([], GatewaySettings(lan=lan, uplinks=uplinks, ipsec_peers=peers))
        )
        if self.agent.process is None:
            self.agent.start("--roles", ROLE)

    def wait(self, *expected):
        """Wait until the report of each tunnel has some values. Those that it omits are empty."""

        def matches():
            tunnels = self.agent.state(ROLE).get("ipsec", [])
            return list(expected) == [
                {name: tunnel.get(name, "") for name in each}
                for tunnel, each in zip(tunnels, expected, strict=False)
            ]

        self.agent.wait_applied()
        wait_until(matches, f"the tunnels have {expected}")


UP = {"is_up": True, "cause": ""}


@pytest.fixture
def office(tmp_path):
    with private_namespaces(), ExitStack() as stack:
        add_machines("host", "a-gw", "net", *ADDRESSES)
        wire("a-gw", "lan0", "host", "eth0")
        ip("host", f"address add {HOST}/24 dev eth0", "route add default via 10.1.1.1")
        attach("a-gw", "wan1", "192.168.1.2/24", "net", "office", "192.168.1.1")
        for (name, address), router in zip(ADDRESSES.items(), ("203.0.113.1", "203.0.113.5"), strict=True):
            attach(name, "wan", f"{address}/30", "net", name, router)
            ip(name, f"address add {SERVER}/32 dev lo")
        on("net", "sysctl -qw net.ipv4.ip_forward=1", f"ip route add {LAN} via 192.168.1.2")
        netfilter = Host("a-gw").socket(socket.SOCK_RAW, socket.AF_NETLINK, NETLINK_NETFILTER)
        systemd = stack.enter_context(running_systemd(tmp_path / "service", netfilter))
        agent = stack.enter_context(OfflineAgent("a", tmp_path / "a", "a-gw"))
        (agent.folder / "guard").symlink_to(systemd.service.state_dir / "guard")
        yield Office(agent, [stack.enter_context(firewall(name)) for name in ADDRESSES])


def wait_reached(name, address=SERVER):
    wait_until(lambda: connects("host", name, address, 80), f"the host reaches {address} at {name}")


@contextmanager
def cleartext():
    """Yield a function that sends to the peer, and returns the number of unencrypted packets at the provider."""

    def count():
        with open_socket("host") as host, open_socket("net") as net:
            datagram_source(host, net, SERVER)
        return counted()

    with foreign_rule("net", "prerouting", f"ip daddr {REMOTE} counter") as counted:
        yield count


def test_nothing_leaves_unencrypted_without_a_tunnel_an_agent_rules_or_routes(office):
    with cleartext() as count:
        office.want(PEER)
        office.agent.wait_applied()
        assert count() == 0
        office.one.configure(FIRST.address, "a-gw", [([REMOTE], [LAN])])
        wait_reached("one")
        with session(Host("host"), Host("one"), SERVER) as ends:
            before = [each["uniqueid"] for each in office.one.associations()]
            office.agent.stop(signal.SIGTERM, keeps_children=True)
            exchange(*ends)
            office.want(PEER)
            office.wait(UP)
            exchange(*ends)
            assert [each["uniqueid"] for each in office.one.associations()] == before

        office.agent.stop(keeps_children=True)
        on("a-gw", "nft flush ruleset")
        assert not connects("one", "host", HOST, 80), "the guard keeps the zone closed"
        ip("a-gw", "rule delete priority 9111")  # as after a boot
        assert count() == 0

        office.want()
        office.agent.wait_applied()
        assert count() == 1, "without the peer, its prefixes are routed like any others"
    assert "ipsec" not in on("a-gw", "ip link", "nft list tables")
    assert "proto 206" not in ip("a-gw", "rule", "route show table all")
    wait_until(lambda: not office.one.associations(), "the peer has no SA")


def test_a_peer_cannot_use_another_source_and_a_provider_not_the_peers(office):
    office.one.configure(FIRST.address, "a-gw", [([REMOTE], [LAN])])
    office.two.configure(SECOND.address, "a-gw", [(["172.31.0.0/24"], [LAN])])
    ip("two", "address add 172.31.0.10/32 dev lo")
    other = replace(PEER, name="other", prefixes=("172.31.0.0/24",), tunnels=(SECOND,))
    office.want(PEER, other, rules=("allow peer:acme to any", "allow 172.16.0.0/12 to any"))
    office.wait(UP, UP)
    wait_until(lambda: connects("one", "host", HOST, 80), "the named peer reaches the host")
    assert not connects("two", "host", HOST, 80)
    assert not connects("host", "one", SERVER, 80)
    ip("net", f"address add {SERVER}/32 dev lo")
    with open_socket("host") as host:
        for name in ("net", "two"):
            with open_socket(name, address=SERVER) as forger:
                assert datagram_source(forger, host, HOST) == ""


def test_certificates_and_narrow_selectors(office):
    authority = Authority()
    issued, own = (
        authority.issue("vpn.example"),
        authority.issue("a-gw.example", ec.generate_private_key(ec.SECP384R1())),
    )
    networks = ("172.30.0.0/24", "172.30.5.0/24")
    ip("one", "address add 172.30.5.10/32 dev lo")
    tunnel = replace(FIRST, key="", remote_id="O=Example, CN=vpn.example")
    peer = replace(
        PEER, prefixes=networks, tunnels=(tunnel,), local_id="", has_narrow_selectors=True, **own._asdict()
    )

    def configure(*accepted):
        children = [([each], [LAN]) for each in accepted]
        names = tunnel.remote_id, "O=Example, CN=a-gw.example"
        office.one.configure(*names, children, issued=issued, authority=authority.certificate)

    configure(networks[0])
    office.want(replace(peer, ca_certificate=Authority("Another CA").certificate))
    office.wait({"is_up": False, "cause": "authentication"})
    office.want(replace(peer, ca_certificate=authority.certificate), rules=["allow any to peer:acme"])
    office.wait({"is_up": True, "cause": "networks", "detail": f"{LAN} to {networks[1]}"})
    wait_reached("one")
    configure(*networks)
    wait_reached("one", "172.30.5.10")
    office.wait(UP)
    assert [len(each["child-sas"]) for each in office.one.associations()] == [2]


@pytest.mark.long
def test_the_second_tunnel_takes_over(office):
    for each, tunnel in ((office.one, FIRST), (office.two, SECOND)):
        each.configure(tunnel.address, "a-gw", [([REMOTE], [LAN])])
    office.want(replace(PEER, tunnels=(FIRST, SECOND)))
    office.wait(UP, UP)
    for dead, alive in (("one", "two"), ("two", "one")):
        with dropped(dead, "inet", "input", ""):
            wait_reached(alive)
        office.wait(UP, UP)


@needs_bird
def test_bgp_brings_only_allowed_prefixes_and_announces_only_the_local_networks(office, tmp_path):
    ip("one", "address add 169.254.160.1/30 dev ipsec0")
    office.one.configure(FIRST.address, "a-gw", [([REMOTE, "169.254.160.1"], ["0.0.0.0/1", "169.254.160.2"])])
    tunnel = replace(FIRST, inside_address="169.254.160.2/30")
    router = LanRouter(tmp_path, "169.254.160.2")
    with router.running(list(inside("one")), "172.30.0.0/25", "172.29.0.0/24", "0.0.0.0/0"):
        office.want(replace(PEER, tunnels=(tunnel,), local_as=65000, remote_as=65001))
        office.wait(UP | {"learned": ["172.30.0.0/25"]})
        wait_reached("one")
        assert router.learned() == {LAN}
        router.announce()
        wait_until(lambda: not connects("host", "one", SERVER, 80), "the prefix is withdrawn")
    office.wait({"is_up": True, "cause": "bgp"})


@pytest.mark.long
def test_each_algorithm_carries_traffic_after_rekeying(office):
    for group, cipher, digest in zip(GROUPS, cycle(CIPHERS), cycle(HASHES), strict=False):
        ike = f"{cipher}-{digest}-{group}"
        esp = f"{cipher}-{group}" if "gcm" in cipher else ike
        office.one.configure(FIRST.address, "a-gw", [([REMOTE], [LAN])], ike=with_prf(ike), esp=esp)
        office.want(replace(PEER, ike_proposals=(ike,), esp_proposals=(esp,)))
        office.wait(UP)
        wait_reached("one")
        office.one.rekey(child="networks0")
        wait_until(
            lambda: "dh-group" in str([each["child-sas"] for each in office.one.associations()]), "PFS"
        )
        wait_reached("one")
