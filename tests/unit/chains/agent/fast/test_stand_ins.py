"""Parked frames never overlap, and a monitor counts what a stand-in represents."""

import random
import struct
from collections import deque

from apps.chains.agent.classifier.fast.parking import Parked, Parking, oldest, park, room_for, unpark
from apps.chains.agent.fast.exits import HEADER_ONLY, STAND_IN
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.plane.jit.kernels import compiled
from nfvportal.datapath.plane.shared_memory import SharedMemory
from tests.support.slots import SlotBench


@compiled
def step(queue: int, size: int) -> int:
    entry = room_for(queue, size) if size else oldest(queue)
    if entry and size:
        park(queue, entry, size, 1, 1)
    elif entry:
        unpark(queue)
    return entry


def test_the_queue_wraps_and_fills_without_overlap():
    memory, rng, held, rejected = SharedMemory(Parking.BYTES), random.Random(1), deque(), 0
    for number in range(12_000):
        size = rng.randrange(54, 65_600)
        if rng.random() < (0.7 if number // 2000 % 2 else 0.3):
            assert step(memory.address, 0) == (held.popleft()[0] if held else 0)
        elif entry := step(memory.address, size):
            assert memory.address < entry <= memory.address + Parking.BYTES - Parked.frame - size
            assert all(end <= entry or entry + Parked.frame + size <= start for start, end in held)
            held.append((entry, entry + Parked.frame + size))
        else:
            rejected += 1
            assert sum(end - start for start, end in held) > 0.95 * Parking.BYTES
    assert rejected


def test_a_monitor_counts_the_packets_behind_a_stand_in():
    bench, frame = (
        SlotBench(NfSpec("m", "monitor", {}, 1, {1: 0})),
        build_frame(FrameParts(b"abcd", b"efgh", 6, b"")),
    )
    try:
        bench.submit([(1, frame)])
        for at_us, counts in ((2, (4_000_000, 6_000_000_000)), (3, (0, 0))):
            bench.host.put(
                bench.nf.program, STAND_IN | HEADER_ONLY, at_us, struct.pack("!IQ", *counts) + frame[12:]
            )
        bench.state("done")
        assert list(bench.nf.function.nf.flows.values()) == [[4_000_001, 6_000_000_040, 1, 2]]
    finally:
        bench.host.close()
