"""Two unlike lines together: real agents and tunnels on emulated lines. ``bench wan`` measures the speed."""

import contextlib
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.bed.faults import cut
from tests.bed.lines import line
from tests.bed.network import NAME_SERVER, on
from tests.bed.offline_wan import (
    BACKUP_PORT,
    FIBER,
    HOST,
    LTE,
    SHORT_TIMERS,
    link_states,
    needs_root_and_wireguard,
    received_bytes,
    wait_proxy,
)
from tests.bed.traffic import open_socket
from tests.bed.wan_specs import HEADQUARTERS, ROLE, SERVER
from tests.device.wan.agent.bonding import (
    BULK_PORT,
    HOST_6,
    HOSTS,
    LAN_6,
    LINES,
    QOS,
    SERVER_6,
    bond,
    downloading,
    fetch_s,
    wan_on_lines,
)
from tests.device.wan.agent.reserved_load import reservation
from tests.support.lan_clients import name_server, resolve
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = needs_root_and_wireguard
PAYLOAD = bytes(1000)


@pytest.fixture(scope="module")
def running():
    with wan_on_lines(SHORT_TIMERS, fiber=line(10, 20), lte=line(8, 30)) as wan:
        yield wan


@pytest.fixture
def wan(running):
    yield running
    for name in running.lines.shapes:
        running.lines.impair(name)


def bonded(wan, **options):
    bond(wan, "headquarters", **options)
    wait_proxy()
    wait_until(lambda: set(link_states(wan.branch).values()) == {"up"}, "both links are up")


def carried(work):
    before = received_bytes()
    work()
    return {name: now - then for name, now, then in zip(LINES, received_bytes(), before, strict=True)}


def links_of_flows(count, source=HOST, port=4433):
    """Open UDP flows together, and return the lines that each one's download takes. Their packets must keep order."""
    server = SERVER_6 if ":" in source else SERVER
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(open_socket("net", address=server, port=port))
        clients = [stack.enter_context(open_socket("host", address=source)) for _ in range(count)]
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

            found.append(" ".join(name for name, size in carried(download).items() if size > 30_000))
        return found


def test_flows_that_begin_together_use_both_links_each_one_and_calls_stay(wan):
    bonded(wan)
    for source in (HOST, HOST_6):
        wait_until(
            lambda source=source: set(links_of_flows(8, source)) == {"fiber", "lte"}, "they are spread"
        )
    assert set(links_of_flows(6, port=5060)) == {"fiber"}
    wait_until(lambda: links_of_flows(1) == ["fiber"], "a single flow takes the best link", every_s=1)


@pytest.mark.parametrize("source", [HOST, HOST_6])
@pytest.mark.long(unless=["10.1.1.10"])
def test_the_proxy_keeps_short_transfers_on_the_best_link_and_bonds_long_ones(wan, source):
    bonded(wan)

    def on_lte(size_bytes):
        return carried(lambda: fetch_s(size_bytes, source))["lte"] / size_bytes

    wait_until(lambda: all(on_lte(120_000) < 0.1 for _ in range(3)), "short transfers stay on the fibre")
    wait_until(lambda: on_lte(3_000_000) > 0.2, "a long one uses both")
    with open_socket("host", "tcp", source) as client, pytest.raises(ConnectionRefusedError):
        client.connect((SERVER_6 if ":" in source else SERVER, BULK_PORT + 50))


def test_a_burst_beyond_the_ready_connections_is_forwarded_by_the_kernel(wan):
    def proxied_count():
        with contextlib.ExitStack() as stack:
            clients = [stack.enter_context(open_socket("host", "tcp", HOST)) for _ in range(30)]
            with ThreadPoolExecutor(30) as pool:
                list(pool.map(lambda each: each.connect((SERVER, BULK_PORT)), clients))
            return on("a-gw", f"ss -Htn state established sport {BULK_PORT}").count("\n")

    bonded(wan)
    wait_until(lambda: 2 <= proxied_count() < 15, "only the first are proxied", every_s=0.5)
    (pid, *_) = re.findall(r"pid=(\d+)", on("a-gw", "ss -Htlnp src 127.78.0.0/16"))
    assert os.getpriority(os.PRIO_PROCESS, int(pid)) < 0


def test_proxied_connections_are_reset_when_the_headquarters_no_longer_leads_to_the_internet(wan):
    bonded(wan)
    with open_socket("host", "tcp", HOST) as client:
        client.connect((SERVER, BULK_PORT))
        bond(wan, "off")
        with pytest.raises(ConnectionResetError):
            client.recv(1)


def test_shapers_at_both_ends_follow_a_line_that_slows_down(wan):
    def shaper_mbps():
        rate, unit = re.search(r"root rate (\d+)(\w?)bit", on("b-gw", "tc class show dev wg40001b")).groups()
        return int(rate) * {"": 1e-6, "K": 1e-3, "M": 1}[unit]

    bonded(wan, has_qos=True)
    with downloading([open_socket("host", "tcp", HOST)]):
        wan.lines.impair("fiber", "rate", 3e6)
        wait_until(lambda: shaper_mbps() < 3.5, "the headquarters shapes to the line")
        wan.lines.impair("fiber")
        wait_until(lambda: shaper_mbps() > 9, "it follows the recovery")


def test_a_guarantee_leaves_a_line_that_no_longer_holds_it(wan):
    reserved = [reservation(1, 4, ["fiber", "lte"], queue_ms=200), reservation(2, 2, ["lte"], queue_ms=400)]
    # Only a loaded line is measured. Without the proxy, the download cannot leave the fibre.
    bond(wan, "headquarters", has_proxy=False, more={"reservations": reserved, "spreads_flows": False})
    wait_until(lambda: links_of_flows(1, port=7001) == ["fiber"], "it has its first link")
    assert links_of_flows(1, port=7002) == ["lte"]
    with downloading([open_socket("host", "tcp", HOST)]) as downloaded_bytes:
        wait_until(lambda: downloaded_bytes() > 500_000, "the download runs")
        wan.lines.impair("fiber", "rate", 3e6)
        wait_until(
            lambda: {row["link"] for row in wan.branch.rows(ROLE, "granted_bps")[-2:]} == {"lte"},
            "the branch moves it",
            is_costly=True,
        )
    wait_until(lambda: links_of_flows(1, port=7001) == ["lte"], "so does the headquarters")


def test_a_class_leaves_a_link_beyond_its_threshold_without_the_portal(wan):
    bonded(wan, more={"classes": [QOS[0] | {"max_rtt_ms": 100}, QOS[1]], "measures_rates": False})
    for delay_ms in range(20, 80, 10):  # a sudden step would be a stall
        wan.lines.impair("fiber", "delay", delay_ms)
        fetch_s(1)
    wait_until(lambda: links_of_flows(1, port=5060) == ["lte"], "the headquarters steers the class")
    wait_until(lambda: "nfvportal_wan_ways" in on("a-gw", "nft list tables"), "so does the branch")


def public_addresses(hosts=HOSTS, port=0):
    with open_socket("net", "tcp", port=port) as listener:
        listener.listen()
        found = []
        for host in hosts:
            with open_socket("host", "tcp", host) as client:
                client.connect((SERVER, listener.getsockname()[1]))
                accepted, (source, _) = listener.accept()
                accepted.close()
            found.append(source)
        return found


def balanced(wan, **options):
    bond(wan, "local", **options)
    wait_until(lambda: 7 <= public_addresses().count(LTE) <= 11, "the hosts are distributed by bandwidth")


def test_balancing_leaves_name_servers_and_last_resorts_to_their_providers(wan):
    backup = {"name": "backup", "match": [f"tcp:{BACKUP_PORT}"], "share": 0.2, "avoids": ["lte"]}
    balanced(wan, more={"classes": [backup, QOS[1]]})
    assert set(public_addresses(port=BACKUP_PORT)) == {FIBER}
    with name_server(open_socket("net", address=NAME_SERVER, port=53)):
        assert {
            resolve(open_socket("host", address=each), NAME_SERVER, "www.example", PATIENCE_S)
            for each in HOSTS
        } == {FIBER}


@pytest.mark.long
def test_balanced_hosts_leave_a_lossy_provider_but_not_a_lossy_headquarters(wan):
    balanced(wan)
    before = public_addresses()
    with cut("net", "hq", "udp dport 40001 numgen random mod 100 lt 15"):
        wait_until(lambda: link_states(wan.branch)["fiber"] == "lossy", "the tunnel loses probes")
        assert public_addresses() == before
    wan.lines.impair("fiber", "loss", 0.08)
    wait_until(
        lambda: any(row.get("impairment") == "lossy" for row in wan.branch.state(ROLE)["providers"]),
        "it is found",
    )
    wait_until(lambda: set(public_addresses()) == {LTE}, "all hosts leave")


def test_ipv6_is_refused_at_once_while_its_provider_is_down(wan):
    def outcome():
        with open_socket("host", "tcp", HOST_6) as client:
            client.settimeout(0.5)
            try:
                client.connect((SERVER_6, BULK_PORT))
            except OSError as error:
                return type(error)

    on("net", f"ip route replace {LAN_6} via 2001:db8:1::2")
    try:
        bond(wan, "local")
        wait_until(lambda: outcome() is None, "IPv6 breaks out")
        wan.lines.impair("fiber", "blackhole")
        wait_until(lambda: outcome() is ConnectionRefusedError, "clients can fall back")
        wan.lines.impair("fiber")
        wait_until(lambda: outcome() is None, "it returns")
    finally:
        on("net", f"ip route replace {LAN_6} via 2001:db8:20::2")


def test_a_name_decides_the_exit_of_the_first_connection(wan):
    lan = {
        "networks": [{"name": "staff", "interface": "lan0", "address": "10.1.1.1/24"}],
        "dns": {"servers": [SERVER]},
    }
    classes = [{"mode": "headquarters", "match": ["name:erp.example"]}]
    wan.configure("local", lan=lan, adds_default_route=True, classes=classes)
    with name_server(open_socket("net", address=SERVER, port=53), answer=SERVER):
        wait_until(
            lambda: resolve(open_socket("host"), "10.1.1.1", "other.example") == SERVER, "names resolve"
        )
        assert public_addresses([HOST])[0] in (FIBER, LTE)
        assert resolve(open_socket("host"), "10.1.1.1", "eu.erp.example", PATIENCE_S) == SERVER
        assert public_addresses([HOST]) == [HEADQUARTERS]
