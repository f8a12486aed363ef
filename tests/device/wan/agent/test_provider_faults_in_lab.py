"""What providers and a headquarters do to a branch, with real agents, tunnels and packets. ``-s`` shows the times."""

import select
import time
from contextlib import ExitStack, contextmanager

import pytest

from tests.device.wan.agent.internet_bed import (
    FIBER,
    HEADQUARTERS,
    LTE,
    SERVER,
    VOICE_PORT,
    internet_bed,
    receive,
)
from tests.device.wan.agent.internet_probes import (
    datagram_source,
    needs_root_and_wireguard,
)
from tests.device.wan.agent.lan_specs import apply, lan
from tests.device.wan.agent.packet_path import table
from tests.support.lan_clients import name_server, resolve
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard


@pytest.fixture(scope="module")
def bed():
    with internet_bed() as running:
        yield running


def timed(condition, what):
    began_s = time.monotonic()
    wait_until(condition, what)
    print(f"{what}: {time.monotonic() - began_s:.1f} s")


def wait_on_fiber(bed):
    bed.wait_providers(fiber="up", lte="up")
    wait_until(lambda: bed.active() == "fiber", "the preferred provider is active")


@pytest.mark.parametrize("resolver", ["10.1.1.1", "192.168.1.1"], ids=["the gateway's", "the provider's"])
def test_names_resolve_after_the_resolvers_provider_fails(bed, resolver):
    apply(bed, lan=lan() if resolver == "10.1.1.1" else None)
    wait_on_fiber(bed)
    with ExitStack() as servers:
        for router in ("192.168.1.1", "192.168.2.1"):
            servers.enter_context(name_server(bed.open("net", port=53, address=router)))
        wait_until(lambda: resolve(bed.open("host"), resolver, "www.example.test") == FIBER, "names resolve")
        with bed.cut("fiber"):
            timed(
                lambda: resolve(bed.open("host"), resolver, "www.example.test") == LTE, "names resolve again"
            )


def test_a_call_keeps_one_address_after_a_failback(bed):
    apply(bed)
    bed.run("host", "ip address replace 10.1.1.12/24 dev eth0")

    def new_flow(address):
        with bed.open("host", address=address) as client, bed.open("net") as server:
            return datagram_source(client, server)

    with (
        bed.open("host", address="10.1.1.12") as phone,
        bed.open("net", port=VOICE_PORT, address=SERVER) as registrar,
    ):
        with bed.cut("fiber"):
            wait_until(lambda: bed.source_seen() == LTE, "new connections move")
            phone.sendto(b"REGISTER", (SERVER, VOICE_PORT))
            registrar.sendto(*registrar.recvfrom(100))
            assert select.select([phone], [], [], 5)[0]
        wait_until(lambda: new_flow("10.1.1.10") == FIBER, "other hosts return")
        assert new_flow("10.1.1.12") == datagram_source(phone, registrar) == LTE
        bed.run(
            "a",
            "sysctl -qw net.netfilter.nf_conntrack_udp_timeout=1 net.netfilter.nf_conntrack_udp_timeout_stream=1",
        )
        datagram_source(phone, registrar)
    wait_until(lambda: new_flow("10.1.1.12") == FIBER, "the phone returns once its connections have ended")
    bed.run(
        "a",
        "sysctl -qw net.netfilter.nf_conntrack_udp_timeout=30 net.netfilter.nf_conntrack_udp_timeout_stream=120",
    )


@contextmanager
def small_mtu(bed):
    """Make the first provider drop packets above 1492 bytes without an error."""
    for node, name in (
        ("a", "eth1"),
        ("net", "fiber"),
    ):  # or the filter would see segments that are not yet split
        bed.run(node, f"ip link set {name} gso_max_segs 1")
    with bed.cut("fiber", "meta length > 1492"):
        yield


def test_transfers_pass_a_smaller_mtu_beyond_the_modem(bed):
    apply(bed)
    wait_on_fiber(bed)
    with small_mtu(bed):
        timed(lambda: bed.state()["providers"][0].get("mtu_bytes") == 1492, "the MTU is found")
        wait_until(lambda: "mtu 1492" in bed.run("a", "ip route show table all"), "the route has it")
        for is_reversed in (False, True):
            with bed.download(is_reversed=is_reversed) as (receiver, source):
                assert source == FIBER
                receive(receiver, 5_000_000)
    wait_until(lambda: "1452" not in bed.run("a", "nft list ruleset"), "the limit ends with its cause")


@pytest.mark.long
def test_a_tunnel_leaves_a_source_port_that_the_carrier_no_longer_passes(bed):
    apply(bed)

    def state():
        return bed.link_states().get("lte")

    wait_until(lambda: state() == "up", "the tunnel works")
    sockets = f"{bed.state_dir('a').parent}/sockets-a"
    port = bed.run(
        "a", "sh -c", f"mount --bind {sockets} /run/wireguard && wg show wg40002a listen-port"
    ).strip()
    with table(bed, "net", "prerouting", f"iifname lte udp sport {port} drop"):
        wait_until(lambda: state() == "down", "the tunnel fails")
        timed(lambda: state() == "up", "the tunnel returns")


def test_without_the_headquarters_a_branch_falls_back_only_if_it_may(bed):
    apply(bed, "headquarters", has_proxy=True, falls_back=True)
    with bed.open("host") as client, bed.open("net") as server:
        wait_until(lambda: bed.source_seen() == datagram_source(client, server) == HEADQUARTERS, "it is used")
        bed.agent_kill("b")
        wait_until(lambda: {link["state"] for link in bed.state()["links"]} == {"unknown"}, "probes stop")
        assert {datagram_source(client, server) for _ in range(200) if not time.sleep(0.01)} == {
            HEADQUARTERS
        }, "its kernel forwards"
        bed.agent_start("b")
        wait_until(lambda: set(bed.link_states().values()) == {"up"}, "probes return")
        with bed.cut("hq"):
            timed(lambda: bed.source_seen() in (FIBER, LTE), "break-out works")
            wait_until(lambda: datagram_source(client, server) in (FIBER, LTE), "the open flow follows")
            wait_until(
                lambda: bed.state()["headquarters"] == {"pair": "", "is_fallback": True}, "it is reported"
            )
            apply(bed, "headquarters")
            assert not bed.source_seen()
            apply(bed, "headquarters", falls_back=True)
        wait_until(lambda: bed.source_seen() == datagram_source(client, server) == HEADQUARTERS, "it returns")
