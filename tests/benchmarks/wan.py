"""Suite ``wan``: what a black hole of the busiest link costs on topology ``branch``, and whether failovers are true.

Definitions (docs/wan/concepts.md): *lost* is the capacity of the surviving links not delivered in the two seconds after
the cut, in milliseconds of those links; *stall* the longest time without in-order bytes while the link is broken.
*Stall healed* is the same afterwards, when links lose packets only because they are full. Cases are interleaved.
"""

import json
import math
import statistics
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from apps.wan.pairs.engine.failover_cost import failover_cost
from nfvportal.agent.runner import can_schedule_realtime
from nfvportal.lab.launch import launched_lab
from nfvportal.lab.topology import load_topology
from nfvportal.server.bench.rows import BenchOptions, Better, Row
from nfvportal.server.bench.steal import StealMeter
from tests.benchmarks.wan_bed import HOME, HOST, Arrivals, WanBed, wait_for, wan_bed
from tests.benchmarks.wan_branches import branches_rows
from tests.benchmarks.wan_cellular import cellular_rows
from tests.benchmarks.wan_classes import classes_rows
from tests.benchmarks.wan_gigabit import gigabit_rows
from tests.benchmarks.wan_internet import bufferbloat_rows, internet_rows
from tests.benchmarks.wan_link_types import link_type_rows
from tests.benchmarks.wan_peers import peer_rows
from tests.benchmarks.wan_pipe import lines_rows
from tests.benchmarks.wan_probing import probing_rows
from tests.benchmarks.wan_proxy import proxy_rows
from tests.benchmarks.wan_replay import replay_rows
from tests.benchmarks.wan_rules import rule_rows
from tests.benchmarks.wan_troubles import takeover_rows, trouble_rows
from tests.benchmarks.wan_tunnels import tunnel_rows
from tests.device.wan.agent.one_address import CLIENT_NODE, announce_ports

NAME = "wan"
WARM_S = 4.0
BROKEN_S = 3.0
# A connection that only its own retransmission timer wakes needs longer than the fault.
SLOW_TAIL_S = 6.0
TAIL_S = 3.0
VOICE_INTERVAL_MS = 1
AGGREGATE_S = 10.0
AGGREGATE_SKIP_S = 4.0
QUIET_S = 420.0
LOADED_S = 300.0
FLIP_ROUTES = 10_000
# Payload bytes of a full frame of 1514: 66 of Ethernet, IP and TCP with timestamps; Multipath TCP adds 20 of DSS.
TCP_SHARE = 1448 / 1514
MPTCP_SHARE = 1428 / 1514

LOST_GOAL_MS, LOST_GOAL_ORDINARY_MS = 60.0, 120.0
STALL_GOAL_MS = 100.0
IMPROVEMENT_GOAL = 5.0
UDP_GAP_GOAL_MS = 45.0
AGGREGATE_GOAL = 0.9
FLIP_GOAL_MS = 1.0
RESTORE_GOAL_S = 1.0


@dataclass(frozen=True, slots=True)
class Case:
    """One kind of traffic under one kind of gateway."""

    figure: str
    kind: str
    protocol: str
    node: str
    is_rerouting: bool
    tail_s: float = TAIL_S
    is_proxied: bool = False
    is_sorted: bool = False
    is_disjoint: bool = False
    cut: str = ""  # instead of the busiest link
    options: Mapping[str, object] = field(default_factory=dict)


# TABLE: the cases, run one after the other in every repetition.
CASES = (
    Case("tcp_alone", "bulk", "tcp", "branch-legacy", False, SLOW_TAIL_S),
    Case("tcp_reroute", "bulk", "tcp", "branch-legacy", True),
    Case("tcp_proxied", "bulk", "tcp", "branch-legacy", True, is_proxied=True),
    Case("mptcp_alone", "bulk", "mptcp", "branch-host", False, options={"local_address": HOST}),
    Case("mptcp_reroute", "bulk", "mptcp", "branch-host", True, options={"local_address": HOST}),
    Case(
        "mptcp_reroute_classes",
        "bulk",
        "mptcp",
        "branch-host",
        True,
        is_sorted=True,
        options={"local_address": HOST},
    ),
    Case("udp", "voice", "udp", "branch-legacy", True, options={"interval_ms": VOICE_INTERVAL_MS}),
)
ONE_ADDRESS_CASES = (
    Case("shared_link", "bulk", "mptcp", CLIENT_NODE, True),
    Case("disjoint", "bulk", "mptcp", CLIENT_NODE, True, is_disjoint=True),
    Case("disjoint_second_link", "bulk", "mptcp", CLIENT_NODE, True, is_disjoint=True, cut="dsl"),
)


@dataclass(frozen=True, slots=True)
class Trial:
    """What one cut did. Times in ms unless the name says otherwise; ``None``: it did not happen in time."""

    link: str
    stall_ms: float
    healed_stall_ms: float
    lost_ms: float
    transport_ms: float | None
    detection_ms: list[float]
    action_ms: list[float]
    acted_ms: float | None
    restore_s: float | None


def mptcp_rows(options: BenchOptions) -> list[Row]:
    """Return what failures cost Multipath TCP with and without us, and how fast the gateways were."""
    meter = StealMeter()
    with wan_bed() as bed:
        trials = _trials(bed, options, "mptcp")
    steal = Row("host_steal", meter.facts()["steal_ratio"], "ratio")
    return [
        *_cost_rows(trials, options),
        _improvement_row(trials, options),
        *_timing_rows(trials, options),
        steal,
    ]


def tcp_rows(options: BenchOptions) -> list[Row]:
    """Return what failures cost plain TCP with and without us."""
    with wan_bed() as bed:
        return _cost_rows(_trials(bed, options, "tcp"), options)


def udp_rows(options: BenchOptions) -> list[Row]:
    """Return the longest silence of a voice call."""
    with wan_bed() as bed:
        gaps_ms = [trial.stall_ms for trial in _trials(bed, options, "udp")["udp"]]
    detail = {"interval_ms": VOICE_INTERVAL_MS, "gap_ms": [round(gap, 1) for gap in gaps_ms]}
    return [_row("udp_gap", gaps_ms, "ms", UDP_GAP_GOAL_MS, options, detail)]


def _trials(
    bed: WanBed, options: BenchOptions, protocol: str, among: Sequence[Case] = CASES
) -> dict[str, list[Trial]]:
    cases = [case for case in among if case.protocol == protocol]
    trials: dict[str, list[Trial]] = {case.figure: [] for case in cases}
    for number in range(options.repetitions or (1 if options.quick else 10)):
        for case in cases:
            trial = _trial(bed, case)
            trials[case.figure].append(trial)
            sys.stderr.write(
                f"wan {number + 1} {case.figure}: {trial.link} cut, stall {trial.stall_ms:.0f} ms, "
                f"lost {trial.lost_ms:.0f} ms, detection {trial.detection_ms}\n"
            )
    return trials


def _trial(bed: WanBed, case: Case) -> Trial:
    """Cut the busiest link under one flow and heal it again."""
    bed.reroute(case.is_rerouting)
    bed.proxy(case.is_proxied)
    bed.sort(case.is_sorted)
    bed.separate(case.is_disjoint)
    wait_for(lambda: not bed.unhealthy(), "all links up")
    bed.wait_home()
    seconds = WARM_S + 1.0 + BROKEN_S + case.tail_s
    with bed.flow(case.kind, case.protocol, case.node, seconds, **case.options) as running:
        time.sleep(WARM_S)
        link = case.cut or _busiest(bed, 1.0)
        cut_s = float(bed.lab.fault(link, "blackhole")["at_s"])
        time.sleep(BROKEN_S)
        mapping = bed.mapping()
        healed_s = float(bed.lab.clear(link)["at_s"])
        restore_s = _restore(bed, link, healed_s) if case.kind == "bulk" and case.is_rerouting else None
    arrivals = running.arrivals()
    failures = [event["data"] for event in bed.failures(cut_s) if event["data"]["link"] == link]
    told = [event for event in failures if event["detected_at_s"] < healed_s]
    starts_s, sizes = [at_s for at_s, _ in arrivals.bins], [size for _, size in arrivals.bins]
    cost = failover_cost(starts_s, sizes, cut_s, _owed_bps(case, arrivals, cut_s, link, mapping))
    return Trial(
        link=link,
        stall_ms=_stall_ms(arrivals, cut_s, healed_s),
        healed_stall_ms=_stall_ms(arrivals, healed_s, math.inf),
        lost_ms=cost.lost_ms,
        transport_ms=cost.transport_ms,
        detection_ms=[event["detection_ms"] for event in told],
        action_ms=[event["action_ms"] for event in told],
        acted_ms=max((event["acted_at_s"] - cut_s) * 1000 for event in told) if len(told) == 2 else None,
        restore_s=restore_s,
    )


def _busiest(bed: WanBed, over_s: float) -> str:
    before = bed.carried_bytes()
    time.sleep(over_s)
    after = bed.carried_bytes()
    return max(after, key=lambda name: after[name] - before[name])


def _owed_bps(case: Case, arrivals: Arrivals, cut_s: float, link: str, mapping: Mapping[str, str]) -> float:
    """Return the payload rate that the links left could carry, at most what arrived before the cut."""
    topology = load_topology("branch")
    rates = {name: shape.rate_bps or 0 for name in HOME.values() if (shape := topology.link(name).shape)}
    before = sum(size for at_s, size in arrivals.bins if cut_s - 2.0 <= at_s < cut_s) * 8 / 2.0
    if case.protocol == "mptcp" or case.is_proxied:
        surviving = sum(rate for name, rate in rates.items() if name != link) * MPTCP_SHARE
    else:
        # One path: where its virtual subnet rides now, or the best other link when nobody moved it.
        now = (
            mapping["1"]
            if mapping["1"] != link
            else max((n for n in rates if n != link), key=lambda n: rates[n])
        )
        surviving = rates[now] * TCP_SHARE
    return max(1.0, min(before, surviving))


def _stall_ms(arrivals: Arrivals, from_s: float, until_s: float) -> float:
    """Return the longest time without bytes that touches a period, in its whole length."""
    gaps_s = (
        later - earlier
        for earlier, later in pairwise(arrivals.times_s)
        if later > from_s and earlier < until_s
    )
    return 1000 * max(gaps_s, default=math.inf)


def _restore(bed: WanBed, link: str, healed_s: float) -> float | None:
    """Return the seconds from the end of the hold-down to the first data on the healed link."""
    event = bed.wait_event("gw-a", "wan.link_restored", healed_s)
    up_s, before = float(event["data"]["up_at_s"]), bed.carried_bytes()[link]
    try:
        # Ten full frames: more than probes send in that time.
        wait_for(lambda: bed.carried_bytes()[link] - before > 15_000, "data on the healed link", 3.0)
    except TimeoutError:
        return None
    return max(0.0, time.time() - up_s)


def pipe_rows(options: BenchOptions) -> list[Row]:
    """Return the goodput of one Multipath TCP connection over the three links, and the rows of ``wan_pipe.py``."""
    with wan_bed() as bed:
        aggregate = _aggregate(bed, options)
    return [aggregate, *lines_rows(options)]


def _aggregate(bed: WanBed, options: BenchOptions) -> Row:
    bed.reroute(True)
    topology = load_topology("branch")
    rates = [shape.rate_bps or 0 for name in HOME.values() if (shape := topology.link(name).shape)]
    ceiling_bps, ratios, meter = sum(rates) * MPTCP_SHARE, [], StealMeter()
    for _ in range(options.repetitions or (1 if options.quick else 5)):
        ratios.append(_goodput_bps(bed, "branch-host", local_address=HOST) / ceiling_bps)
    detail = {"ceiling_mbps": round(ceiling_bps / 1e6, 2)} | meter.facts()
    return _row("aggregate_ratio", ratios, "ratio", AGGREGATE_GOAL, options, detail, better="higher")


def _goodput_bps(bed: WanBed, node: str, **options: object) -> float:
    wait_for(lambda: not bed.unhealthy(), "all links up")
    bed.wait_home()
    with bed.flow("bulk", "mptcp", node, AGGREGATE_S + 1, **options) as running:
        pass
    bins = [item for item in running.arrivals().bins if item[1]]
    start_s = bins[0][0] + AGGREGATE_SKIP_S
    end_s = start_s + AGGREGATE_S - AGGREGATE_SKIP_S - 1
    size = sum(size for at_s, size in bins if start_s <= at_s < end_s)
    return size * 8 / (end_s - start_s)


def disjoint_rows(options: BenchOptions) -> list[Row]:
    """Return the goodput of three subflows from one address, without and with disjoint paths by turns.

    Without, they share the fastest link. A host with an address in each virtual subnet is the upper reference.
    """
    runs = range(options.repetitions or (1 if options.quick else 5))
    shared: list[float] = []
    separated: list[float] = []
    with wan_bed() as bed:
        reference = [_goodput_bps(bed, "branch-host", local_address=HOST) / 1e6 for _ in runs]
        announce_ports(bed.lab)
        for _ in runs:
            for rates in (shared, separated):
                bed.separate(rates is separated)
                rates.append(_goodput_bps(bed, CLIENT_NODE) / 1e6)
    gains = [after / before for before, after in zip(shared, separated, strict=True)]
    series = {"shared_link": shared, "disjoint": separated, "three_addresses": reference}
    return [
        *(
            _row(f"{name}_goodput", rates, "Mbit/s", None, options, better="higher")
            for name, rates in series.items()
        ),
        _row("disjoint_gain", gains, "ratio", None, options, better="higher"),
    ]


def disjoint_failover_rows(options: BenchOptions) -> list[Row]:
    """Return what a link failure costs three subflows from one address, without and with disjoint paths."""
    with wan_bed() as bed:
        announce_ports(bed.lab)
        trials = _trials(bed, options, "mptcp", ONE_ADDRESS_CASES)
    return [
        row
        for name, own in trials.items()
        for row in (
            _row(f"{name}_stall", [each.stall_ms for each in own], "ms", None, options),
            _row(f"{name}_rerouted", [each.acted_ms for each in own if each.acted_ms], "ms", None, options),
        )
    ]


def quiet_rows(options: BenchOptions) -> list[Row]:
    """Return failures reported while no link was broken and nobody sent."""
    with wan_bed() as bed:
        return [_false_failovers(bed, "quiet", QUIET_S, options)]


def loaded_rows(options: BenchOptions) -> list[Row]:
    """Return failures reported while no link was broken and all were full."""
    seconds = 10.0 if options.quick else LOADED_S
    with wan_bed() as bed, bed.flow("bulk", "mptcp", "branch-host", seconds, local_address=HOST):
        return [_false_failovers(bed, "loaded", LOADED_S, options)]


def _false_failovers(bed: WanBed, name: str, seconds: float, options: BenchOptions) -> Row:
    seconds = 10.0 if options.quick else seconds
    meter, started_s = StealMeter(), time.time()
    time.sleep(seconds)
    false = bed.failures(started_s)
    detail = {"seconds": seconds, "events": [event["data"]["link"] for event in false]} | meter.facts()
    return Row(f"false_failovers_{name}", float(len(false)), "count", 0.0, detail=detail | _quick(options))


def _cost_rows(trials: Mapping[str, Sequence[Trial]], options: BenchOptions) -> list[Row]:
    goal_ms = LOST_GOAL_MS if can_schedule_realtime() else LOST_GOAL_ORDINARY_MS
    rows = []
    for figure, own in trials.items():
        stall_goal_ms = STALL_GOAL_MS if figure.startswith("mptcp_reroute") else None
        rows.append(_row(f"{figure}_stall", [trial.stall_ms for trial in own], "ms", stall_goal_ms, options))
        rows.append(
            _row(f"{figure}_stall_healed", [trial.healed_stall_ms for trial in own], "ms", None, options)
        )
        lost_goal_ms = goal_ms if figure.startswith("mptcp_reroute") else None
        lost_ms = [trial.lost_ms for trial in own]
        detail = {"cut": [trial.link for trial in own], "lost_ms": lost_ms}
        rows.append(_row(f"{figure}_lost", lost_ms, "ms", lost_goal_ms, options, detail))
    return rows


def _improvement_row(trials: Mapping[str, Sequence[Trial]], options: BenchOptions) -> Row:
    alone = statistics.median(trial.lost_ms for trial in trials["mptcp_alone"])
    ours = statistics.median(trial.lost_ms for trial in trials["mptcp_reroute"])
    # What is below one bin of 10 ms cannot be told apart.
    ratio = alone / max(ours, 10.0)
    detail = {"alone_ms": alone, "reroute_ms": ours, "floor_ms": 10.0} | _quick(options)
    count = len(trials["mptcp_alone"])
    return Row("lost_improvement", ratio, "ratio", IMPROVEMENT_GOAL, "higher", count, detail=detail)


def _timing_rows(trials: Mapping[str, Sequence[Trial]], options: BenchOptions) -> list[Row]:
    acting = trials["mptcp_reroute"]
    restored = [trial for trial in acting if trial.restore_s is not None]
    detail = {"not_within_3_s": len(acting) - len(restored)}
    return [
        _row("detection", [value for trial in acting for value in trial.detection_ms], "ms", None, options),
        _row("action", [value for trial in acting for value in trial.action_ms], "ms", None, options),
        _row(
            "cut_to_both_acted", [t.acted_ms for t in acting if t.acted_ms is not None], "ms", None, options
        ),
        _row(
            "restore_to_traffic", [t.restore_s or 0.0 for t in restored], "s", RESTORE_GOAL_S, options, detail
        ),
    ]


def flip_rows(options: BenchOptions) -> list[Row]:
    """Time of one nexthop replace under ten thousand routes, and of replacing route by route."""
    count = 1_000 if options.quick else FLIP_ROUTES
    with tempfile.TemporaryDirectory(prefix="nfvwan-") as name, launched_lab(Path(name), "pair") as lab:
        argv = [sys.executable, "-m", "tests.benchmarks.wan_flip", str(count), "100"]
        answer = lab.exec("left", argv, timeout_s=120)
    if answer["exit_code"] != 0:
        raise RuntimeError(f"the flip failed: {answer['stderr']}")
    facts = json.loads(answer["stdout"])
    detail = {"routes": facts["routes"]}
    return [
        _row("flip_10000_routes", facts["nexthop_ms"], "ms", FLIP_GOAL_MS, options, detail),
        _row("route_by_route", facts["per_route_ms"], "ms", None, options, detail),
    ]


PARTS = {
    "mptcp": mptcp_rows,
    "tcp": tcp_rows,
    "udp": udp_rows,
    "links": link_type_rows,
    "pipe": pipe_rows,
    "proxy": proxy_rows,
    "gigabit": gigabit_rows,
    "disjoint": disjoint_rows,
    "disjoint_failover": disjoint_failover_rows,
    "classes": classes_rows,
    "flip": flip_rows,
    "quiet": quiet_rows,
    "loaded": loaded_rows,
    "branches": branches_rows,
    "probing": probing_rows,
    "replay": replay_rows,
    "cellular": cellular_rows,
    "tunnels": tunnel_rows,
    "peers": peer_rows,
    "rules": rule_rows,
    "internet": internet_rows,
    "bufferbloat": bufferbloat_rows,
    "troubles": trouble_rows,
    "takeover": takeover_rows,
}


def _row(
    figure: str,
    values: Sequence[float],
    unit: str,
    goal: float | None,
    options: BenchOptions,
    detail: Mapping[str, Any] | None = None,
    better: Better = "lower",
) -> Row:
    """Return the row of a series; without values it says that nothing was measured."""
    detail = {**(detail or {}), **_quick(options)}
    if not values:
        return Row(figure, None, unit, goal, better, 0, detail=detail)
    spread = (round(min(values), 4), round(max(values), 4))
    return Row(figure, round(statistics.median(values), 4), unit, goal, better, len(values), spread, detail)


def _quick(options: BenchOptions) -> dict[str, Any]:
    return {"quick": True} if options.quick else {}
