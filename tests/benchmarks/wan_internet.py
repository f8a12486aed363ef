"""Part ``internet`` of suite ``wan``: failover of local break-out, and bonding through the headquarters."""

import time
from statistics import median

from nfvportal.bench.rows import BenchOptions, Row
from tests.support.waiting import wait_until
from tests.wan.agent.internet_bed import HEADQUARTERS, SERVER, UNREACHABLE, InternetBed, internet_bed, receive

REPETITIONS = 5
FAILOVER_GOAL_MS, BONDING_GOAL = 1000.0, 1.7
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
