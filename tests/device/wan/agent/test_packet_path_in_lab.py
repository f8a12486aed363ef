"""The guarantees of the packet path on a branch's uplinks, with real agents, tunnels and packets."""

import json
import re
import select
import socket
from contextlib import contextmanager

import pytest

from tests.device.wan.agent.internet_bed import (
    FIBER,
    HEADQUARTERS,
    HOST,
    LTE,
    PORT,
    SERVER,
    VOICE_PORT,
    internet_bed,
    receive,
)
from tests.device.wan.agent.internet_probes import (
    connects,
    needs_root_and_wireguard,
)
from tests.device.wan.agent.packet_path import HUB, WIRES, table
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard

FOREIGN = f'iifname . ip saddr {{ "fiber" . {LTE}, "lte" . {FIBER}, "fiber" . {HOST}, "lte" . {HOST} }} counter drop'


@pytest.fixture(scope="module")
def bed():
    with internet_bed() as running:
        yield running


def is_answered(bed, node, address, port=PORT):
    """Whether a client on the Internet gets a reply from a server on a node, by way of a public address."""
    with bed.open(node, socket.SOCK_STREAM, port) as listener, bed.open("net", socket.SOCK_STREAM) as client:
        listener.listen()
        client.settimeout(0.3)
        bed.run("net", f"ip route replace {address} dev {WIRES[address]} src {SERVER}")
        try:
            return client.connect_ex((address, port)) == 0
        finally:
            bed.run("net", f"ip route delete {address}")


@pytest.mark.parametrize("mode", ["local", "headquarters", "off"])
def test_replies_leave_by_the_uplink_on_which_the_connection_arrived(bed, mode):
    bed.configure(mode, inbound=["tcp:22"], adds_default_route=mode == "headquarters")
    seen = {"local": (FIBER, LTE), "headquarters": (HEADQUARTERS,), "off": ("",)}[mode]
    wait_until(lambda: bed.source_seen() in seen, "the mode applies")
    with (
        table(bed, "a", "dnat", f"iifname {{ eth1, eth2 }} tcp dport {PORT} dnat to {HOST}"),
        table(bed, "net", "prerouting", FOREIGN) as foreign,
    ):
        for address in (FIBER, LTE):
            wait_until(
                lambda each=address: is_answered(bed, "host", each), f"the port forward of {address} works"
            )
            wait_until(
                lambda each=address: is_answered(bed, "a", each, 22), f"the gateway replies from {address}"
            )
        assert foreign() == 0


def test_replies_to_a_port_forward_of_the_headquarters_return_through_the_tunnel(bed):
    bed.configure("local")
    wait_until(lambda: bed.source_seen() in (FIBER, LTE), "break-out works")
    with (
        table(bed, "b", "dnat", f"iifname eth0 tcp dport {PORT} dnat to {HOST}"),
        table(bed, "net", "prerouting", FOREIGN) as foreign,
    ):
        wait_until(lambda: is_answered(bed, "host", HEADQUARTERS), "the port forward works")
        assert foreign() == 0


@contextmanager
def modem(bed, prefix):
    """Renumber the network of the second provider's modem."""

    def renumber(network_part, own, router):
        for node, name, number in (("a", "eth2", own), ("net", "lte", router)):
            bed.run(node, f"ip -4 address flush dev {name}")
            bed.run(node, f"ip address add {network_part}.{number}/24 dev {name}")
        bed.run("a", f"ip route replace default via {network_part}.{router} dev eth2 table 102")

    renumber(prefix, 50, 254)
    try:
        yield
    finally:
        renumber("192.168.2", 2, 1)


@pytest.mark.parametrize("mode", ["local", None])
@pytest.mark.parametrize(
    "prefix", ["10.2.0", "10.1.1"], ids=["the headquarters' network", "the branch's own"]
)
def test_site_traffic_never_follows_a_modem_with_the_same_addresses(bed, mode, prefix):
    bed.configure(mode)
    bed.wait_providers(**({"fiber": "up", "lte": "up"} if mode else {}))
    clear = f"iifname {{ fiber, lte }} ip daddr {{ {HUB}, {HOST} }} counter drop"
    with table(bed, "net", "prerouting", clear) as leaked, modem(bed, prefix):
        for state in ("down", "up"):  # the main table prefers the route that came first
            bed.run("a", f"ip link set lan0 {state}")
        wait_until(lambda: connects(bed, "b", HUB, PORT, origin="host"), "the sites talk")
        with bed.cut("fiber"):
            wait_until(lambda: connects(bed, "b", HUB, PORT, origin="host"), "they do over that modem alone")
            if mode:
                wait_until(lambda: bed.source_seen() == f"{prefix}.50", "break-out uses that modem")
        assert leaked() == 0
        if mode:
            named = f"eth2 is in the network {prefix}.0/24"
            wait_until(lambda: named in str(bed.state()["health"]["findings"]), "the overlap is reported")
    wait_until(lambda: "9300" not in bed.run("a", "ip rule"), "the LAN needs no table of its own any more")


def test_a_route_from_the_modem_does_not_attract_site_traffic(bed):
    bed.configure("local")
    with table(bed, "net", "prerouting", f"iifname fiber ip daddr {HUB} counter drop") as leaked:
        bed.run("a", "ip route add 10.2.0.0/25 via 192.168.1.1 proto dhcp")
        bed.run("a", "ip rule add to 10.2.0.0/25 lookup main priority 100")
        try:
            assert not connects(bed, "b", HUB, PORT, origin="host"), "not even if a rule prefers that route"
            bed.run("a", "ip rule delete priority 100")
            bed.run("a", "nft flush ruleset")
            wait_until(
                lambda: "subflows" in bed.run("a", "nft list tables"), "a whole pass has seen the route"
            )
            wait_until(lambda: connects(bed, "b", HUB, PORT, origin="host"), "the sites talk")
        finally:
            bed.run("a", "ip route delete 10.2.0.0/25")
        assert leaked() == 0


def queued_bytes(bed, direction):
    """Return what the classes voice and other of both uplinks have sent in one direction."""
    links = json.loads(bed.run("a", "ip -json link show type ifb"))
    shown = "".join(
        bed.run("a", f"tc -s class show dev {each['ifname']}")
        for each in links
        if direction in each["ifname"]
    )
    return [sum(map(int, re.findall(rf"htb 4e46:{number} .*\n Sent (\d+)", shown))) for number in (11, 12)]


@pytest.mark.parametrize("direction", ["up", "down"])
def test_break_out_and_tunnels_share_the_queues_and_counters_of_an_uplink(bed, direction):
    bed.configure("local", qos_mbps=20)
    wait_until(lambda: "down_uplink" in bed.run("a", "nft list ruleset netdev"), "the queues exist")
    wait_until(lambda: bed.source_seen(), "break-out works")
    before, first = queued_bytes(bed, direction), len(bed.samples("rx_bps"))
    with bed.download(is_reversed=direction == "up") as (receiver, _):
        receive(receiver, 2_000_000)
    assert queued_bytes(bed, direction)[1] - before[1] > 2_000_000

    def counted_bytes():
        rows, column = bed.samples("rx_bps")[first:], "tx_bps" if direction == "up" else "rx_bps"
        assert all((row["peer_rx_bps"] or 0) < 1e6 for row in rows)
        return sum(row[column] or 0 for row in rows) * 0.5 / 8  # a window lasts ten probes

    wait_until(lambda: counted_bytes() > 1_500_000, "the link's samples count the transfer")
    for node, address in (("net", SERVER), ("b", HUB)):
        with bed.open("host") as client, bed.open(node, port=VOICE_PORT, address=address) as server:
            before = queued_bytes(bed, direction)[0]

            def is_echoed(address=address, client=client, server=server):
                client.sendto(bytes(1000), (address, VOICE_PORT))
                if select.select([server], [], [], 0.2)[0]:
                    server.sendto(*server.recvfrom(2000))
                return select.select([client], [], [], 0.2)[0]

            wait_until(is_echoed, f"{address} replies")
            assert queued_bytes(bed, direction)[0] - before >= 1000
    bed.configure("local")
    wait_until(lambda: "nfvq" not in bed.run("a", "ip link"), "the devices go with the queues")
    wait_until(lambda: bed.source_seen(), "break-out still works")


def test_site_traffic_that_is_steered_to_a_provider_is_dropped(bed):
    bed.configure("local")
    wait_until(lambda: bed.source_seen() in (FIBER, LTE), "break-out works")
    mark = re.search(r"192\.168\.1\.1 dev eth1 table (\d+)", bed.run("a", "ip route show table all"))[1]
    with (
        table(bed, "a", "prerouting", f"iifname lan0 ip daddr {HUB} meta mark set {mark}"),
        table(bed, "net", "prerouting", f"iifname {{ fiber, lte }} ip daddr {HUB} counter drop") as leaked,
    ):
        assert not connects(bed, "b", HUB, PORT, origin="host")
        assert leaked() == 0
