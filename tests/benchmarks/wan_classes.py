"""Part ``classes`` of suite ``wan``: a call beside a transfer that fills all links, and a call whose link is cut."""

import statistics
import time
from collections.abc import Sequence
from itertools import pairwise

from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import StealMeter
from tests.benchmarks.wan_bed import HOST, Arrivals, WanBed, wan_bed

INTERVAL_MS = 10
CALL_S, WARM_S = 5.0, 2.0
# The fibre's own delay is 5 ms, its queue holds 10.
BESIDE_BULK_GOAL_MS = 10.0
# A datagram each 10 ms, and the second link is 10 ms longer.
GAP_GOAL_MS = 30.0


def classes_rows(options: BenchOptions) -> list[Row]:
    """Return how late a call's datagrams are beside a transfer, and what it misses when its link fails.

    Both with classes of traffic and without, by turns.
    """
    meter = StealMeter()
    beside: dict[bool, list[Arrivals]] = {False: [], True: []}
    cut: dict[bool, list[Arrivals]] = {False: [], True: []}
    with wan_bed() as bed:
        for _ in range(options.repetitions or (1 if options.quick else 5)):
            for is_sorted in beside:
                bed.sort(is_sorted)
                bed.wait_home()
                with bed.flow("bulk", "mptcp", "branch-host", CALL_S + 2 * WARM_S, local_address=HOST):
                    time.sleep(WARM_S)
                    beside[is_sorted].append(_call(bed))
                cut[is_sorted].append(_call(bed, link_to_cut="fiber"))
                bed.lab.clear("fiber")
    return [
        _row("voice_beside_bulk", "ms", BESIDE_BULK_GOAL_MS, _late_ms(beside[True]), _late_ms(beside[False])),
        _row("udp_doubled_gap", "ms", GAP_GOAL_MS, _gaps_ms(cut[True]), _gaps_ms(cut[False])),
        _row("udp_doubled_lost", "count", 0.0, _lost(cut[True]), _lost(cut[False])),
        Row("classes_host_steal", meter.facts()["steal_ratio"], "ratio"),
    ]


def _call(bed: WanBed, link_to_cut: str = "") -> Arrivals:
    with bed.flow("voice", "udp", "branch-legacy", CALL_S, interval_ms=INTERVAL_MS) as running:
        if link_to_cut:
            time.sleep(WARM_S)
            bed.lab.fault(link_to_cut, "blackhole")
    return running.arrivals()


def _late_ms(calls: Sequence[Arrivals]) -> list[float]:
    return [call.latency_ms[1] for call in calls]


def _gaps_ms(calls: Sequence[Arrivals]) -> list[float]:
    return [1000 * max(later - earlier for earlier, later in pairwise(call.times_s)) for call in calls]


def _lost(calls: Sequence[Arrivals]) -> list[float]:
    return [float(call.lost_count) for call in calls]


def _row(figure: str, unit: str, goal: float, values: Sequence[float], without: Sequence[float]) -> Row:
    detail = {"without_classes": [round(value, 1) for value in without]}
    spread = (round(min(values), 1), round(max(values), 1))
    return Row(figure, round(statistics.median(values), 1), unit, goal, "lower", len(values), spread, detail)
