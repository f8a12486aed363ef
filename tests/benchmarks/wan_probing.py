"""Part ``probing`` of suite ``wan``: what real probes cost and find, with many branches and on a metered link."""

import asyncio
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context
from statistics import median
from typing import Any

from apps.wan.gateway.agent.role import Gateway
from apps.wan.gateway.portal.specs import probe_interval_ms
from apps.wan.pairs.engine.probe_pace import MONTH_S, idle_detection_s, idle_interval_s
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.device.in_namespace import ip_json, own_bed
from tests.device.wan.agent.many_pairs import ManyPairs, address, failures, states
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import Context

COUNTS = (10, 50, 200)
MULTIPLIER, CUTS = 3, 5
SETTLE_S, WATCH_S = 5.0, 30.0
CORES_GOAL, FLIP_GOAL_MS, VOLUME_GOAL_GB = 1.0, 1.0, 1.0
ETHERNET_BYTES = 14
Measure = Callable[[ManyPairs, Context, float], list[Row]]


def probing_rows(options: BenchOptions) -> list[Row]:
    """Return the figures of each world; all have a process and a network of their own."""
    worlds: list[tuple[ManyPairs, Measure]] = [
        (ManyPairs(count, probe_interval_ms(10, 2 * count), MULTIPLIER), _headquarters) for count in COUNTS
    ]
    worlds.append((ManyPairs(1, 10, MULTIPLIER, idle_interval_s(10, is_tunnelled=False)), _metered))
    rows = []
    for pairs, measure in worlds:
        with ProcessPoolExecutor(1, get_context("fork")) as pool:
            rows += pool.submit(_live, pairs, measure, 3.0 if options.quick else WATCH_S).result()
    return rows


def _live(pairs: ManyPairs, measure: Measure, watch_s: float) -> list[Row]:
    async def live() -> list[Row]:
        context = Context()
        gateway = Gateway(context)
        await gateway.apply(pairs.spec("b"))
        await asyncio.to_thread(wait_until, lambda: set(states(gateway)) == {"up"}, "all links are up")
        await asyncio.sleep(SETTLE_S)
        try:
            return await asyncio.to_thread(measure, pairs, context, watch_s)
        finally:
            await gateway.close()

    with own_bed(), pairs.branches():
        return asyncio.run(live())


def _headquarters(pairs: ManyPairs, context: Context, watch_s: float) -> list[Row]:
    """Return processor time, then how single links are left, then all that are left of a provider."""
    before_s = time.process_time()
    time.sleep(watch_s)
    cores, false_count = (time.process_time() - before_s) / watch_s, len(failures(context))
    singles = [told for number in range(1, CUTS + 1) for told in _cut(context, 1, [number])]
    together = _cut(context, 1, range(CUTS + 1, pairs.count + 1))
    row = partial(_row, f"{pairs.count}_branches", {"interval_ms": pairs.interval_ms})
    # The last probe may be just before the cut, and another link must vouch.
    stated_ms = (MULTIPLIER + 1) * pairs.interval_ms
    return [
        row("processor_time", [cores], "cores", CORES_GOAL),
        row("false_failovers", [false_count], "count", 0.0),
        row("cut_to_acted", [told["after_ms"] for told in singles], "ms", stated_ms),
        row("flip", [told["action_ms"] for told in singles], "ms", FLIP_GOAL_MS),
        row("provider_cut_to_last_acted", [max(told["after_ms"] for told in together)], "ms", None),
    ]


def _metered(pairs: ManyPairs, context: Context, watch_s: float) -> list[Row]:
    """Return what an idle link carries in a month, both ways and from IP on, and when its failure is acted on."""

    def carried_bytes() -> int:
        counts = ip_json("-statistics link show wan2")[0]["stats64"].values()
        return sum(way["bytes"] - ETHERNET_BYTES * way["packets"] for way in counts)

    before = carried_bytes()
    time.sleep(2 * watch_s)
    volume_gb = (carried_bytes() - before) / (2 * watch_s) * MONTH_S / 1e9
    (told,) = _cut(context, 2, [1])
    row = partial(_row, "metered", {"idle_s": pairs.idle_s})
    return [
        row("idle_probing", [volume_gb], "GB/month", VOLUME_GOAL_GB),
        row("cut_to_acted", [told["after_ms"]], "ms", 1000 * idle_detection_s(pairs.idle_s)),
    ]


def _cut(context: Context, wire: int, numbers: Sequence[int]) -> list[dict[str, Any]]:
    """Drop all of some branches' links for good; return their failures, with ``after_ms`` from cut to action."""
    peers = f"{{ {', '.join(address(wire, number) for number in numbers)} }}"
    chains = (f"chain {hook} {{ type filter hook {hook} priority 0; ip {end} {peers} drop; }}; "
        for hook, end in (("input", "saddr"), ("output", "daddr")))  # fmt: skip
    subprocess.run(["nft", f"table ip cut{numbers[0]} {{ {''.join(chains)} }}"], check=True)
    cut_s, links = time.time(), [f"b{number}-{wire}" for number in numbers]
    wait_until(lambda: failures(context).keys() >= set(links), "all are told")
    told = failures(context)
    return [{**told[link], "after_ms": 1000 * (told[link]["acted_at_s"] - cut_s)} for link in links]


def _row(
    world: str, detail: dict[str, Any], name: str, values: Sequence[float], unit: str, goal: float | None
) -> Row:
    return Row(
        f"{world}_{name}",
        median(values),
        unit,
        goal,
        "lower",
        len(values),
        (min(values), max(values)),
        detail,
    )
