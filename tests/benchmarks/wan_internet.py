"""Part ``internet`` of suite ``wan``: failover of local break-out, and bonding through the headquarters."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.device.wan.agent.internet_bed import (
    FIBER,
    HEADQUARTERS,
    SERVER,
    UNREACHABLE,
    InternetBed,
    internet_bed,
    receive,
)
from tests.support.waiting import wait_until

REPETITIONS = 5
FAILOVER_GOAL_MS, BONDING_GOAL = 1000.0, 1.7
SLOW_MBPS, PING_RISE_GOAL_MS = 5, 20
PEERS = {"host": f"{SERVER} via 10.1.1.1", "net": f"{FIBER} dev fiber"}
LINK_MBPS, DOWNLOAD_BYTES = 20, 10_000_000


def internet_rows(options: BenchOptions) -> list[Row]:
    """Return the time from a black hole to the first new connection, and a bonded download's gain over one link."""
    count = 1 if options.quick else options.repetitions or REPETITIONS
    rows = []
    with internet_bed() as bed:
        for figure, target, state in (
            ("break_out_failover", SERVER, "up"),
            ("break_out_failover_by_tunnel", UNREACHABLE, "unverified"),
        ):
            times_ms = [_failover_ms(bed, target, state, at / count) for at in range(count)]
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
        bed.wait_providers(fiber="unverified", lte="unverified")
        bed.shape(LINK_MBPS)
        local_mbps = _download_mbps(bed)
        bed.configure("headquarters", adds_default_route=True, has_proxy=True)
        bed.wait_proxy()
        wait_until(lambda: bed.source_seen() == HEADQUARTERS, "the policy applies")
        bonded_mbps = _download_mbps(bed)
    detail = {"local_mbps": local_mbps, "bonded_mbps": bonded_mbps}
    return [
        *rows,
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
    with internet_bed() as bed:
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
            bed.run("net", command)
        for qos_mbps, algorithms in ((SLOW_MBPS, ("cubic", "bbr")), (0, ("cubic",))):
            bed.configure("local", qos_mbps=qos_mbps)
            wait_until(
                lambda on=bool(qos_mbps): ("down" in bed.run("a", "nft list ruleset netdev")) == on, "QoS"
            )
            wait_until(lambda: bed.source_seen() == FIBER, "the slow line is active")
            for direction, algorithm in product(("upload", "download"), algorithms):
                for node in ("host", "net"):
                    bed.run(node, f"ip route replace {PEERS[node]} congctl {algorithm}")
                idle_ms = min(_pings_ms(bed, 15))  # the previous transfer may still fill the queue
                pings_ms, rate_mbps = _loaded_pings_ms(bed, count, is_upload=direction == "upload")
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


def _pings_ms(bed: InternetBed, count: int) -> list[float]:
    output = bed.run("host", f"ping -n -i 0.2 -W 2 -c {count} {SERVER}")
    return [float(each) for each in re.findall(r"time=([0-9.]+)", output)]


def _loaded_pings_ms(bed: InternetBed, count: int, *, is_upload: bool) -> tuple[list[float], float]:
    with bed.download(is_reversed=is_upload) as (receiver, _), ThreadPoolExecutor(1) as pool:
        receive(receiver, 1_500_000)  # past slow start
        pings, began_s, size_bytes = pool.submit(_pings_ms, bed, count), time.monotonic(), 0
        while not pings.done():
            size_bytes += len(receiver.recv(65_536))
        return pings.result(), size_bytes * 8 / 1e6 / (time.monotonic() - began_s)


def _failover_ms(bed: InternetBed, target: str, state: str, phase_s: float) -> int:
    bed.configure("off")  # ends the hold-down of the previous trial
    bed.wait_providers()
    bed.configure("local", targets=[target])
    bed.wait_providers(fiber=state, lte=state)
    time.sleep(2 + phase_s)
    wait_until(lambda: bed.active() == "fiber", "the preferred provider is active")
    with bed.cut("fiber"):
        began_s = time.monotonic()
        assert any(bed.source_seen(timeout_s=0.02) for _ in range(1000)), "no failover"
        elapsed_s = time.monotonic() - began_s
        time.sleep(2)  # a shorter outage would be learned as a stall
    return round(1000 * elapsed_s)


def _download_mbps(bed: InternetBed) -> float:
    with bed.download() as (client, _):
        receive(client, DOWNLOAD_BYTES // 2)
        began_s = time.monotonic()
        receive(client, DOWNLOAD_BYTES)
        return round(8e-6 * DOWNLOAD_BYTES / (time.monotonic() - began_s), 1)
