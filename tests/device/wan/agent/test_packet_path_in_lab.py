"""The guarantees of the packet path on a branch's uplinks, with real agents, tunnels and packets."""

import json
import re
import select
from contextlib import contextmanager

import pytest

from tests.bed.faults import cut, foreign_rule
from tests.bed.network import ip, on
from tests.bed.offline_wan import (
    FIBER,
    HOST,
    LTE,
    PORT,
    PROVIDERS,
    SHORT_TIMERS,
    VOICE_PORT,
    needs_root_and_wireguard,
    offline_wan,
    public_address,
)
from tests.bed.traffic import connects, open_socket, receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, HUB, ROLE, SERVER
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard

FOREIGN = f'iifname . ip saddr {{ "fiber" . {LTE}, "lte" . {FIBER}, "fiber" . {HOST}, "lte" . {HOST} }} counter drop'


@pytest.fixture(scope="module")
def wan():
    with offline_wan(timers=SHORT_TIMERS) as wan:
        wan.configure()
        wan.wait_providers(fiber="up", lte="up")
        yield wan


def is_answered(node, address, port=PORT):
    """Whether a client on the Internet gets a reply from a server on a node, by way of a public address."""
    ip("net", f"route replace {address} dev {PROVIDERS[address]} src {SERVER}")
    try:
        return connects("net", node, address, port)
    finally:
        ip("net", f"route delete {address}")


@pytest.mark.parametrize("mode", ["local", "headquarters", "off"])
def test_replies_leave_by_the_uplink_on_which_the_connection_arrived(wan, mode):
    wan.configure(mode, inbound=["tcp:22"])
    seen = {"local": (FIBER, LTE), "headquarters": (HEADQUARTERS,), "off": ("",)}[mode]
    wait_until(lambda: public_address() in seen, "the mode applies")
    with (
        foreign_rule("a-gw", "dnat", f"iifname {{ eth1, eth2 }} tcp dport {PORT} dnat to {HOST}"),
        foreign_rule("net", "prerouting", FOREIGN) as foreign,
    ):
        for address in (FIBER, LTE):
            wait_until(lambda each=address: is_answered("host", each), f"the port forward of {address} works")
            wait_until(
                lambda each=address: is_answered("a-gw", each, 22), f"the gateway replies from {address}"
            )
        assert foreign() == 0


def test_replies_to_a_port_forward_of_the_headquarters_return_through_the_tunnel(wan):
    wan.configure("local")
    wait_until(lambda: public_address() in (FIBER, LTE), "break-out works")
    with (
        foreign_rule("b-gw", "dnat", f"iifname eth0 tcp dport {PORT} dnat to {HOST}"),
        foreign_rule("net", "prerouting", FOREIGN) as foreign,
    ):
        wait_until(lambda: is_answered("host", HEADQUARTERS), "the port forward works")
        assert foreign() == 0


@contextmanager
def modem(prefix):
    """Renumber the network of the second provider's modem."""

    def renumber(network_part, own, router):
        for node, name, number in (("a-gw", "eth2", own), ("net", "lte", router)):
            on(node, f"ip -4 address flush dev {name}")
            on(node, f"ip address add {network_part}.{number}/24 dev {name}")
        on("a-gw", f"ip route replace default via {network_part}.{router} dev eth2 table 102")

    renumber(prefix, 50, 254)
    try:
        yield
    finally:
        renumber("192.168.2", 2, 1)


@pytest.mark.parametrize("mode", ["local", None])
@pytest.mark.parametrize(
    "prefix", ["10.2.0", "10.1.1"], ids=["the headquarters' network", "the branch's own"]
)
def test_site_traffic_never_follows_a_modem_with_the_same_addresses(wan, mode, prefix):
    wan.configure(mode)
    wan.wait_providers(**({"fiber": "up", "lte": "up"} if mode else {}))
    clear = f"iifname {{ fiber, lte }} ip daddr {{ {HUB}, {HOST} }} counter drop"
    with foreign_rule("net", "prerouting", clear) as leaked, modem(prefix):
        for state in ("down", "up"):  # the main table prefers the route that came first
            on("a-gw", f"ip link set lan0 {state}")
        wait_until(lambda: connects("host", "b-gw", HUB, PORT), "the sites talk")
        with cut("net", "fiber"):
            wait_until(lambda: connects("host", "b-gw", HUB, PORT), "they do over that modem alone")
            if mode:
                wait_until(lambda: public_address() == f"{prefix}.50", "break-out uses that modem")
        assert leaked() == 0
        if mode:
            named = f"eth2 is in the network {prefix}.0/24"
            wait_until(
                lambda: named in str(wan.branch.state(ROLE)["health"]["findings"]), "the overlap is reported"
            )
    wait_until(lambda: "9300" not in on("a-gw", "ip rule"), "the LAN needs no table of its own any more")


def test_a_route_from_the_modem_does_not_attract_site_traffic(wan):
    wan.configure("local")
    with foreign_rule("net", "prerouting", f"iifname fiber ip daddr {HUB} counter drop") as leaked:
        on("a-gw", "ip route add 10.2.0.0/25 via 192.168.1.1 proto dhcp")
        on("a-gw", "ip rule add to 10.2.0.0/25 lookup main priority 100")
        try:
            assert not connects("host", "b-gw", HUB, PORT), "not even if a rule prefers that route"
            on("a-gw", "ip rule delete priority 100")
            on("a-gw", "nft flush ruleset")
            wait_until(lambda: "subflows" in on("a-gw", "nft list tables"), "a whole pass has seen the route")
            wait_until(lambda: connects("host", "b-gw", HUB, PORT), "the sites talk")
        finally:
            on("a-gw", "ip route delete 10.2.0.0/25")
        assert leaked() == 0


def queued_bytes(direction):
    """Return what the classes voice and other of both uplinks have sent in one direction."""
    links = json.loads(on("a-gw", "ip -json link show type ifb"))
    shown = "".join(
        on("a-gw", f"tc -s class show dev {each['ifname']}") for each in links if direction in each["ifname"]
    )
    return [sum(map(int, re.findall(rf"htb 4e46:{number} .*\n Sent (\d+)", shown))) for number in (11, 12)]


@pytest.mark.parametrize("direction", ["up", "down"])
def test_break_out_and_tunnels_share_the_queues_and_counters_of_an_uplink(wan, direction):
    wan.configure("local", qos_mbps=20)
    wait_until(lambda: "down_uplink" in on("a-gw", "nft list ruleset netdev"), "the queues exist")
    wait_until(lambda: public_address(), "break-out works")
    before, first = queued_bytes(direction), len(wan.branch.rows(ROLE, "rx_bps"))
    with transfer("host", "net", SERVER, is_upload=direction == "up") as (receiver, _):
        receive(receiver, 2_000_000)
    assert queued_bytes(direction)[1] - before[1] > 2_000_000

    def counted_bytes():
        rows, column = wan.branch.rows(ROLE, "rx_bps")[first:], "tx_bps" if direction == "up" else "rx_bps"
        assert all((row["peer_rx_bps"] or 0) < 1e6 for row in rows)
        return sum(row[column] or 0 for row in rows) * 0.5 / 8  # a window lasts ten probes

    wait_until(lambda: counted_bytes() > 1_500_000, "the link's samples count the transfer")
    for node, address in (("net", SERVER), ("b-gw", HUB)):
        with open_socket("host") as client, open_socket(node, address=address, port=VOICE_PORT) as server:
            before = queued_bytes(direction)[0]

            def is_echoed(address=address, client=client, server=server):
                client.sendto(bytes(1000), (address, VOICE_PORT))
                if select.select([server], [], [], 0.2)[0]:
                    server.sendto(*server.recvfrom(2000))
                return select.select([client], [], [], 0.2)[0]

            wait_until(is_echoed, f"{address} replies")
            assert queued_bytes(direction)[0] - before >= 1000
    wan.configure("local")
    wait_until(lambda: "nfvq" not in on("a-gw", "ip link"), "the devices go with the queues")
    wait_until(lambda: public_address(), "break-out still works")


def test_site_traffic_that_is_steered_to_a_provider_is_dropped(wan):
    wan.configure("local")
    wait_until(lambda: public_address() in (FIBER, LTE), "break-out works")
    mark = re.search(r"192\.168\.1\.1 dev eth1 table (\d+)", on("a-gw", "ip route show table all"))[1]
    with (
        foreign_rule("a-gw", "prerouting", f"iifname lan0 ip daddr {HUB} meta mark set {mark}"),
        foreign_rule("net", "prerouting", f"iifname {{ fiber, lte }} ip daddr {HUB} counter drop") as leaked,
    ):
        assert not connects("host", "b-gw", HUB, PORT)
        assert leaked() == 0
