"""Part ``links`` of suite ``wan``: the gap in a voice flow when its link fails, for each link of topology ``branch``.

The links are emulated and do not stall; they differ in bandwidth and delay. Part ``replay`` covers recorded LTE links.
"""

import time
from itertools import pairwise
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import StealMeter
from tests.benchmarks.wan_bed import HOME, WanBed, wait_for, wan_bed

REPETITIONS = 5
PACKET_INTERVAL_MS = 2
# A gateway would learn a shorter outage as a stall of the link, and wait longer the next time.
BROKEN_S = 1.2
WARM_S, FLOW_S = 1.0, 3.0


def link_type_rows(options: BenchOptions) -> list[Row]:
    """Return the longest gap at the receiver after a black hole, by link."""
    meter = StealMeter()
    gaps_ms: dict[str, list[float]] = {link: [] for link in HOME.values()}
    with wan_bed() as bed:
        for _ in range(1 if options.quick else options.repetitions or REPETITIONS):
            for index, link in HOME.items():
                gaps_ms[link].append(_gap_ms(bed, link, f"10.1.{index}.10"))
    rows = [
        Row(f"udp_gap_{link}", median(gaps), "ms", n=len(gaps), spread=(min(gaps), max(gaps)))
        for link, gaps in gaps_ms.items()
    ]
    return [*rows, Row("links_host_steal", meter.facts()["steal_ratio"], "ratio")]


def _gap_ms(bed: WanBed, link: str, source: str) -> float:
    wait_for(lambda: not bed.unhealthy(), "all links up")
    bed.wait_home()
    with bed.flow(
        "voice", "udp", "branch-host", FLOW_S, local_address=source, interval_ms=PACKET_INTERVAL_MS
    ) as flow:
        time.sleep(WARM_S)
        cut_s = float(bed.lab.fault(link, "blackhole")["at_s"])
        time.sleep(BROKEN_S)
        healed_s = float(bed.lab.clear(link)["at_s"])
    times_s = sorted(flow.arrivals().times_s)
    if not times_s or times_s[0] > cut_s or times_s[-1] < healed_s:
        raise RuntimeError(f"the flow did not span the failure of {link}")
    gaps_s = (later - earlier for earlier, later in pairwise(times_s) if later > cut_s and earlier < healed_s)
    return round(1000 * max(gaps_s), 1)
