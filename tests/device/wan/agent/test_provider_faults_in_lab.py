"""What providers and a headquarters do to a branch, with real agents, tunnels and packets."""

import select
import time
from contextlib import ExitStack, contextmanager

import pytest

from tests.bed.faults import cut, foreign_rule
from tests.bed.network import on
from tests.bed.offline_wan import (
    FIBER,
    LTE,
    SHORT_TIMERS,
    VOICE_PORT,
    link_states,
    needs_root_and_wireguard,
    offline_wan,
    public_address,
)
from tests.bed.traffic import datagram_source, open_socket, receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, ROLE, SERVER, lan
from tests.support.lan_clients import name_server, resolve
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard


@pytest.fixture(scope="module")
def wan():
    with offline_wan(timers=SHORT_TIMERS) as wan:
        wan.configure()
        wan.wait_providers(fiber="up", lte="up")
        yield wan


def wait_on_fiber(wan):
    wan.wait_providers(fiber="up", lte="up")
    wait_until(lambda: wan.active_provider() == "fiber", "the preferred provider is active")


@pytest.mark.parametrize("resolver", ["10.1.1.1", "192.168.1.1"], ids=["the gateway's", "the provider's"])
def test_names_resolve_after_the_resolvers_provider_fails(wan, resolver):
    wan.configure(lan=lan() if resolver == "10.1.1.1" else None)
    wait_on_fiber(wan)
    with ExitStack() as servers:
        for router in ("192.168.1.1", "192.168.2.1"):
            servers.enter_context(name_server(open_socket("net", address=router, port=53)))
        wait_until(
            lambda: resolve(open_socket("host"), resolver, "www.example.test") == FIBER, "names resolve"
        )
        with cut("net", "fiber"):
            wait_until(
                lambda: resolve(open_socket("host"), resolver, "www.example.test") == LTE,
                "names resolve again",
            )


def test_a_call_keeps_one_address_after_a_failback(wan):
    wan.configure()
    on("host", "ip address replace 10.1.1.12/24 dev eth0")

    def new_flow(address, wait_s=0.1):
        with open_socket("host", address=address) as client, open_socket("net") as server:
            return datagram_source(client, server, SERVER, wait_s)

    with (
        open_socket("host", address="10.1.1.12") as phone,
        open_socket("net", address=SERVER, port=VOICE_PORT) as registrar,
    ):
        with cut("net", "fiber"):
            wait_until(lambda: public_address() == LTE, "new connections move")
            phone.sendto(b"REGISTER", (SERVER, VOICE_PORT))
            registrar.sendto(*registrar.recvfrom(100))
            assert select.select([phone], [], [], PATIENCE_S)[0]
        wait_until(lambda: new_flow("10.1.1.10") == FIBER, "other hosts return")
        assert new_flow("10.1.1.12", PATIENCE_S) == LTE
        assert datagram_source(phone, registrar, SERVER, wait_s=PATIENCE_S) == LTE
        on(
            "a-gw",
            "sysctl -qw net.netfilter.nf_conntrack_udp_timeout=1 net.netfilter.nf_conntrack_udp_timeout_stream=1",
        )
        datagram_source(phone, registrar, SERVER)
    wait_until(lambda: new_flow("10.1.1.12") == FIBER, "the phone returns once its connections have ended")
    on(
        "a-gw",
        "sysctl -qw net.netfilter.nf_conntrack_udp_timeout=30 net.netfilter.nf_conntrack_udp_timeout_stream=120",
    )


@contextmanager
def small_mtu():
    """Make the first provider drop packets above 1492 bytes without an error."""
    for node, name in (
        ("a-gw", "eth1"),
        ("net", "fiber"),
    ):  # or the filter would see segments that are not yet split
        on(node, f"ip link set {name} gso_max_segs 1")
    with cut("net", "fiber", "meta length > 1492"):
        yield


def test_transfers_pass_a_smaller_mtu_beyond_the_modem(wan):
    wan.configure()
    wait_on_fiber(wan)
    with small_mtu():
        wait_until(
            lambda: wan.branch.state(ROLE)["providers"][0].get("mtu_bytes") == 1492, "the MTU is found"
        )
        wait_until(lambda: "mtu 1492" in on("a-gw", "ip route show table all"), "the route has it")
        for is_reversed in (False, True):
            with transfer("host", "net", SERVER, is_upload=is_reversed) as (receiver, source):
                assert source == FIBER
                receive(receiver, 500_000)
    wait_until(lambda: "1452" not in on("a-gw", "nft list ruleset"), "the limit ends with its cause")


@pytest.mark.long
def test_a_tunnel_leaves_a_source_port_that_the_carrier_no_longer_passes(wan):
    wan.configure()

    def state():
        return link_states(wan.branch).get("lte")

    wait_until(lambda: state() == "up", "the tunnel works")
    port = on("a-gw", "wg show wg40002a listen-port").strip()
    with foreign_rule("net", "prerouting", f"iifname lte udp sport {port} drop"):
        wait_until(lambda: state() == "down", "the tunnel fails")
        wait_until(lambda: state() == "up", "the tunnel returns")


def test_without_the_headquarters_a_branch_falls_back_only_if_it_may(wan):
    wan.configure("headquarters", has_proxy=True, falls_back=True)
    with open_socket("host") as client, open_socket("net") as server:
        wait_until(
            lambda: public_address() == datagram_source(client, server, SERVER) == HEADQUARTERS, "it is used"
        )
        wan.headquarters.stop(keeps_children=True)
        wait_until(
            lambda: {link["state"] for link in wan.branch.state(ROLE)["pairs"][0]["links"]} == {"unknown"},
            "probes stop",
        )
        for _ in range(200):  # longer than a fallback would take
            assert datagram_source(client, server, SERVER, wait_s=PATIENCE_S) == HEADQUARTERS, (
                "its kernel forwards"
            )
            time.sleep(0.01)
        wan.headquarters.start("--roles", ROLE)
        wait_until(lambda: set(link_states(wan.branch).values()) == {"up"}, "probes return")
        with cut("net", "hq"):
            wait_until(lambda: public_address() in (FIBER, LTE), "break-out works")
            wait_until(
                lambda: datagram_source(client, server, SERVER) in (FIBER, LTE), "the open flow follows"
            )
            wait_until(
                lambda: wan.branch.state(ROLE)["headquarters"] == {"pair": "", "is_fallback": True},
                "it is reported",
            )
            wan.configure("headquarters")
            assert not public_address()
            wan.configure("headquarters", falls_back=True)
        wait_until(
            lambda: public_address() == datagram_source(client, server, SERVER) == HEADQUARTERS, "it returns"
        )
