"""The moment in which an uplink has lost its address but still has its routes, held for as long as the test needs."""

import select
import socket
from types import SimpleNamespace

import pytest

from apps.wan.formats.pair_spec import InternetPolicy
from apps.wan.internet.agent.rules import TABLE, Exits, Networks, branch_rules, headquarters_rules
from nfvportal.datapath.linux.nftables import NftTable
from tests.device.in_namespace import add_wire, in_namespace, ip

SITES, BRANCH, HOST, UPLINK, WEB = "10.0.0.0/8", "10.2.0.0/24", "10.2.0.10", "192.168.1.2", "198.51.100.10"
NETWORKS = Networks({"wan": 1}, frozenset({"192.168.1.0/24"}), frozenset({SITES}), frozenset({"wan"}))
RULES = {
    "branch": branch_rules(InternetPolicy("local"), NETWORKS, Exits()),
    "headquarters": headquarters_rules([SimpleNamespace(branch_prefixes=[BRANCH])], NETWORKS),
}


def source_on_the_wire():
    """Send a datagram as the host; return its source at the provider, empty if the gateway drops it."""
    ip(f"route replace {WEB} dev wan")
    ip(f"neighbour replace {WEB} lladdr 02:00:00:00:00:01 dev wan")
    with (
        socket.socket(type=socket.SOCK_DGRAM) as host,
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as provider,
    ):
        provider.bind(("wan-far", 0x0800))
        host.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        host.bind((HOST, 0))
        try:
            host.sendto(b"x", (WEB, 9))
        except PermissionError:
            return ""
        assert select.select([provider], [], [], 60)[0]
        return socket.inet_ntoa(provider.recv(100)[12:16])


@pytest.mark.parametrize("side", RULES)
@in_namespace
def test_the_gateways_lan_address_is_not_used_in_its_place(side):
    add_wire("lan", "10.1.1.1/24")
    add_wire("wan", f"{UPLINK}/24")
    NftTable(TABLE).ensure(RULES[side])
    assert source_on_the_wire() == UPLINK
    ip(f"address delete {UPLINK}/24 dev wan")
    assert source_on_the_wire() == ""
