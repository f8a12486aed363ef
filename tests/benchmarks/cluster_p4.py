"""Part ``p4``: the leader's work per write behind a BMv2 switch that assists, and behind one that only forwards."""

import asyncio
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from statistics import median, quantiles

from apps.cluster.agent.raft.client import MapClient
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.network import (
    private_namespaces,
)
from tests.bed.p4 import MISSING, p4_cluster
from tests.benchmarks.cluster_assist import Members, _since, _used_ms
from tests.device.cluster.agent.raft_bed import KEY
from tests.support.waiting import eventually

ROUNDS, WRITES = 21, 200
FIGURES = (("packets sent", "1/write"), ("packets received", "1/write"), ("CPU time", "ms/write"))


def p4(options: BenchOptions) -> list[Row]:
    """Measure 3 and 5 members. One client writes in turn to both clusters; the logs are in memory."""
    if MISSING:
        return [Row("p4: not measured", None, "count", detail={"why": f"not on PATH: {MISSING}"})]
    rows = []
    for count in (3, 5):
        turns = asyncio.run(_take_turns(count, options.repetitions or (3 if options.quick else ROUNDS)))
        for at, (figure, unit) in enumerate(FIGURES):
            values = {name: [turn[at] for turn in own] for name, own in turns.items()}
            values["ratio"] = [
                one / other for one, other in zip(values["assisted"], values["plain"], strict=True)
            ]
            for name, series in values.items():
                spread = tuple(quantiles(series)[::2]) if len(series) > 1 else None
                shown = "of plain" if name == "ratio" else unit
                rows.append(
                    Row(
                        f"leader's {figure}, {count} members, {name}",
                        median(series),
                        shown,
                        n=len(series),
                        spread=spread,
                    )
                )
    return rows


async def _take_turns(count, rounds):
    clusters, turns = {}, defaultdict(list)
    with ExitStack() as stack:
        for name, steps in (("plain", ""), ("assisted", "switch")):
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
            stack.enter_context(private_namespaces())
            network, bed = stack.enter_context(p4_cluster(folder, count, steps, Members))
            network.load(bed.names if steps else ())
            client = MapClient(bed.names, KEY)
            stack.callback(client.close)
            await client.write("ready", "yes")
            clusters[name] = client, bed
        await eventually(lambda: network.counters()["probes"] > 2)
        for _ in range(rounds):
            for name, (client, bed) in clusters.items():
                turns[name].append(await _write(client, bed))
    return turns


async def _write(client, bed):
    leader, packets, used_ms = bed.names.index(client._leader), _datagram_counts(bed), _used_ms(bed)
    for number in range(WRITES):
        await client.write("key", str(number))
    counts = (now - then for now, then in zip(_datagram_counts(bed)[leader], packets[leader], strict=True))
    return [total / WRITES for total in (*counts, _since(bed, used_ms)[leader])]


def _datagram_counts(bed):
    """Return how many UDP datagrams each running member has sent and received."""
    counts = {}
    for place, process in bed.processes.items():
        lines = Path(f"/proc/{process.pid}/net/snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Udp:"))
        counts[place] = tuple(int(values[names.index(name)]) for name in ("OutDatagrams", "InDatagrams"))
    return counts
