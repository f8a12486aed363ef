"""Part ``peers`` of suite ``wan``: remote access, direct tunnels and IPsec, beside the same programs set up by hand.

The bed is that of ``tests/bed/offices.py``. Throughput is one TCP stream without shapers or QoS, so the CPU limits it.
For the times, relays then put the branches 10 ms apart, and 40 ms from their headquarters.
"""

import json
import re
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.agents import Bed, new_bed
from tests.bed.bind import NAME, SECRET, name_server_start
from tests.bed.direct import ROUTING, no_direct_path, wait_removed, wait_shown
from tests.bed.faults import black_hole, cut
from tests.bed.internet import WEB, masquerade
from tests.bed.ipsec import KEY, firewall
from tests.bed.laptops import Laptop, access_set_up, device_add
from tests.bed.lines import Lines, line
from tests.bed.network import NAME_SERVER, Host, add_machines, attach, inside, ip, on, socket_of
from tests.bed.offices import (
    OFFICES,
    expose,
    headquarters_make,
    host_of,
    office_add,
    one_office,
    ordinary_nat,
    public,
    wait_uplinks,
)
from tests.bed.processes import run
from tests.bed.traffic import connects, longest_gap_s, probing, repeating
from tests.support.lan_clients import resolve
from tests.support.waiting import wait_until

GATEWAY, DEVICE_COUNT = "paris-gw", 2000
RATE_GOAL, LIVE_GOAL_S, DIRECT_GOAL_S, FOLLOW_GOAL_S = 0.9, 2.0, 5.0, 15.0
# Faster than 2,000 requests. The addresses follow that of the first device.
CROWD = """
INSERT INTO wan_remotedevice
    (access_id, owner_id, name, public_key, address, key_number, issued_at, origin, rx_bytes, tx_bytes, counters)
SELECT access.id, person.id, 'device ' || at, encode(sha256(at::text::bytea), 'base64'),
    host('10.240.0.2'::inet + at), 0, now(), '', 0, 0, '{}'
FROM wan_remoteaccess AS access, generate_series(1, %s) AS at
JOIN auth_user AS person ON person.username = 'person' || at / 10 WHERE at > 1 ORDER BY at
"""
STREAM_S, BROKEN_S = 5, 3


def peer_rows(options: BenchOptions) -> list[Row]:
    """Return throughput, the time until a device or a tunnel works, and the gaps of failures."""
    count = 1 if options.quick else options.repetitions or 5
    with new_bed(one_office) as bed:
        office_add(bed, "lyon")
        headquarters_make(bed)
        _unshape(bed)
        for name in ("lyon-isp1", "lyon-isp2", "nice-isp1"):
            ordinary_nat(name)
        bed.operator.change("wan/gateway-routing", ROUTING, connects_branches=True)
        access_set_up(bed.operator, GATEWAY, public("paris", 1), "ann")
        ann, file = Laptop(bed, "ann", 1), device_add(bed.operator.browser, GATEWAY, "ann", destination="any")
        bed.operator.wait_applied(GATEWAY)
        ann.connect(file)
        rows = [*_rate_rows(bed, count), _follow_row(bed, count), *_ipsec_rows(bed, count)]
        with Lines() as lines:
            _delay(bed, lines)
            rows += _direct_rows(bed, count)
            ann.connect()
            return [*rows, *_crowd_rows(bed, 50 if options.quick else DEVICE_COUNT, count)]


def series(figure: str, values: list[float], unit: str, goal: float | None = None) -> Row:
    return Row(
        figure,
        round(median(values), 3),
        unit,
        goal,
        n=len(values),
        spread=(round(min(values), 3), round(max(values), 3)),
    )


def ratio_row(figure: str, count: int, ways: Mapping[str, Callable[[], float]]) -> Row:
    """Return the first way's throughput as a share of the second's. They take turns."""
    rounds = [[way() for way in ways.values()] for _ in range(count)]
    rates = dict(zip(ways, zip(*rounds, strict=True), strict=True))
    ours, theirs = map(median, rates.values())
    return Row(figure, round(ours / theirs, 3), "ratio", RATE_GOAL, "higher", count, detail={"mbps": rates})


def download_mbps(client: str, server: str, address: str) -> int:
    with subprocess.Popen(inside(server, "timeout", "60", "iperf3", "-s1"), stdout=subprocess.DEVNULL):
        wait_until(lambda: ":5201" in on(server, "ss -Htln"), "iperf3 listens")
        report = json.loads(on(client, f"iperf3 -JR -O1 -t{STREAM_S} -c {address}"))
    return round(report["end"]["sum_received"]["bits_per_second"] / 1e6)


def _unshape(bed: Bed) -> None:
    for name in OFFICES:
        bed.operator.change(
            "wan/wan-settings", {"gateway": f"{name}-gw"}, traffic_classes=[], measures_rates=False
        )
        for number in (1, 2):
            on(f"{name}-isp{number}", "tc qdisc delete dev up0 root")


def hand_site(number: int) -> str:
    """Add a router behind a provider's NAT, with the host ``10.3N.1.2``; return its public address."""
    name, outside = f"hand{number}", f"203.0.113.{128 + 4 * number + 2}"
    add_machines(f"{name}-isp", name, f"{name}-host")
    attach(f"{name}-isp", "up0", f"{outside}/30", "net", name, f"203.0.113.{128 + 4 * number + 1}")
    attach(name, "wan1", "192.168.1.2/24", f"{name}-isp", "down0", "192.168.1.1")
    attach(f"{name}-host", "eth0", f"10.3{number}.1.2/24", name, "lan0", f"10.3{number}.1.1")
    masquerade(f"{name}-isp", "up0")
    expose(f"{name}-isp", "192.168.1.2")
    on(name, "sysctl -qw net.ipv4.ip_forward=1")
    return outside


def _by_hand(bed: Bed) -> None:
    """Connect the laptop ``hand`` and the site ``hand2`` to ``hand1``, with ``wg-quick``."""
    keys = {name: run("wg", "genkey").strip() for name in ("hand1", "hand2", "hand")}
    networks = {"hand1": "10.31.1.0/24", "hand2": "10.32.1.0/24", "hand": "10.33.1.2/32"}
    endpoint, _ = hand_site(1), hand_site(2)

    def file(own: str, *peers: str) -> str:
        lines = ["[Interface]", f"PrivateKey = {keys[own]}", "ListenPort = 51820", "MTU = 1420"]
        lines += [f"Address = {networks[own]}"] * (own == "hand")
        for each in peers:
            lines += [
                "[Peer]",
                f"PublicKey = {run('wg', 'pubkey', input=keys[each]).strip()}",
                f"AllowedIPs = {networks[each]}",
            ]
            lines += [f"Endpoint = {endpoint}:51820"] * (each == "hand1")
        return "\n".join([*lines, ""])

    for name, peers in {"hand1": ("hand2", "hand"), "hand2": ("hand1",)}.items():
        (path := bed.portal.folder / f"{name}.conf").write_text(file(name, *peers))
        run(*inside(name, "sh", "-c", f"wg-quick up {path} > /dev/null 2>&1"))
    Laptop(bed, "hand", 2).connect(file("hand", "hand1"))


def _rate_rows(bed: Bed, count: int) -> Iterator[Row]:
    _by_hand(bed)
    ways = {
        "ours": lambda: download_mbps("ann", "paris-host", host_of("paris")),
        "by hand": lambda: download_mbps("hand", "hand1-host", "10.31.1.2"),
    }
    yield ratio_row("remote_rate_of_hand_made", count, ways)

    def direct() -> int:
        connects("lyon-host", "nice-host", host_of("nice"), 80, 5)
        wait_shown(bed.operator, "direct")
        return download_mbps("lyon-host", "nice-host", host_of("nice"))

    ways = {"ours": direct, "by hand": lambda: download_mbps("hand2-host", "hand1-host", "10.31.1.2")}
    yield ratio_row("direct_rate_of_hand_made", count, ways)


def _follow_row(bed: Bed, count: int) -> Row:
    """The device resolves the name every second, at a caching resolver, and gives WireGuard the result."""
    name_server_start(bed)
    bed.operator.call(
        "wan/dynamic-dns",
        gateway=GATEWAY,
        name=NAME,
        protocol="nsupdate",
        server=WEB,
        login="office",
        password=SECRET,
    )
    key, gaps_s = on("ann", "wg show ann peers").strip(), []

    def follow() -> None:
        if address := resolve(socket_of("net", "udp"), NAME_SERVER, NAME):
            on("ann", f"wg set ann peer {key} endpoint {address}:31820")

    def wait_on(number: int) -> None:
        wait_until(
            lambda: public("paris", number) in on("ann", "wg show ann endpoints"), f"ann uses line {number}"
        )

    with repeating(follow, 1):
        for at in range(count):
            wait_uplinks(bed.operator, "paris", wan1="up", wan2="up")
            wait_until(
                lambda: resolve(socket_of("net", "udp"), WEB, NAME) == public("paris", 1), "the name is back"
            )
            wait_on(1)
            with probing(Host("ann"), Host("paris-host"), host_of("paris"), 7002, is_echoed=True) as times_s:
                time.sleep(1 + 10 * at / count)  # at different ages of the cached record
                with black_hole("paris-isp1"):
                    wait_on(2)
                    moved = len(times_s)
                    wait_until(lambda moved=moved: len(times_s) > moved, "the device is back")
                    gaps_s.append(longest_gap_s(times_s))
    return series("remote_gap_after_line_failure", gaps_s, "s", FOLLOW_GOAL_S)


def _ipsec_rows(bed: Bed, count: int) -> list[Row]:
    """The gateway connects to the site ``hand4``, and ``hand5`` to ``hand6``. All encrypt in userspace."""
    operator, outside = bed.operator, {number: hand_site(number) for number in (4, 5, 6)}
    office, server, gaps_s = "10.11.1.0/24", "10.34.1.2", []
    with firewall("hand4") as partner, firewall("hand5") as caller, firewall("hand6") as called:
        partner.configure(outside[4], GATEWAY, [(["10.34.1.0/24"], [office])])
        called.configure("hand6", "hand5", [(["10.36.1.0/24"], ["10.35.1.0/24"])])
        caller.configure("hand5", "hand6", [(["10.35.1.0/24"], ["10.36.1.0/24"])])
        caller.call(outside[6])
        peer = {"address": outside[4], "key": KEY, "prefixes": ["10.34.1.0/24"], "local_prefixes": [office]}
        added = operator.call("wan/ipsec-peers", gateway=GATEWAY, name="acme", **peer)
        rules = operator.row("wan/zone-policies", "paris")["rules"]
        operator.change("wan/zone-policies", "paris", rules=[*rules, "allow network:lan to peer:acme"])

        def wait_on_first_line() -> None:
            wait_until(
                lambda: [each["remote-host"] for each in partner.associations()] == [public("paris", 1)],
                "line 1",
            )
            wait_until(lambda: connects("paris-host", "hand4-host", server, 80), "the tunnel works")

        wait_on_first_line()
        ways = {
            "ours": lambda: download_mbps("paris-host", "hand4-host", server),
            "by hand": lambda: download_mbps("hand5-host", "hand6-host", "10.36.1.2"),
        }
        rate = ratio_row("ipsec_rate_of_hand_made", count, ways)
        for _ in range(count):
            wait_on_first_line()
            with probing(Host("paris-host"), Host("hand4-host"), server, 7004, is_echoed=True) as times_s:
                time.sleep(1)
                with black_hole("paris-isp1"):
                    time.sleep(0.2)
                    lost = len(times_s)
                    wait_until(lambda lost=lost: len(times_s) > lost, "the tunnel is back")
                    gaps_s.append(longest_gap_s(times_s))
        operator.change("wan/zone-policies", "paris", rules=rules)
        operator.delete(f"wan/ipsec-peers/{added['id']}")
    return [rate, series("ipsec_gap_after_line_failure", gaps_s, "s", FOLLOW_GOAL_S)]


def _delay(bed: Bed, lines: Lines) -> None:
    """Put a relay between each provider and the Internet."""
    for name in OFFICES:
        for number in (1, 2):
            provider, (head, last) = f"{name}-isp{number}", public(name, number).rsplit(".", 1)
            router = f"{head}.{int(last) - 1}"
            ip(provider, "link delete up0")
            lines.wire("net", provider, provider, "up0")
            ip("net", f"address add {router}/30 dev {provider}")
            ip(provider, f"address add {head}.{last}/30 dev up0", f"route add default via {router}")
            lines.lay(**{provider: line(100, 35 if name == "paris" else 5)})
    bed.operator.wait_up()


def _rtt_ms() -> float:
    output = run(*inside("lyon-host", "ping", "-c1", "-W1", host_of("nice")), may_fail=True)
    return float(found[1]) if (found := re.search(r"time=([\d.]+)", output)) else 1000.0


def _direct_rows(bed: Bed, count: int) -> list[Row]:
    operator, found = bed.operator, {name: [] for name in ("before", "after", "time", "direct", "link")}

    def gap_ms(fault, client: str, server: str) -> float:
        with probing(Host(f"{client}-host"), Host(f"{server}-host"), host_of(server), 7003, 0.002) as times_s:
            time.sleep(1)
            with fault:
                time.sleep(BROKEN_S)
                return 1000 * longest_gap_s(times_s)

    for _ in range(count):
        operator.change("wan/gateway-routing", ROUTING, direct_tunnels="off")
        wait_removed(operator)
        found["before"].append(min(_rtt_ms(), _rtt_ms()))
        operator.change("wan/gateway-routing", ROUTING, direct_tunnels="uninspected")
        for name in OFFICES:
            operator.wait_applied(f"{name}-gw")
        time.sleep(2)
        began_s = time.monotonic()
        wait_until(lambda: _rtt_ms() < 20, "the direct RTT", every_s=0.1)
        found["time"].append(time.monotonic() - began_s)
        found["after"].append(_rtt_ms())
        found["direct"].append(gap_ms(no_direct_path(), "lyon", "nice"))
    for _ in range(count):
        operator.wait_up()
        used = re.search(
            r"dev (\S+)", ip("lyon-gw", f"route get {host_of('paris')} from {host_of('lyon')} iif lan0")
        )[1]
        found["link"].append(gap_ms(cut("lyon-gw", used), "lyon", "paris"))
    detour_ms = (
        median(found["before"]) - median(found["after"])
    ) / 2  # the first packet arrives that much later
    return [
        series("rtt_through_headquarters", found["before"], "ms"),
        series("rtt_direct", found["after"], "ms"),
        series("direct_after_first_packet", found["time"], "s", DIRECT_GOAL_S),
        series("link_gap", found["link"], "ms"),
        series("direct_gap", found["direct"], "ms", round(1.1 * (median(found["link"]) + detour_ms))),
    ]


def _crowd_rows(bed: Bed, total: int, count: int) -> list[Row]:
    """The last devices are live when the gateway has their keys. It installs their group's rule before that."""
    operator, people = bed.operator, [f"person{at}" for at in range(total // 10)]
    started = operator.post("config/apply", {"users": [{"name": each, "role": "member"} for each in people]})
    assert operator.wait_ended(f"config/runs/{started['id']}")["state"] == "succeeded"
    operator.call("wan/people-groups", name="staff", members=people)
    rules = [*operator.row("wan/zone-policies", "paris")["rules"], "allow group:staff to network:lan"]
    operator.change("wan/zone-policies", "paris", rules=rules)

    def add(at: int) -> dict[str, str]:
        return operator.call(
            "wan/remote-devices", gateway=GATEWAY, owner=people[at // 10], name=f"device {at}"
        )

    bed.portal.ask(CROWD, total - count - 1)
    add(0)
    operator.wait_applied(GATEWAY)
    times_s = []
    with subprocess.Popen(
        inside("ann", "ping", "-i0.01", "-w120", host_of("paris")), stdout=subprocess.PIPE, text=True
    ) as ping:
        output = ThreadPoolExecutor(1).submit(ping.stdout.read)
        for at in range(total - count, total):
            time.sleep(6)
            began_s, key = time.monotonic(), add(at)["public_key"]
            wait_until(
                lambda key=key: key in on(GATEWAY, "wg show nfvremote-0 peers"),
                "the device is live",
                every_s=0.05,
            )
            times_s.append(time.monotonic() - began_s)
        time.sleep(2)
        ping.send_signal(signal.SIGINT)
        answered = [int(each) for each in re.findall(r"icmp_seq=(\d+) ttl", output.result())]
    lost = Row(
        "packets_lost_by_another_device",
        max(answered) - len(set(answered)),
        "count",
        0,
        detail={"sent": max(answered)},
    )
    return [series(f"device_{total}_live", times_s, "s", LIVE_GOAL_S), lost]
