"""Part ``proxy`` of suite ``wan``: what one TCP connection of a host without Multipath TCP gets of two equal links."""

import statistics

from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import StealMeter
from tests.benchmarks.wan_bed import WanBed, wait_for, wan_bed

GAIN_GOAL = 1.8
SECONDS, SKIPPED_S = 10.0, 4.0
# As the DSL link has; the third link is cut.
RATE_BPS = 20_000_000


def proxy_rows(options: BenchOptions) -> list[Row]:
    """Return how many times the rate of one link it gets, with and without the proxy by turns."""
    meter = StealMeter()
    rates: dict[bool, list[float]] = {False: [], True: []}
    with wan_bed() as bed:
        bed.lab.fault("fiber", "rate", RATE_BPS)
        bed.lab.fault("lte", "blackhole")
        wait_for(lambda: bed.mapping()["3"] != "lte", "nothing rides on the third link")
        for _ in range(options.repetitions or (1 if options.quick else 5)):
            for is_proxied, own in rates.items():
                bed.proxy(is_proxied)
                own.append(_rate_bps(bed))
    gains = [two / one for one, two in zip(*rates.values(), strict=True)]
    detail = {
        "one_link_mbps": [round(rate / 1e6, 1) for rate in rates[False]],
        "proxied_mbps": [round(rate / 1e6, 1) for rate in rates[True]],
        **meter.facts(),
    }
    spread = (round(min(gains), 3), round(max(gains), 3))
    gain = round(statistics.median(gains), 3)
    return [Row("plain_tcp_gain", gain, "ratio", GAIN_GOAL, "higher", len(gains), spread, detail)]


def _rate_bps(bed: WanBed) -> float:
    with bed.flow("bulk", "tcp", "branch-legacy", SECONDS + 1) as running:
        pass
    bins = [item for item in running.arrivals().bins if item[1]]
    start_s = bins[0][0] + SKIPPED_S
    end_s = bins[0][0] + SECONDS - 1
    return sum(size for at_s, size in bins if start_s <= at_s < end_s) * 8 / (end_s - start_s)
