"""Internet access with real agents, tunnels and packets."""

import re
import select
import sys

import pytest

from apps.wan.internet.agent.rules import TABLE
from apps.wan.shared.agent.marks import HEADQUARTERS_MARK
from nfvportal.datapath.linux.netfilter import delete_connections
from tests.bed.faults import cut
from tests.bed.network import inside, on
from tests.bed.offline_wan import (
    BACKUP_PORT,
    FIBER,
    HOST,
    LTE,
    PORT,
    PRIVATE_SERVER,
    VOICE_PORT,
    needs_root_and_wireguard,
    offline_wan,
    public_address,
    received_bytes,
    wait_proxy,
)
from tests.bed.processes import run
from tests.bed.traffic import connects, datagram_source, open_socket, receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, SERVER, UNREACHABLE
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard
OTHER_ADDRESS = {"fiber": LTE, "lte": FIBER}


@pytest.fixture(scope="module")
def wan():
    with offline_wan() as wan:
        wan.configure()
        wan.wait_providers(fiber="up", lte="up")
        yield wan


def test_break_out_fails_over_without_the_headquarters_and_moves_open_flows(wan):
    wan.configure("local")
    wan.wait_providers(fiber="up", lte="up")
    with cut("net", "hq"), open_socket("host") as client, open_socket("net") as server:
        wait_until(lambda: public_address() == FIBER, "the preferred provider is active")
        wait_until(lambda: datagram_source(client, server, SERVER) == FIBER, "a flow uses it")
        with cut("net", "fiber"):
            wait_until(lambda: public_address() == LTE, "new connections move")
            wait_until(lambda: datagram_source(client, server, SERVER) == LTE, "the open flow moves")
            wan.wait_providers(fiber="down", lte="up")


def test_replies_between_sites_ignore_a_providers_mark(wan):
    """A packet sets such a mark if it finds the sets empty, in the moment in which a failover replaces the table."""
    wan.configure("local")
    wan.wait_providers(fiber="up", lte="up")
    mark = re.search(r'iifname "eth1" .*ct mark set (\w+)', on("a-gw", f"nft list table ip {TABLE}"))[1]
    rule = f"type filter hook forward priority 9; meta l4proto udp ct mark set {mark}"
    on("a-gw", f"nft table ip race {{ chain wrong {{ {rule}; }}; }}")
    try:
        with open_socket("host") as branch, open_socket("b-gw") as headquarters:
            source = wait_until(lambda: datagram_source(headquarters, branch, HOST), "the request arrives")
            wait_until(lambda: datagram_source(branch, headquarters, source) == HOST, "the reply arrives")
    finally:
        on("a-gw", "nft delete table ip race")


def test_break_out_follows_the_tunnels_if_no_target_replies(wan):
    wan.configure("local", targets=[UNREACHABLE])
    wan.wait_providers(fiber="unverified", lte="unverified")
    active = wan.active_provider()
    with cut("net", active):
        wait_until(lambda: public_address() == OTHER_ADDRESS[active], "new connections move")


def test_firewall_drops_unsolicited_and_private_traffic(wan):
    on("a-gw", "ip address add 2001:db8::2/64 dev eth1 nodad")
    on("net", "ip address add 2001:db8::1/64 dev fiber nodad")
    wan.configure("local", inbound=["tcp:22"])
    for address in (FIBER, "2001:db8::2"):
        wait_until(lambda address=address: connects("net", "a-gw", address, 22), "SSH is open")
        assert not connects("net", "a-gw", address, PORT)
    assert not connects("net", "host", HOST, 22)
    assert connects("host", "a-gw", "10.1.1.1", PORT, wait_s=PATIENCE_S)
    with (
        open_socket("net", port=67) as provider,
        open_socket("a-gw", port=68) as dhcp,
        open_socket("a-gw") as other,
    ):
        assert datagram_source(provider, dhcp, FIBER, wait_s=PATIENCE_S)
        assert not datagram_source(provider, other, FIBER)
    with open_socket("host") as client, open_socket("net") as server:
        assert not datagram_source(client, server, PRIVATE_SERVER)
    assert public_address(server="192.168.2.1", wait_s=PATIENCE_S) == LTE
    wait_until(lambda: connects("host", "b-gw", "10.2.0.1", PORT), "the headquarters is reachable")


def test_ipv6_leaves_only_from_global_addresses_and_only_with_local_break_out(wan):
    on("a-gw", "sysctl -qw net.ipv6.conf.all.forwarding=1")
    on("a-gw", "ip address add 2001:db8:2::2/64 dev eth2 nodad")
    on("net", "ip address add 2001:db8:2::1/64 dev lte nodad")
    on("net", "ip route add default via 2001:db8:2::2")
    wan.configure("local")

    def leaves_from(network: str) -> bool:
        on("a-gw", f"ip address replace {network}::1/64 dev lan0 nodad")
        on("host", f"ip address replace {network}::10/64 dev eth0 nodad")
        on("host", f"ip route replace default via {network}::1 src {network}::10")
        return connects("host", "net", "2001:db8:2::1", PORT)

    wait_until(lambda: leaves_from("2001:db8:1"), "a global address reaches the provider")
    assert not connects("net", "host", "2001:db8:1::10", PORT)
    assert not leaves_from("fd00:1")
    wan.configure("off")
    wait_until(lambda: not leaves_from("2001:db8:1"), "IPv6 is blocked")


def test_break_out_needs_no_default_route_in_the_main_table(wan):
    wan.configure("local")
    on("a-gw", "ip link set eth1 down")
    try:
        wan.wait_providers(fiber="down", lte="up")
        wait_until(lambda: public_address() == LTE, "replies pass the reverse-path filter")
    finally:
        on("a-gw", "ip link set eth1 up")
        on("a-gw", "ip route add default via 192.168.1.1")
    wan.wait_providers(fiber="up", lte="up")


def test_headquarters_leaks_no_private_traffic(wan):
    on("a-gw", f"ip route add {SERVER} via 192.168.1.1 proto dhcp")  # as for a provider's name server
    wan.configure("headquarters", remote=["0.0.0.0/0"], adds_default_route=False)
    with open_socket("host") as client, open_socket("net") as server:
        wait_until(lambda: datagram_source(client, server, SERVER) == HEADQUARTERS, "the policy applies")
    with open_socket("host") as client, open_socket("net") as server:
        assert not datagram_source(client, server, PRIVATE_SERVER)


def test_classes_have_their_own_exits(wan):
    classes = [
        {"mode": "headquarters", "match": [f"tcp:{VOICE_PORT}"]},
        {"mode": "off", "match": [f"tcp:{BACKUP_PORT}"]},
    ]
    wan.configure("local", classes=classes, adds_default_route=True, has_proxy=True)
    wait_proxy()
    wait_until(lambda: public_address(VOICE_PORT) == HEADQUARTERS, "voice uses the headquarters")
    assert public_address(wait_s=PATIENCE_S) in (FIBER, LTE)
    assert not public_address(BACKUP_PORT)
    on("b-gw", f"ip address add {PRIVATE_SERVER} dev lo")
    assert not connects("host", "b-gw", PRIVATE_SERVER, VOICE_PORT)


def test_download_through_the_headquarters_uses_both_links_and_survives_a_cut(wan):
    wan.configure("headquarters", has_proxy=True)
    for link in ("fiber", "lte"):
        on("net", f"tc qdisc replace dev {link} root tbf rate 20mbit burst 16k latency 30ms")
    wait_proxy()
    wait_until(lambda: public_address() == HEADQUARTERS, "the policy applies")

    def is_bonded() -> bool:
        before = received_bytes()
        receive(client, 2_000_000)
        return all(new - old > 500_000 for old, new in zip(before, received_bytes(), strict=True))

    with transfer("host", "net", SERVER) as (client, source):
        assert source == HEADQUARTERS
        wait_until(is_bonded, "both links carry the download")
        with cut("net", "fiber"):
            goal = received_bytes()[1] + 3_000_000
            while received_bytes()[1] < goal:
                receive(client, 500_000)


def test_open_flow_follows_mode_changes_and_a_flushed_ruleset(wan):
    with open_socket("host") as client, open_socket("net") as server:
        wan.configure(None)
        wait_until(lambda: datagram_source(client, server, SERVER) == HOST, "nothing is translated")
        wait_until(
            lambda: TABLE not in on("a-gw", "nft list tables") + on("b-gw", "nft list tables"),
            "no tables",
        )
        wait_until(lambda: "0x4e43" not in on("a-gw", "ip rule"), "no rules")
        wan.configure("headquarters")
        wait_until(
            lambda: datagram_source(client, server, SERVER) == HEADQUARTERS, "the flow uses the headquarters"
        )
        wan.configure("local")
        wait_until(lambda: datagram_source(client, server, SERVER) in (FIBER, LTE), "the flow breaks out")
        on("a-gw", "nft flush ruleset")
        wait_until(lambda: public_address() in (FIBER, LTE), "NAT is restored")
        wan.configure("off")
        wan.wait_providers()
        wait_until(lambda: not datagram_source(client, server, SERVER), "the flow is blocked")
        assert not public_address()


@pytest.mark.parametrize("is_reversed_before", [False, True])
def test_a_flow_leaves_the_headquarters_although_its_server_speaks_first(wan, is_reversed_before):
    def server_speaks():
        server.sendto(b"x", (HEADQUARTERS, client.getsockname()[1]))
        return bool(select.select([client], [], [], 0.3)[0] and client.recv(8))

    wan.configure("headquarters")
    with open_socket("host") as client, open_socket("net", address=SERVER) as server:
        wait_until(
            lambda: datagram_source(client, server, SERVER) == HEADQUARTERS, "the flow uses the headquarters"
        )
        if is_reversed_before:
            forget = f"from {delete_connections.__module__} import *; delete_connections({HEADQUARTERS_MARK})"
            run(*inside("a-gw", sys.executable, "-c", forget))
        wait_until(server_speaks, "the server is heard")
        wan.configure("local")  # this headquarters keeps its NAT
        wait_until(lambda: public_address() in (FIBER, LTE), "new connections break out")
        server_speaks()
        wait_until(lambda: datagram_source(client, server, SERVER) in (FIBER, LTE), "so does the flow")
