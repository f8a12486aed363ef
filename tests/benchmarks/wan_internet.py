"""Part ``internet`` of suite ``wan``: failover of local break-out, and bonding through the headquarters."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.dhcpv6 import delegating
from tests.bed.faults import cut
from tests.bed.network import on
from tests.bed.offline_wan import FIBER, offline_wan, public_address, wait_proxy
from tests.bed.traffic import connection, receive, transfer
from tests.bed.wan_specs import HEADQUARTERS, ROLE, SERVER, UNREACHABLE
from tests.support.waiting import wait_until

REPETITIONS = 5
FAILOVER_GOAL_MS, BONDING_GOAL = 1000.0, 1.7
IPV6_FAILOVER_GOAL_MS, SERVER_6 = 2000.0, "2001:db8:ff::6"
SLOW_MBPS, PING_RISE_GOAL_MS = 5, 20
PEERS = {"host": f"{SERVER} via 10.1.1.1", "net": f"{FIBER} dev fiber"}
LINK_MBPS, DOWNLOAD_BYTES = 20, 10_000_000


def internet_rows(options: BenchOptions) -> list[Row]:
    """Return the time from a black hole to the first new connection, and a bonded download's gain over one link."""
    count = 1 if options.quick else options.repetitions or REPETITIONS
    rows = []
    with offline_wan() as wan:
        for figure, target, state in (
            ("break_out_failover", SERVER, "up"),
            ("break_out_failover_by_tunnel", UNREACHABLE, "unverified"),
        ):
            times_ms = [_failover_ms(wan, target, state, at / count) for at in range(count)]
            rows.append(
                Row(
                    figure,
                    median(times_ms),
                    "ms",
                    FAILOVER_GOAL_MS,
                    "lower",
                    count,
                    (min(times_ms), max(times_ms)),
                )
            )
        wan.wait_providers(fiber="unverified", lte="unverified")
        for link in ("fiber", "lte"):
            on("net", f"tc qdisc replace dev {link} root tbf rate {LINK_MBPS}mbit burst 16k latency 30ms")
        local_mbps = _download_mbps()
        wan.configure("headquarters", has_proxy=True)
        wait_proxy()
        wait_until(lambda: public_address() == HEADQUARTERS, "the policy applies")
        bonded_mbps = _download_mbps()
    detail = {"local_mbps": local_mbps, "bonded_mbps": bonded_mbps}
    return [
        *rows,
        _ipv6_failover_row(count),
        Row(
            "bonded_download_of_local",
            bonded_mbps / local_mbps,
            "ratio",
            BONDING_GOAL,
            "higher",
            1,
            detail=detail,
        ),
    ]


def bufferbloat_rows(options: BenchOptions) -> list[Row]:
    """Return how much a break-out transfer delays a ping on a slow line with a deep queue, without and with QoS."""
    count, rows = 25 if options.quick else 100, []
    with offline_wan() as wan:
        # The modem queues uploads, so they pass through a device of the provider.
        for command in (
            "ip link add modem up type ifb",
            "tc qdisc add dev fiber ingress",
            "tc filter add dev fiber ingress u32 match u32 0 0 action mirred egress redirect dev modem",
            *(
                f"tc qdisc add dev {name} root tbf rate {SLOW_MBPS}mbit burst 4k latency 600ms"
                for name in ("modem", "fiber")
            ),
        ):
            on("net", command)
        for qos_mbps, algorithms in ((SLOW_MBPS, ("cubic", "bbr")), (0, ("cubic",))):
            wan.configure("local", qos_mbps=qos_mbps)
            wait_until(
                lambda on=bool(qos_mbps): ("down" in on("a-gw", "nft list ruleset netdev")) == on, "QoS"
            )
            wait_until(lambda: public_address() == FIBER, "the slow line is active")
            for direction, algorithm in product(("upload", "download"), algorithms):
                for node in ("host", "net"):
                    on(node, f"ip route replace {PEERS[node]} congctl {algorithm}")
                idle_ms = min(_pings_ms(15))  # the previous transfer may still fill the queue
                pings_ms, rate_mbps = _loaded_pings_ms(count, is_upload=direction == "upload")
                rows.append(
                    Row(
                        f"ping_rise_{direction}_{algorithm}_{'with' if qos_mbps else 'without'}_qos",
                        median(pings_ms) - idle_ms,
                        "ms",
                        PING_RISE_GOAL_MS if qos_mbps else None,
                        "lower",
                        len(pings_ms),
                        (min(pings_ms), max(pings_ms)),
                        detail={"transfer_mbps": rate_mbps, "lost_pings": count - len(pings_ms)},
                    )
                )
    return rows


def _pings_ms(count: int) -> list[float]:
    output = on("host", f"ping -n -i 0.2 -W 2 -c {count} {SERVER}")
    return [float(each) for each in re.findall(r"time=([0-9.]+)", output)]


def _loaded_pings_ms(count: int, *, is_upload: bool) -> tuple[list[float], float]:
    with transfer("host", "net", SERVER, is_upload=is_upload) as (receiver, _), ThreadPoolExecutor(1) as pool:
        receive(receiver, 1_500_000)  # past slow start
        pings, began_s, size_bytes = pool.submit(_pings_ms, count), time.monotonic(), 0
        while not pings.done():
            size_bytes += len(receiver.recv(65_536))
        return pings.result(), size_bytes * 8 / 1e6 / (time.monotonic() - began_s)


def _failover_ms(wan, target: str, state: str, phase_s: float) -> int:
    wan.configure("off")  # ends the hold-down of the previous trial
    wan.wait_providers()
    wan.configure("local", targets=[target])
    wan.wait_providers(fiber=state, lte=state)
    time.sleep(2 + phase_s)
    wait_until(lambda: wan.active_provider() == "fiber", "the preferred provider is active")
    with cut("net", "fiber"):
        began_s = time.monotonic()
        assert any(public_address(wait_s=0.02) for _ in range(1000)), "no failover"
        elapsed_s = time.monotonic() - began_s
        time.sleep(2)  # a shorter outage would be learned as a stall
    return round(1000 * elapsed_s)


def _ipv6_failover_row(count: int) -> Row:
    """Return the same for a network with a delegated prefix, which the second provider translates."""
    dhcp = {"first": "10.1.1.100", "last": "10.1.1.199", "lease_minutes": 60}
    network = {"name": "lan", "interface": "lan0", "address": "10.1.1.1/24", "dhcp": dhcp, "ipv6_subnet": 0}
    times_ms = []

    def leaves_in(prefix: str) -> bool:
        with connection("host", "net", SERVER_6, 443, wait_s=0.02) as (_, far):
            return far is not None and far.getpeername()[0].startswith(prefix)

    with offline_wan() as wan, delegating("net", fiber=("a-gw", "eth1"), lte=("a-gw", "eth2")) as providers:
        on("net", f"ip address add {SERVER_6} dev lo")
        providers.delegate(fiber="2001:db8:a::/56", lte="2001:db8:b::/56")
        wan.configure("local", targets=[SERVER], lan={"networks": [network]})
        wait_until(lambda: "2001:db8:b::/56" in str(wan.branch.state(ROLE)), "both providers have delegated")
        for at in range(count):
            wait_until(lambda: leaves_in("2001:db8:a:"), "the preferred provider is active")
            time.sleep(2 + at / count)
            with cut("net", "fiber"):
                began_s = time.monotonic()
                assert any(leaves_in("2001:db8:b:") for _ in range(1000)), "no failover"
                times_ms.append(round(1000 * (time.monotonic() - began_s)))
                time.sleep(2)
    spread = min(times_ms), max(times_ms)
    return Row("ipv6_failover", median(times_ms), "ms", IPV6_FAILOVER_GOAL_MS, "lower", count, spread)


def _download_mbps() -> float:
    with transfer("host", "net", SERVER) as (client, _):
        receive(client, DOWNLOAD_BYTES // 2)
        began_s = time.monotonic()
        receive(client, DOWNLOAD_BYTES)
        return round(8e-6 * DOWNLOAD_BYTES / (time.monotonic() - began_s), 1)
