"""A real cluster on the loopback: members that are killed and cut off while clients write down what they see."""

import asyncio
import math
import socket
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from random import Random
from types import TracebackType
from typing import Self

from apps.cluster.agent.raft.client import MapClient
from tests.unit.cluster.agent.linearizability import Operation, is_linearizable

KEY = bytes(range(32))
# What makes a history worth checking, however busy the machine is.
LEAST_BROKEN, LEAST_ANSWERED = 4, 100


def free_names(count: int) -> tuple[str, ...]:
    """Return addresses on the loopback that nobody uses."""
    sockets = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(count)]
    for one in sockets:
        one.bind(("127.0.0.1", 0))
    names = tuple(f"127.0.0.1:{one.getsockname()[1]}" for one in sockets)
    for one in sockets:
        one.close()
    return names


class RaftBed:
    """Members as processes; all die with the bed."""

    def __init__(self, folder: Path, count: int = 3, steps: str = "", names: tuple[str, ...] = ()) -> None:
        self._steps = steps
        self.names = names or free_names(count)
        self._folder = folder
        self._losses = folder / "losses"
        self._losses.write_bytes(bytes(count * count))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for place in range(count):
            self.start(place)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.kill(*self.processes)

    def start(self, place: int, most_bytes: int = 0) -> None:
        """Start a member, with what its disk holds."""
        module = "tests.device.cluster.agent.raft_process"
        words = str(self._folder), KEY.hex(), str(place), str(most_bytes), self._steps, *self.names
        self.processes[place] = subprocess.Popen([sys.executable, "-m", module, *words])

    def kill(self, *places: int) -> None:
        """End members at once, as a loss of power does to their memory."""
        ended = [self.processes.pop(place) for place in places]
        for process in ended:
            process.kill()
        for process in ended:
            process.wait()

    def lose(self, start: int, end: int, percent: int) -> None:
        """Lose datagrams from one member to another, in this direction."""
        with self._losses.open("r+b") as file:
            file.seek(start * len(self.names) + end)
            file.write(bytes([percent]))

    def mend(self) -> None:
        """Lose nothing more."""
        with self._losses.open("r+b") as file:
            file.write(bytes(len(self.names) ** 2))


class Histories:
    """What clients asked and were answered, by key."""

    def __init__(self) -> None:
        self.is_over = False
        self.by_key: defaultdict[str, list[Operation]] = defaultdict(list)

    async def write_down(self, client: MapClient, name: str, keys: Sequence[str], rng: Random) -> None:
        """Read, write, and write on condition, until all is over."""
        known = dict.fromkeys(keys, ("", 0))
        number = 0
        while not self.is_over:
            number += 1
            key, kind, text = rng.choice(keys), rng.randrange(3), f"{name}{number}"
            expected, version = known[key] if kind == 2 else (None, None)
            wrote = text if kind else None
            began_s = time.monotonic()
            try:
                async with asyncio.timeout(1.0):
                    if wrote is None:
                        value = await client.read(key)
                        is_done = False
                    else:
                        is_done, value = await client.write(key, wrote, if_version=version)
            except TimeoutError:
                if wrote is not None:
                    self.by_key[key].append(Operation(began_s, math.inf, wrote, expected))
                continue
            known[key] = value.text or "", value.version
            if is_done:
                self.by_key[key].append(Operation(began_s, time.monotonic(), wrote, expected))
            else:  # a refused write tells what stands there, as a read does
                self.by_key[key].append(Operation(began_s, time.monotonic(), saw=known[key][0]))

    def count(self) -> int:
        """Return how many operations were answered."""
        return sum(one.ended_s < math.inf for history in self.by_key.values() for one in history)

    def wrong_keys(self) -> list[str]:
        """Return the keys whose history no single copy could have."""
        wrong = []
        for key, history in self.by_key.items():
            seen = {one.saw for one in history} | {one.expected for one in history}
            # An unanswered write that nobody saw explains nothing, but doubles the orders to try.
            telling = [one for one in history if one.ended_s < math.inf or one.wrote in seen]
            if not is_linearizable(telling):
                wrong.append(key)
        return wrong


async def break_things(bed: RaftBed, rng: Random, seconds: float, pause_s: float = 0.5) -> int:
    """Kill and restart members, and cut pairs, each direction for itself; return how often. All work at the end."""
    count, places, until_s = 0, range(len(bed.names)), time.monotonic() + seconds
    while time.monotonic() < until_s or count < LEAST_BROKEN:
        count += 1
        start, end = rng.sample(places, 2)
        if rng.random() < 0.5:
            bed.lose(start, end, rng.choice((30, 100)))
            await asyncio.sleep(pause_s)
        else:
            killed = rng.sample(places, rng.choice((1, 1, len(places))))
            bed.kill(*killed)
            await asyncio.sleep(pause_s * rng.random())
            for place in killed:
                bed.start(place)
            await asyncio.sleep(pause_s)
        if rng.random() < 0.5:
            bed.mend()
    bed.mend()
    return count


async def torment(
    folder: Path, seed: int, seconds: float, clients: int = 4, steps: str = ""
) -> tuple[Histories, int]:
    """Return what clients saw while members were killed and cut off, and how often that happened."""
    rng, histories = Random(seed), Histories()
    with RaftBed(folder, steps=steps) as bed:
        users = [MapClient(bed.names, KEY) for _ in range(clients)]
        with suppress(TimeoutError):
            async with asyncio.timeout(10):
                await users[0].write("ready", "yes")
        async with asyncio.TaskGroup() as writing:
            for place, user in enumerate(users):
                own = histories.write_down(user, f"{place}-", ("x", "y"), Random(rng.random()))
                writing.create_task(own)
            broken = await break_things(bed, rng, seconds)
            await asyncio.sleep(1.5)
            while histories.count() < LEAST_ANSWERED:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
            histories.is_over = True
        for user in users:
            user.close()
    return histories, broken
