"""Internet access with real agents, tunnels and packets."""

import re
import select
import sys
from collections.abc import Iterator

import pytest

from apps.wan.agent.internet.rules import TABLE
from apps.wan.agent.shared.marks import HEADQUARTERS_MARK
from nfvportal.datapath.linux.netfilter import delete_connections
from tests.device.wan.agent.internet_bed import (
    BACKUP_PORT,
    FIBER,
    HEADQUARTERS,
    HOST,
    LTE,
    PORT,
    PRIVATE_SERVER,
    SERVER,
    UNREACHABLE,
    VOICE_PORT,
    InternetBed,
    internet_bed,
    receive,
)
from tests.device.wan.agent.internet_probes import connects, datagram_source, needs_root_and_wireguard
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard
OTHER_ADDRESS = {"fiber": LTE, "lte": FIBER}


@pytest.fixture(scope="module")
def bed() -> Iterator[InternetBed]:
    with internet_bed() as running:
        yield running


def test_break_out_fails_over_without_the_headquarters_and_moves_open_flows(bed: InternetBed) -> None:
    bed.configure("local")
    bed.wait_providers(fiber="up", lte="up")
    with bed.cut("hq"), bed.open("host") as client, bed.open("net") as server:
        wait_until(lambda: bed.source_seen() == FIBER, "the preferred provider is active")
        wait_until(lambda: datagram_source(client, server) == FIBER, "a flow uses it")
        with bed.cut("fiber"):
            wait_until(lambda: bed.source_seen() == LTE, "new connections move")
            wait_until(lambda: datagram_source(client, server) == LTE, "the open flow moves")
            bed.wait_providers(fiber="down", lte="up")


def test_replies_between_sites_ignore_a_providers_mark(bed: InternetBed) -> None:
    """A packet sets such a mark if it finds the sets empty, in the moment in which a failover replaces the table."""
    bed.configure("local")
    bed.wait_providers(fiber="up", lte="up")
    mark = re.search(r'iifname "eth1" .*ct mark set (\w+)', bed.run("a", f"nft list table ip {TABLE}"))[1]
    rule = f"type filter hook forward priority 9; meta l4proto udp ct mark set {mark}"
    bed.run("a", f"nft table ip race {{ chain wrong {{ {rule}; }}; }}")
    try:
        with bed.open("host") as branch, bed.open("b") as headquarters:
            source = wait_until(lambda: datagram_source(headquarters, branch, HOST), "the request arrives")
            wait_until(lambda: datagram_source(branch, headquarters, source) == HOST, "the reply arrives")
    finally:
        bed.run("a", "nft delete table ip race")


def test_break_out_follows_the_tunnels_if_no_target_replies(bed: InternetBed) -> None:
    bed.configure("local", targets=[UNREACHABLE])
    bed.wait_providers(fiber="unverified", lte="unverified")
    active = bed.active()
    with bed.cut(active):
        wait_until(lambda: bed.source_seen() == OTHER_ADDRESS[active], "new connections move")


def test_firewall_drops_unsolicited_and_private_traffic(bed: InternetBed) -> None:
    bed.run("a", "ip address add 2001:db8::2/64 dev eth1 nodad")
    bed.run("net", "ip address add 2001:db8::1/64 dev fiber nodad")
    bed.configure("local", inbound=["tcp:22"])
    for address in (FIBER, "2001:db8::2"):
        wait_until(lambda address=address: connects(bed, "a", address, 22), "SSH is open")
        assert not connects(bed, "a", address, PORT)
    assert not connects(bed, "host", HOST, 22)
    assert connects(bed, "a", "10.1.1.1", PORT, origin="host")
    with bed.open("net", port=67) as provider, bed.open("a", port=68) as dhcp, bed.open("a") as other:
        assert datagram_source(provider, dhcp, FIBER)
        assert not datagram_source(provider, other, FIBER)
    with bed.open("host") as client, bed.open("net") as server:
        assert not datagram_source(client, server, PRIVATE_SERVER)
    assert bed.source_seen(server="192.168.2.1", timeout_s=10) == LTE
    wait_until(lambda: connects(bed, "b", "10.2.0.1", PORT, origin="host"), "the headquarters is reachable")


def test_ipv6_leaves_only_from_global_addresses_and_only_with_local_break_out(bed: InternetBed) -> None:
    bed.run("a", "sysctl -qw net.ipv6.conf.all.forwarding=1")
    bed.run("a", "ip address add 2001:db8:2::2/64 dev eth2 nodad")
    bed.run("net", "ip address add 2001:db8:2::1/64 dev lte nodad")
    bed.run("net", "ip route add default via 2001:db8:2::2")
    bed.configure("local")

    def leaves_from(network: str) -> bool:
        bed.run("a", f"ip address replace {network}::1/64 dev lan0 nodad")
        bed.run("host", f"ip address replace {network}::10/64 dev eth0 nodad")
        bed.run("host", f"ip route replace default via {network}::1 src {network}::10")
        return connects(bed, "net", "2001:db8:2::1", PORT, origin="host")

    wait_until(lambda: leaves_from("2001:db8:1"), "a global address reaches the provider")
    assert not connects(bed, "host", "2001:db8:1::10", PORT)
    assert not leaves_from("fd00:1")
    bed.configure("off")
    wait_until(lambda: not leaves_from("2001:db8:1"), "IPv6 is blocked")


def test_break_out_needs_no_default_route_in_the_main_table(bed: InternetBed) -> None:
    bed.configure("local")
    bed.run("a", "ip link set eth1 down")
    try:
        bed.wait_providers(fiber="down", lte="up")
        wait_until(lambda: bed.source_seen() == LTE, "replies pass the reverse-path filter")
    finally:
        bed.run("a", "ip link set eth1 up")
        bed.run("a", "ip route add default via 192.168.1.1")
    bed.wait_providers(fiber="up", lte="up")


def test_headquarters_leaks_no_private_traffic(bed: InternetBed) -> None:
    bed.run("a", f"ip route add {SERVER} via 192.168.1.1 proto dhcp")  # as for a provider's name server
    bed.configure("headquarters", remote=["0.0.0.0/0"])
    with bed.open("host") as client, bed.open("net") as server:
        wait_until(lambda: datagram_source(client, server) == HEADQUARTERS, "the policy applies")
    with bed.open("host") as client, bed.open("net") as server:
        assert not datagram_source(client, server, PRIVATE_SERVER)


def test_classes_have_their_own_exits(bed: InternetBed) -> None:
    classes = [
        {"mode": "headquarters", "match": [f"tcp:{VOICE_PORT}"]},
        {"mode": "off", "match": [f"tcp:{BACKUP_PORT}"]},
    ]
    bed.configure("local", classes=classes, adds_default_route=True, has_proxy=True)
    bed.wait_proxy()
    wait_until(lambda: bed.source_seen(VOICE_PORT) == HEADQUARTERS, "voice uses the headquarters")
    assert bed.source_seen(timeout_s=10) in (FIBER, LTE)
    assert not bed.source_seen(BACKUP_PORT)
    bed.run("b", f"ip address add {PRIVATE_SERVER} dev lo")
    assert not connects(bed, "b", PRIVATE_SERVER, VOICE_PORT, origin="host")


def test_download_through_the_headquarters_uses_both_links_and_survives_a_cut(bed: InternetBed) -> None:
    bed.configure("headquarters", adds_default_route=True, has_proxy=True)
    bed.shape(20)
    bed.wait_proxy()
    wait_until(lambda: bed.source_seen() == HEADQUARTERS, "the policy applies")

    def is_bonded() -> bool:
        before = bed.received_bytes()
        receive(client, 2_000_000)
        return all(new - old > 500_000 for old, new in zip(before, bed.received_bytes(), strict=True))

    with bed.download() as (client, source):
        assert source == HEADQUARTERS
        wait_until(is_bonded, "both links carry the download")
        with bed.cut("fiber"):
            goal = bed.received_bytes()[1] + 3_000_000
            while bed.received_bytes()[1] < goal:
                receive(client, 500_000)


def test_open_flow_follows_mode_changes_and_a_flushed_ruleset(bed: InternetBed) -> None:
    with bed.open("host") as client, bed.open("net") as server:
        bed.configure(None)
        wait_until(lambda: datagram_source(client, server) == HOST, "nothing is translated")
        wait_until(
            lambda: TABLE not in bed.run("a", "nft list tables") + bed.run("b", "nft list tables"),
            "no tables",
        )
        wait_until(lambda: "0x4e43" not in bed.run("a", "ip rule"), "no rules")
        bed.configure("headquarters", adds_default_route=True)
        wait_until(lambda: datagram_source(client, server) == HEADQUARTERS, "the flow uses the headquarters")
        bed.configure("local")
        wait_until(lambda: datagram_source(client, server) in (FIBER, LTE), "the flow breaks out")
        bed.run("a", "nft flush ruleset")
        wait_until(lambda: bed.source_seen() in (FIBER, LTE), "NAT is restored")
        bed.configure("off")
        bed.wait_providers()
        wait_until(lambda: not datagram_source(client, server), "the flow is blocked")
        assert not bed.source_seen()


@pytest.mark.parametrize("is_reversed_before", [False, True])
def test_a_flow_leaves_the_headquarters_although_its_server_speaks_first(bed, is_reversed_before):
    def server_speaks():
        server.sendto(b"x", (HEADQUARTERS, client.getsockname()[1]))
        return bool(select.select([client], [], [], 0.3)[0] and client.recv(8))

    bed.configure("headquarters", adds_default_route=True)
    bed.wait_applied()
    with bed.open("host") as client, bed.open("net", address=SERVER) as server:
        wait_until(lambda: datagram_source(client, server) == HEADQUARTERS, "the flow uses the headquarters")
        if is_reversed_before:
            forget = f"from {delete_connections.__module__} import *; delete_connections({HEADQUARTERS_MARK})"
            bed.run("a", f"{sys.executable} -c", forget)
        wait_until(server_speaks, "the server is heard")
        bed.configure("local")  # this bed's headquarters keeps its NAT
        wait_until(lambda: bed.source_seen() in (FIBER, LTE), "new connections break out")
        server_speaks()
        wait_until(lambda: datagram_source(client, server) in (FIBER, LTE), "so does the flow")
