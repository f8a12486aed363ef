"""Part ``raft-assist``: commits with and without the kernel's help, on clusters that take turns."""

import asyncio
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable, Mapping
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from apps.cluster.agent.raft.client import MapClient
from nfvportal.datapath.linux.bpf import shared_memory
from nfvportal.lab.launch import LabForbidden
from nfvportal.server.bench.rows import BenchOptions, Better, Row
from tests.bed.network import (
    private_namespaces,
)
from tests.device.cluster.agent.raft_bed import KEY, RaftBed
from tests.support.waiting import wait_until

HELP: Final = {"plain": "", "copies": "copies", "quorum": "quorum", "both": "copies,quorum"}
# Members, and where they keep their logs: without a disk only the network and the processors count.
CASES: Final = ((3, "disk", None), (5, "memory", "/dev/shm"))
ROUNDS: Final = 40
WRITES: Final = 100  # in a row: short turns, so that whatever else the machine does meets all alike
CLIENTS: Final = 16
SHARE: Final = 10  # writes of each of them
IDLE_S: Final = 3.0


class Members(RaftBed):
    """Members as an operator starts them."""

    def start(self, place: int, most_bytes: int = 0) -> None:
        key_file = self._folder / "key"
        key_file.write_text(KEY.hex())
        words = [self.names[place], str(self._folder / str(place)), str(key_file), *self.names]
        for step in self._steps.split(",") if self._steps else ():
            words += ["--switch"] if step == "switch" else ["--kernel", step]
        command = [sys.executable, "-m", "apps.cluster.agent.raft_node", *words]
        self.processes[place] = subprocess.Popen(command)


class Turn(NamedTuple):
    """One cluster in one round: one client's writes, then those of many clients at once."""

    median_ms: float
    p99_ms: float
    processor_ms: float  # per commit, of all members
    leader_ms: float  # the same of the leader alone
    commits_per_s: float  # by many clients


# Electrode (NSDI 2023) took 41.7 % off the latency, and had 2.28 times the throughput.
FIGURES: Final[tuple[tuple[str, str, float | None, Better], ...]] = (
    ("median latency", "median_ms", 0.6, "lower"),
    ("p99 latency", "p99_ms", None, "lower"),
    ("processor time", "processor_ms", None, "lower"),
    ("leader's processor time", "leader_ms", None, "lower"),
    (f"commits of {CLIENTS} clients", "commits_per_s", 2.0, "higher"),
)


def raft_assist(options: BenchOptions) -> list[Row]:
    """Measure each step of help against a plain cluster on the loopback, all under the same load in turn."""
    try:
        os.close(shared_memory("nfv_probe", 8)[0])
    except OSError as error:
        raise LabForbidden(f"the kernel takes no programs from this user: {error.strerror}") from error
    rows = []
    for count, where, parent in CASES:
        with ExitStack() as stack:
            stack.enter_context(private_namespaces())
            beds = {}
            for name, steps in HELP.items():
                folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=parent)))
                beds[name] = stack.enter_context(Members(folder, count, steps))
            idle_ms, turns = asyncio.run(_take_turns(beds, 2 if options.quick else ROUNDS))
        case = f"{count} members, {where}"
        rows.append(Row(f"an idle follower's processor time, {case}", idle_ms, "ms/s"))
        rows += [row for name in HELP for row in _rows(f"{case}, {name}", turns[name], turns["plain"])]
    return rows


def _rows(case: str, turns: list[Turn], plain: list[Turn]) -> list[Row]:
    """Return what a plain cluster takes, or what one with help takes of that, round by round."""
    middle = Turn(*map(median, zip(*turns, strict=True)))
    detail = {name: round(value, 3) for name, value in middle._asdict().items()}
    if turns is plain:
        return [Row(f"median latency, {case}", detail["median_ms"], "ms", n=len(turns), detail=detail)]
    rows = []
    for figure, field, goal, better in FIGURES:
        ratios = sorted(
            getattr(own, field) / getattr(other, field) for own, other in zip(turns, plain, strict=True)
        )
        quarter = len(ratios) // 4
        spread = round(ratios[quarter], 3), round(ratios[-1 - quarter], 3)
        rows.append(
            Row(f"{figure}, {case}", median(ratios), "of plain", goal, better, len(turns), spread, detail)
        )
    return rows


async def _take_turns(beds: Mapping[str, RaftBed], rounds: int) -> tuple[float, dict[str, list[Turn]]]:
    """Return the processor time of a follower that only hears heartbeats, in ms per second, and all turns."""
    clients = {name: [MapClient(bed.names, KEY) for _ in range(CLIENTS)] for name, bed in beds.items()}
    for users in clients.values():
        for user in users:
            await user.write("ready", "yes")
    for name, bed in beds.items():
        wait_until(partial(_is_helped, bed.processes.values(), HELP[name]), f"the kernel's help: {name}")
    before = _used_ms(beds["plain"])
    await asyncio.sleep(IDLE_S)
    idle_ms = min(_since(beds["plain"], before)) / IDLE_S
    turns: dict[str, list[Turn]] = {name: [] for name in beds}
    for _ in range(rounds):
        for name, bed in beds.items():
            turns[name].append(await _write(clients[name], bed))
    for users in clients.values():
        for user in users:
            user.close()
    return idle_ms, turns


async def _write(clients: list[MapClient], bed: RaftBed) -> Turn:
    spent_ms, before = [], _used_ms(bed)
    for number in range(WRITES):
        began_s = time.perf_counter()
        await clients[0].write("key", str(number))
        spent_ms.append((time.perf_counter() - began_s) * 1e3)
    used_ms, began_s = _since(bed, before), time.perf_counter()

    async def write(client: MapClient, key: str) -> None:
        for number in range(SHARE):
            await client.write(key, str(number))

    await asyncio.gather(*(write(client, f"key {place}") for place, client in enumerate(clients)))
    return Turn(
        median(spent_ms),
        sorted(spent_ms)[WRITES * 99 // 100],
        sum(used_ms) / WRITES,
        max(used_ms) / WRITES,
        CLIENTS * SHARE / (time.perf_counter() - began_s),
    )


def _used_ms(bed: RaftBed) -> list[float]:
    """Return the processor time of each member so far, with what the kernel did for it."""
    return [
        int(Path(f"/proc/{process.pid}/schedstat").read_text().split()[0]) / 1e6
        for process in bed.processes.values()
    ]


def _since(bed: RaftBed, before: list[float]) -> list[float]:
    return [now - then for now, then in zip(_used_ms(bed), before, strict=True)]


def _is_helped(members: Iterable[subprocess.Popen], steps: str) -> bool:
    """Whether some member, the leader, has the programs of these steps in place."""
    for process in members:
        folder = Path(f"/proc/{process.pid}")
        has = {
            "copies": any("bpf" in str(file.resolve()) for file in (folder / "fd").iterdir()),
            "quorum": "bpf" in (folder / "maps").read_text(),
        }
        if all(has[step] for step in steps.split(",") if step):
            return True
    return False
