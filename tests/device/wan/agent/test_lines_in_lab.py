"""Two unlike lines together: real agents and tunnels on emulated lines. ``bench wan`` measures the speed."""

import contextlib
import os
import re
import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.device.wan.agent.internet_bed import BACKUP_PORT, FIBER, HEADQUARTERS, HOST, LTE, RESOLVER, SERVER
from tests.device.wan.agent.internet_probes import needs_root_and_wireguard
from tests.device.wan.agent.lines_bed import BULK_PORT, HOST_6, HOSTS, LAN_6, QOS, SERVER_6, line, lines_bed
from tests.device.wan.agent.reserved_load import reservation
from tests.support.lan_clients import name_server, resolve
from tests.support.waiting import wait_until

pytestmark = needs_root_and_wireguard
PAYLOAD = bytes(1000)


@pytest.fixture(scope="module")
def running():
    with lines_bed(fiber=line(10, 20), lte=line(8, 30)) as bed:
        yield bed


@pytest.fixture
def bed(running):
    yield running
    for name in running.shapes:
        running.impair(name)


def bonded(bed, **options):
    bed.bond("headquarters", **options)
    bed.wait_proxy()
    wait_until(lambda: set(bed.link_states().values()) == {"up"}, "both links are up")


def carried(bed, work):
    before = bed.line_bytes()
    work()
    return {name: size - before[name] for name, size in bed.line_bytes().items()}


def links_of_flows(bed, count, source=HOST, port=4433):
    """Open UDP flows together, and return the lines that each one's download takes. Their packets must keep order."""
    family, server = (socket.AF_INET6, SERVER_6) if ":" in source else (socket.AF_INET, SERVER)
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(bed.open("net", port=port, family=family, address=server))
        clients = [stack.enter_context(bed.open("host", family=family, address=source)) for _ in range(count)]
        for at, client in enumerate(clients):
            client.settimeout(2)
            client.sendto(bytes([at]), (server, port))
        found = []
        for (at,), peer in [listener.recvfrom(1) for _ in clients]:

            def download(client=clients[at], peer=peer):
                for number in range(40):
                    listener.sendto(bytes([number]) + PAYLOAD, peer)
                numbers = []
                with contextlib.suppress(TimeoutError):
                    while len(numbers) < 40:
                        numbers.append(client.recv(2000)[0])
                assert numbers == sorted(numbers)

            found.append(" ".join(name for name, size in carried(bed, download).items() if size > 30_000))
        return found


def test_flows_that_begin_together_use_both_links_each_one_and_calls_stay(bed):
    bonded(bed)
    for source in (HOST, HOST_6):
        wait_until(
            lambda source=source: set(links_of_flows(bed, 8, source)) == {"fiber", "lte"}, "they are spread"
        )
    assert set(links_of_flows(bed, 6, port=5060)) == {"fiber"}
    wait_until(lambda: links_of_flows(bed, 1) == ["fiber"], "a single flow takes the best link", every_s=1)


@pytest.mark.parametrize("source", [HOST, HOST_6])
def test_the_proxy_keeps_short_transfers_on_the_best_link_and_bonds_long_ones(bed, source):
    bonded(bed)

    def on_lte(size_bytes):
        return carried(bed, lambda: bed.fetch_s(size_bytes, source))["lte"] / size_bytes

    wait_until(lambda: all(on_lte(120_000) < 0.1 for _ in range(3)), "short transfers stay on the fibre")
    wait_until(lambda: on_lte(3_000_000) > 0.2, "a long one uses both")
    with bed.client(source) as client, pytest.raises(ConnectionRefusedError):
        client.connect((SERVER_6 if ":" in source else SERVER, BULK_PORT + 50))


def test_a_burst_beyond_the_ready_connections_is_forwarded_by_the_kernel(bed):
    def proxied_count():
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(bed.client()) for _ in range(30)]
            with ThreadPoolExecutor(30) as pool:
                list(pool.map(lambda each: each.connect((SERVER, BULK_PORT)), clients))
            return bed.run("a", f"ss -Htn state established sport {BULK_PORT}").count("\n")

    bonded(bed)
    wait_until(lambda: 2 <= proxied_count() < 15, "only the first are proxied", every_s=0.5)
    (pid, *_) = re.findall(r"pid=(\d+)", bed.run("a", "ss -Htlnp src 127.78.0.0/16"))
    assert os.getpriority(os.PRIO_PROCESS, int(pid)) < 0


def test_proxied_connections_are_reset_when_the_headquarters_no_longer_leads_to_the_internet(bed):
    bonded(bed)
    with bed.client() as client:
        client.connect((SERVER, BULK_PORT))
        bed.bond("off")
        with pytest.raises(ConnectionResetError):
            client.recv(1)


def test_shapers_at_both_ends_follow_a_line_that_slows_down(bed):
    def shaper_mbps():
        rate, unit = re.search(
            r"root rate (\d+)(\w?)bit", bed.run("b", "tc class show dev wg40001b")
        ).groups()
        return int(rate) * {"": 1e-6, "K": 1e-3, "M": 1}[unit]

    bonded(bed, has_qos=True)
    with bed.downloading([bed.client()]):
        bed.impair("fiber", "rate", 3e6)
        wait_until(lambda: shaper_mbps() < 3.5, "the headquarters shapes to the line")
        bed.impair("fiber")
        wait_until(lambda: shaper_mbps() > 9, "it follows the recovery")


def test_a_guarantee_leaves_a_line_that_no_longer_holds_it(bed):
    reserved = [reservation(1, 4, ["fiber", "lte"], queue_ms=200), reservation(2, 2, ["lte"], queue_ms=400)]
    bonded(bed, more={"reservations": reserved, "spreads_flows": False})
    wait_until(lambda: links_of_flows(bed, 1, port=7001) == ["fiber"], "it has its first link")
    assert links_of_flows(bed, 1, port=7002) == ["lte"]
    with bed.downloading([bed.client()]):
        bed.impair("fiber", "rate", 3e6)
        wait_until(
            lambda: {row["link"] for row in bed.samples("granted_bps")[-2:]} == {"lte"}, "the branch moves it"
        )
    wait_until(lambda: links_of_flows(bed, 1, port=7001) == ["lte"], "so does the headquarters")


def test_a_class_leaves_a_link_beyond_its_threshold_without_the_portal(bed):
    bonded(bed, more={"classes": [QOS[0] | {"max_rtt_ms": 100}, QOS[1]], "measures_rates": False})
    for delay_ms in range(20, 80, 10):  # a sudden step would be a stall
        bed.impair("fiber", "delay", delay_ms)
        bed.fetch_s(1)
    wait_until(lambda: links_of_flows(bed, 1, port=5060) == ["lte"], "the headquarters steers the class")
    wait_until(lambda: "nfvportal_wan_ways" in bed.run("a", "nft list tables"), "so does the branch")


def public_addresses(bed, hosts=HOSTS, port=0):
    with bed.open("net", socket.SOCK_STREAM, port) as listener:
        listener.listen()
        found = []
        for host in hosts:
            with bed.client(host) as client:
                client.connect((SERVER, listener.getsockname()[1]))
                accepted, (source, _) = listener.accept()
                accepted.close()
            found.append(source)
        return found


def balanced(bed, **options):
    bed.bond("local", **options)
    wait_until(lambda: 7 <= public_addresses(bed).count(LTE) <= 11, "the hosts are distributed by bandwidth")


def test_balancing_leaves_name_servers_and_last_resorts_to_their_providers(bed):
    backup = {"name": "backup", "match": [f"tcp:{BACKUP_PORT}"], "share": 0.2, "avoids": ["lte"]}
    balanced(bed, more={"classes": [backup, QOS[1]]})
    assert set(public_addresses(bed, port=BACKUP_PORT)) == {FIBER}
    with name_server(bed.open("net", port=53, address=RESOLVER)):
        assert {resolve(bed.open("host", address=each), RESOLVER, "www.example") for each in HOSTS} == {FIBER}


@pytest.mark.long
def test_balanced_hosts_leave_a_lossy_provider_but_not_a_lossy_headquarters(bed):
    balanced(bed)
    before = public_addresses(bed)
    with bed.cut("hq", "udp dport 40001 numgen random mod 100 lt 15"):
        wait_until(lambda: bed.link_states()["fiber"] == "lossy", "the tunnel loses probes")
        assert public_addresses(bed) == before
    bed.impair("fiber", "loss", 0.08)
    wait_until(
        lambda: any(row.get("impairment") == "lossy" for row in bed.state()["providers"]), "it is found"
    )
    wait_until(lambda: set(public_addresses(bed)) == {LTE}, "all hosts leave")


def test_ipv6_is_refused_at_once_while_its_provider_is_down(bed):
    def outcome():
        with bed.client(HOST_6) as client:
            client.settimeout(0.5)
            try:
                client.connect((SERVER_6, BULK_PORT))
            except OSError as error:
                return type(error)

    bed.run("net", f"ip route replace {LAN_6} via 2001:db8:1::2")
    try:
        bed.bond("local")
        wait_until(lambda: outcome() is None, "IPv6 breaks out")
        bed.impair("fiber", "blackhole")
        wait_until(lambda: outcome() is ConnectionRefusedError, "clients can fall back")
        bed.impair("fiber")
        wait_until(lambda: outcome() is None, "it returns")
    finally:
        bed.run("net", f"ip route replace {LAN_6} via 2001:db8:20::2")


def test_a_name_decides_the_exit_of_the_first_connection(bed):
    lan = {
        "networks": [{"name": "staff", "interface": "lan0", "address": "10.1.1.1/24"}],
        "dns": {"servers": [SERVER]},
    }
    classes = [{"mode": "headquarters", "match": ["name:erp.example"]}]
    bed.configure("local", lan=lan, adds_default_route=True, classes=classes)
    bed.wait_applied()
    with name_server(bed.open("net", port=53, address=SERVER), answer=SERVER):
        wait_until(lambda: resolve(bed.open("host"), "10.1.1.1", "other.example") == SERVER, "names resolve")
        assert public_addresses(bed, [HOST])[0] in (FIBER, LTE)
        assert resolve(bed.open("host"), "10.1.1.1", "eu.erp.example", 30) == SERVER
        assert public_addresses(bed, [HOST]) == [HEADQUARTERS]
