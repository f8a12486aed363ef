"""Part ``raft-node``: what a commit costs on real sockets and disks, and whether histories stay right under kills."""

import asyncio
import os
import tempfile
import time
from pathlib import Path
from typing import Final

from apps.cluster.agent.raft.client import MapClient
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.device.cluster.agent.raft_bed import KEY, RaftBed, torment

CLIENTS: Final = (1, 16)
WRITES: Final = 4000
ROUNDS: Final = 6  # the time to check a history grows with its square
ROUND_S: Final = 10.0


def raft_node(options: BenchOptions) -> list[Row]:
    """Measure commits of three members on this machine by one client and by many, then torment them."""
    rows = []
    for clients in CLIENTS:
        writes = WRITES // 10 if options.quick else WRITES
        with tempfile.TemporaryDirectory() as folder, RaftBed(Path(folder)) as bed:
            spent_ms, seconds, processor_s = asyncio.run(_write(bed, clients, writes // clients))
        spent_ms.sort()
        detail = {"p99_ms": round(spent_ms[len(spent_ms) * 99 // 100], 2), "members": 3}
        who = f"{clients} clients" if clients > 1 else "1 client"
        rows += [
            Row(f"commit latency, {who}", spent_ms[len(spent_ms) // 2], "ms", n=len(spent_ms), detail=detail),
            Row(f"commits, {who}", len(spent_ms) / seconds, "1/s", better="higher"),
            Row(
                f"processor time per commit, {who}",
                processor_s / len(spent_ms) * 1e3,
                "ms",
                detail={"of": "all members"},
            ),
        ]
    return [*rows, _torment(options.seed, 1 if options.quick else ROUNDS)]


def _torment(seed: int, rounds: int) -> Row:
    """Count the keys whose history no single copy could have, over clusters that are killed and cut."""
    operations = broken = wrong = 0
    for number in range(rounds):
        with tempfile.TemporaryDirectory() as folder:
            histories, times = asyncio.run(torment(Path(folder), seed + number, ROUND_S))
        operations, broken = operations + histories.count(), broken + times
        wrong += len(histories.wrong_keys())
    detail = {"operations": operations, "kills and cuts": broken, "seconds": rounds * ROUND_S}
    return Row("histories that are not linearizable", wrong, "keys", 0, detail=detail)


async def _write(bed: RaftBed, clients: int, writes: int) -> tuple[list[float], float, float]:
    """Return how long each write took in ms, all together in s, and the members' processor time in s."""
    spent_ms: list[float] = []

    async def write(client: MapClient, key: str) -> None:
        for number in range(writes):
            began_s = time.perf_counter()
            await client.write(key, str(number))
            spent_ms.append((time.perf_counter() - began_s) * 1e3)

    users = [MapClient(bed.names, KEY) for _ in range(clients)]
    for user in users:
        await user.write("ready", "yes")
    began_s, before_s = time.perf_counter(), _processor_s(bed)
    await asyncio.gather(*(write(user, f"key {place}") for place, user in enumerate(users)))
    seconds, processor_s = time.perf_counter() - began_s, _processor_s(bed) - before_s
    for user in users:
        user.close()
    return spent_ms, seconds, processor_s


def _processor_s(bed: RaftBed) -> float:
    """Return the processor time that the members have used."""
    ticks = 0
    for process in bed.processes.values():
        fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")
