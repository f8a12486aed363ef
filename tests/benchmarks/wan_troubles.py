"""Parts of suite ``wan``: a link that loses packets, links that misbehave otherwise, gateways that fail."""

import json
import time
from itertools import pairwise
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.agents import new_bed
from tests.bed.leased_lines import add_standby, cut_off, leased_lines
from tests.bed.traffic import traffic, wait_answered
from tests.benchmarks.wan_bed import HOST, WanBed, wan_bed

SERVER = "10.20.0.10"
WARM_S, SETTLED_S, MEASURED_S = 3.0, 10.0, 5.0
REPETITIONS = 3
PAUSE_S, PAUSE_EVERY_S, PAUSE_COUNT = 0.06, 2.0, 8
# One packet in a hundred takes a slow queue. Not every kernel has netem.
REORDER = """
tc qdisc add dev wan-fiber root handle 1: htb
tc class add dev wan-fiber parent 1: classid 1:1 htb rate 700kbit burst 1 cburst 1
nft 'add table ip late; add chain ip late out { type filter hook postrouting priority 0; }'
nft 'add rule ip late out oifname wan-fiber numgen random mod 100 0 meta priority set 1:1'
"""
# TABLE: trouble -> faults (link, kind, value, seconds), .3 s after each other.
TROUBLES: dict[str, list[tuple[str, str, float | None, float]]] = {
    "flapping": [("fiber", "flap", 0.5, 4)],
    "delay_of_400_ms": [("fiber", "delay", 400, 3)],
    "one_way": [("fiber", "blackhole_ab", None, 3)],
    "three_links_in_turn": [(link, "blackhole", None, 0.5) for link in ("fiber", "dsl", "lte")],
}


def trouble_rows(options: BenchOptions) -> list[Row]:
    """Return what a transfer keeps of two links when one loses 2 %, and a call's longest silence in other troubles."""
    shares = []
    for _ in range(1 if options.quick else options.repetitions or REPETITIONS):
        with wan_bed() as bed:
            bed.lab.fault("lte", "blackhole")
            shares.append(
                _goodput_bps(bed, "loss", 0.02, SETTLED_S) / _goodput_bps(bed, "blackhole", None, 1)
            )
    spread = min(shares), max(shares)
    rows = [Row("brown_out_of_healthy_link", median(shares), "ratio", 1.0, "higher", len(shares), spread)]
    for name, faults in TROUBLES.items():
        with wan_bed() as bed:  # gateways remember how links behaved
            with bed.flow("voice", "udp", "branch-legacy", 7, interval_ms=10) as call:
                time.sleep(1.5)
                for fault in faults:
                    bed.lab.fault(*fault)
                    time.sleep(0.3)
                time.sleep(4)
                over_s = time.time()
            gap_s = max(
                later - earlier for earlier, later in pairwise(sorted([*call.arrivals().times_s, over_s]))
            )
            told = sorted({event["data"]["link"] for event in bed.failures(0)})
            rows.append(Row(f"gap_{name}", 1000 * gap_s, "ms", detail={"told_as_failed": told}))
    return [*rows, _reordering_row(), _pausing_row()]


def _pausing_row() -> Row:
    """Return what a transfer keeps while the fibre pauses so often that the default subnet mostly keeps off it."""
    rates_bps = []
    with wan_bed() as bed:
        bed.make_default(1)
        for count in (0, PAUSE_COUNT):
            for_s = count * PAUSE_EVERY_S or MEASURED_S
            with bed.flow("bulk", "mptcp", "branch-host", WARM_S + for_s + 1, local_address=HOST) as flow:
                time.sleep(WARM_S)
                from_s = time.time()
                for _ in range(count):
                    bed.lab.fault("fiber", "blackhole", None, PAUSE_S)
                    time.sleep(PAUSE_EVERY_S)
            sizes = (size for at_s, size in flow.arrivals().bins if 0 <= at_s - from_s < for_s)
            rates_bps.append(8 * sum(sizes) / for_s)
    return Row("pausing_home_of_plain", rates_bps[1] / rates_bps[0], "ratio", 0.8, "higher")


def _reordering_row() -> Row:
    """Return what a transfer keeps while packets on the fibre, probes too, are overtaken."""
    with wan_bed() as bed:
        plain_bps = _goodput_bps(bed, "blackhole", None, 1)
        answer = bed.lab.exec("gw-a", ["sh", "-ec", REORDER])
        assert answer["exit_code"] == 0, answer
        share = _goodput_bps(bed, "blackhole", None, SETTLED_S) / plain_bps
        told = {event["data"]["link"] for event in bed.failures(0)} - {"dsl"}
        (queue,) = json.loads(
            bed.lab.exec("gw-a", ["tc", "-s", "-j", "qdisc", "show", "dev", "wan-fiber", "root"])["stdout"]
        )
        detail = {
            "told_as_failed": sorted(told),
            "map": bed.mapping(),
            "held_ratio": queue["overlimits"] / queue["packets"],
        }
    return Row("reordered_of_plain", share, "ratio", better="higher", detail=detail)


def _goodput_bps(bed: WanBed, kind: str, value: float | None, after_s: float) -> float:
    """Return what one connection delivers some time after the DSL link got a fault."""
    with bed.flow(
        "bulk", "mptcp", "branch-host", WARM_S + after_s + MEASURED_S + 1, local_address=HOST
    ) as flow:
        time.sleep(WARM_S)
        from_s = bed.lab.fault("dsl", kind, value)["at_s"] + after_s
    return (
        8 * sum(size for at_s, size in flow.arrivals().bins if 0 <= at_s - from_s < MEASURED_S) / MEASURED_S
    )


def takeover_rows(options: BenchOptions) -> list[Row]:
    """Return a call's silence when the gateway at work loses all its cables; the call's links are tunnels."""
    rows = []
    with new_bed(leased_lines) as bed:
        operator = bed.operator
        for name, site in (("branch", "b2"), ("headquarters", "hq")):
            add_standby(bed, site)
            gaps_ms = []
            for _ in range(1 if options.quick else options.repetitions or REPETITIONS):
                at_work = operator.wait_standing_by(site)
                wait_answered("b2-host", SERVER)
                call = traffic("b2-host", "gap", SERVER, "10")
                time.sleep(2)
                with cut_off(at_work):
                    gaps_ms.append(int(call.communicate()[0]))
            spread = min(gaps_ms), max(gaps_ms)
            rows.append(Row(f"takeover_at_{name}", median(gaps_ms), "ms", n=len(gaps_ms), spread=spread))
    return rows
