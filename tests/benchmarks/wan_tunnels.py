"""Part ``tunnels`` of suite ``wan``: links over the Internet beside links that are routed directly.

Two branches of one headquarters have the same two links; those of the second one are WireGuard tunnels.
"""

import sys
import time
from statistics import median

from nfvportal.server.bench.rows import BenchOptions, Row
from nfvportal.server.bench.steal import StealMeter
from tests.bed.agents import Bed, new_bed
from tests.bed.client import Operator
from tests.bed.faults import dropped
from tests.bed.leased_lines import leased_lines, queues_set, sink_rates_mbps
from tests.bed.traffic import traffic
from tests.support.waiting import wait_until

SERVER = "10.20.0.10"
SITES = {"plain": "b1", "tunnel": "b2"}
FILL_S, BROKEN_S, AROUND_S = 10, 3.0, 3
REPETITIONS = 5
# False failovers are rare: a tunnel that stood still now and then had one in about 40 such transfers.
STARTS, START_S = 40, 2.5
RATE_GOAL, GAP_GOAL_MS = 0.9, 25.0


def tunnel_rows(options: BenchOptions) -> list[Row]:
    """Return what tunnels cost: goodput of one connection over both links, silence when one fails, false alarms."""
    meter = StealMeter()
    rates_mbps: dict[str, list[int]] = {kind: [] for kind in SITES}
    gaps_ms: dict[str, list[int]] = {kind: [] for kind in SITES}
    starts = 2 if options.quick else STARTS
    with new_bed(leased_lines) as bed:
        operator = bed.operator
        false_count = _false_failovers(operator, starts)
        for _ in range(1 if options.quick else options.repetitions or REPETITIONS):
            for kind, site in SITES.items():
                operator.wait_up()
                rates_mbps[kind].append(_rate_mbps(bed, site))
                gaps_ms[kind].append(_gap_ms(site))
                sys.stderr.write(f"{kind}: {rates_mbps[kind][-1]} Mbit/s, gap {gaps_ms[kind][-1]} ms\n")
    ratio = median(rates_mbps["tunnel"]) / median(rates_mbps["plain"])
    later_ms = median(gaps_ms["tunnel"]) - median(gaps_ms["plain"])
    count = len(gaps_ms["plain"])
    facts = meter.facts()
    return [
        Row(
            "tunnel_rate_of_plain",
            ratio,
            "ratio",
            RATE_GOAL,
            "higher",
            count,
            detail={"mbps": rates_mbps} | facts,
        ),
        Row(
            "tunnel_failover_later", later_ms, "ms", GAP_GOAL_MS, n=count, detail={"gap_ms": gaps_ms} | facts
        ),
        Row("false_failovers_full_tunnels", float(false_count), "count", 0.0, n=starts, detail=facts),
    ]


def _false_failovers(operator: Operator, starts: int) -> int:
    """Return the failures reported while transfers fill the tunnels. Call it first: links learn their pauses."""
    before = len(operator.failovers())
    queues_set("200ms")
    for _ in range(starts):
        traffic(f"{SITES['tunnel']}-host", "fill", SERVER, str(START_S)).wait()
        time.sleep(1)
    queues_set("50ms")
    time.sleep(AROUND_S)  # for reports that are on their way
    return len(operator.failovers()) - before


def _rate_mbps(bed: Bed, site: str) -> int:
    """Return the goodput of one Multipath TCP connection."""
    before = len(sink_rates_mbps(bed))
    traffic(f"{site}-host", "fill", SERVER, str(FILL_S)).wait()
    wait_until(lambda: len(sink_rates_mbps(bed)) > before, "the transfer ended")
    return sink_rates_mbps(bed)[-1]


def _gap_ms(site: str) -> int:
    """Return the longest silence of a call while its link fails without a word."""
    call = traffic(f"{site}-host", "gap", SERVER, str(2 * AROUND_S + int(BROKEN_S)))
    time.sleep(AROUND_S)
    with dropped("isp-a", "bridge", "forward", f"iifname {site}", f"oifname {site}"):
        time.sleep(BROKEN_S)
    return int(call.communicate()[0])
