"""Three instances of unequal speed on the wire: a target that a split in proportion misses, and the planner's keeps.

By itself: ``python -m tests.benchmarks.chains_split [--quick]``. The functions wait for exponential times; packets of
4096 flows come at random times, each with the time at which it was sent.
"""

import json
import random
import select
import struct
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from apps.chains.engine.chain import Chain
from apps.chains.engine.hybrid import Nf
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.planning.traffic_split import Refused, assign_buckets, tail_split
from nfvportal.datapath.linux.syscalls import wait_precisely
from nfvportal.datapath.plane.packet_socket import PacketSocket
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.rack import Rack, rack
from tests.benchmarks.chains_plane import chain_of
from tests.support.chain_specs import SERVERS, Run
from tests.support.waiting import wait_until
from tests.unit.chains.engine.baselines import proportional_split

WAITS_US = (1000, 3000, 3000)
# What a packet takes beyond that: it wakes a process, which oversleeps.
BESIDE_US = 100
RATE_PPS, TARGET_MS = 700.0, 18.0
SECONDS, QUICK_SECONDS = 45, 8
FLOWS = 4096
COMMAND = (sys.executable, "-m", "tests.benchmarks.chains_split")


def p99_ms(running: Rack, rates: Sequence[float], seconds: float, path: int) -> float:
    """Return the 99th percentile of latencies when instances get these shares."""
    chain: Chain = chain_of(["waiter"], wait_us=WAITS_US[0], is_varying=True)
    split = {"buckets": assign_buckets(rates, ()), "by": ["src_port"], "is_remembered": False}
    params = {(0, route): {"wait_us": wait_us, "is_varying": True} for route, wait_us in enumerate(WAITS_US)}
    roots = [Nf(0, server) for server in SERVERS[: len(WAITS_US)]]
    running.install([Run(chain, roots, path=path, split=split, params=params, timeout_us=10_000_000)])
    ready = Path(running.directory, f"ready-{path}")
    with ThreadPoolExecutor() as pool:
        taking = pool.submit(_told, running, "dc-sink", "take", str(ready))
        wait_until(ready.exists, "the sink listens")
        sent = _told(running, "dc-generator", "send", str(seconds))
        count, found_ms = taking.result()
    assert count == sent, f"{sent - count} packets were lost"
    running.install([])
    return float(found_ms)


def _told(running: Rack, node: str, *words: str) -> Any:
    answer = running.lab.exec(node, [*COMMAND, *words], 200)
    assert answer["exit_code"] == 0, answer
    return json.loads(answer["stdout"])


def send(seconds: float) -> int:
    """Send packets at random times; return how many."""
    wait_precisely()
    rng, link = random.Random(1), PacketSocket("lan0")
    ends = bytes((10, 9, 0, 10)), bytes((10, 9, 0, 20))
    frames = [build_frame(FrameParts(*ends, UDP, bytes(8), 1024 + flow, 9000)) for flow in range(FLOWS)]
    count, due_s = 0, time.monotonic()
    end_s = due_s + seconds
    while due_s < end_s:
        time.sleep(max(0.0, due_s - time.monotonic()))
        link.send(frames[rng.randrange(FLOWS)][:-8] + struct.pack("=d", time.monotonic()))
        count += 1
        due_s += rng.expovariate(RATE_PPS)
    return count


def take(ready: Path) -> tuple[int, float]:
    """Return how many packets came until none does for a while, and the 99th percentile of their times in ms."""
    link = PacketSocket("lan0", is_promiscuous=True)
    poll = select.poll()
    poll.register(link, select.POLLIN)
    ready.touch()
    found: list[float] = []
    while poll.poll(2000 if found else 20_000):
        now_s = time.monotonic()
        found += [
            1000 * (now_s - struct.unpack("=d", frame[-8:])[0])
            for frame in link.frames()
            if frame[36:38] == (9000).to_bytes(2, "big")
        ]
    return len(found), sorted(found)[int(0.99 * len(found))]


def split_rows(options: BenchOptions) -> list[Row]:
    """Return the 99th percentile of both splits."""
    seconds = QUICK_SECONDS if options.quick else SECONDS
    mu_pps = [1e6 / (wait_us + BESIDE_US) for wait_us in WAITS_US]
    planned = tail_split(mu_pps, RATE_PPS, TARGET_MS / 1000)
    assert not isinstance(planned, Refused), planned
    found = {}
    with rack() as running:
        for path, (name, rates) in enumerate(
            {"planned": planned, "in proportion": proportional_split(mu_pps, RATE_PPS)}.items(), 1
        ):
            found[name] = (p99_ms(running, rates, seconds, path), [round(rate) for rate in rates])
    return [
        Row(
            f"split: p99 over three unequal instances, {name}",
            round(value_ms, 2),
            "ms",
            goal=TARGET_MS if name == "planned" else None,
            detail={"target_ms": TARGET_MS, "rates_pps": rates, "seconds": seconds, "quick": options.quick},
        )
        for name, (value_ms, rates) in found.items()
    ]


if __name__ == "__main__":
    if sys.argv[1:2] == ["send"]:
        print(json.dumps(send(float(sys.argv[2]))))
    elif sys.argv[1:2] == ["take"]:
        print(json.dumps(take(Path(sys.argv[2]))))
    else:
        print(format_table(split_rows(BenchOptions(quick="--quick" in sys.argv))))
