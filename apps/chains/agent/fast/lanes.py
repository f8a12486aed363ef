"""Lanes: packets that go through a row of network functions of one process, from frame to frame.

A lane begins at an operator that frames name. Its record is the program of its slots, then where packets go behind it,
counters, and the latencies of some packets.

A block of one process takes the lane in the order of the chain. A plan may have functions side by side only where that
gives what the chain gives one after the other, and to hand a packet to another process takes longer than they do.

For the same reason a *lone* packet, one that no other came with, is led through compiled functions by the forwarder
itself while their process has nothing to do: to wake it, and be woken, would take most of the packet's time.
"""

import struct
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from apps.chains.agent.fast.exits import (
    IS_LONE,
    NIL,
    NOW_NS,
    NOW_US,
    REPLY,
    STAND_IN,
    TRACED,
    Exit,
    Told,
    flush,
    pass_on,
    tell,
)
from apps.chains.agent.fast.functions import ASK
from apps.chains.agent.fast.pieces import DROPPED_SHIFT, DROPPER_SHIFT
from apps.chains.agent.fast.slots import (
    AT_US,
    BASE,
    ENTERED_NS,
    FATE,
    FLAGS,
    FRAME,
    FULL,
    IS_ALONE,
    JOURNAL,
    KEPT,
    OUT,
    PROGRAM,
    PROGRAM_MAX,
    SEGMENT_FATES,
    SHIM,
    SIZE,
    SLOTS,
    STAGE,
    STARTED_NS,
    TAIL,
    TIMED,
    TIMES,
    slot_at,
    work,
)
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.plane.merging import Fate
from apps.chains.engine.plane.operators import Operator
from apps.chains.engine.plane.shim import HEADER_BYTES, TIME_AT, TIME_SPAN
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.journal import NO_STEP, begin
from nfvportal.plane.memory import add64, fetch, load64, net16, net32, store8, store64, store_shared
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcpy

_STAGES: Final = 8 * PROGRAM_MAX
HOST = 8 + _STAGES
EXIT = HOST + 8
NF_INDEXES = EXIT + 8
# Packets and nils that came, that left; nils of the latter; what found no room; pieces that lost some segments.
ARRIVED, LEFT, NILS, OVERFLOW, PARTLY_DROPPED = range(NF_INDEXES + _STAGES, NF_INDEXES + _STAGES + 40, 8)
DROPS = PARTLY_DROPPED + 8
TIMED_COUNT = DROPS + _STAGES
LATENCIES = TIMED_COUNT + 8
# Of each second's packets, the newest of those measured.
TIMED_MAX: Final = 512
TIMED_EVERY: Final = 8
# Of one packet: how long it waited for the first function, then how long each had it.
_ROW: Final = struct.Struct(f"={1 + PROGRAM_MAX}q")
_ROW_BYTES: Final = _ROW.size
LANE_BYTES: Final = LATENCIES + TIMED_MAX * _ROW_BYTES


@inlined
def time_of(frame: int, now_us: int) -> int:
    """Return the time in a frame's shim, widened as ``shim_decode`` does it."""
    at_us = net16(frame + TIME_AT) << 32 | net32(frame + TIME_AT + 2)
    return at_us + (now_us - at_us + TIME_SPAN // 2) // TIME_SPAN * TIME_SPAN


@inlined
def enter(desk: int, lane: int, frame: int, size: int, flags: int) -> None:
    """Put a frame into the next slot of the lane's host; beyond the limit it becomes a nil."""
    store64(lane + ARRIVED, load64(lane + ARRIVED) + 1)
    host = load64(lane + HOST)
    tail = load64(host + TAIL)
    depth = tail - load64(host + OUT)
    if depth >= FULL and not flags & NIL:
        store64(lane + OVERFLOW, load64(lane + OVERFLOW) + 1)
        flags |= NIL
        store8(frame + HEADER_BYTES, load64(lane + NF_INDEXES))
    if depth >= SLOTS:
        return
    if not depth:
        store64(host + BASE, tail)
    slot = slot_at(host, tail)
    fetch(slot_at(host, tail + 2), SHIM + size)
    memcpy(slot + SHIM, frame, size)
    store64(slot + SIZE, size - HEADER_BYTES)
    store64(slot + FATE, KEPT)
    store64(slot + AT_US, time_of(frame, load64(desk + NOW_US)))
    store64(slot + PROGRAM, lane)
    store64(slot + STAGE, 0)
    store64(slot + SEGMENT_FATES, 0)
    # With flow offload, a few stand-ins may be all that the NFs get.
    is_timed = flags & (TRACED | STAND_IN) or load64(lane + ARRIVED) % TIMED_EVERY == 1
    store64(slot + FLAGS, flags | TIMED if is_timed else flags)
    store64(slot + ENTERED_NS, load64(desk + NOW_NS))
    store64(slot + STARTED_NS, load64(desk + NOW_NS))
    if depth or not load64(desk + IS_LONE) or load64(host + IS_ALONE) or not pass_lone(desk, host, slot):
        store_shared(host + TAIL, tail + 1)


@compiled
def pass_lone(desk: int, host: int, slot: int) -> int:
    """Do the work of an idle host; return 0 where a twin must go on from there, in the host's process."""
    begin(host + JOURNAL, NO_STEP)  # the death of that process takes none of this back
    if work(host, slot) == ASK:
        return 0
    leave(desk, slot)
    flush(desk)  # the next packet takes the same slot
    return 1


@inlined
def leave(desk: int, slot: int) -> None:
    """Let a packet that is done go on, and count it."""
    lane, fate, size, flags = (
        load64(slot + PROGRAM),
        load64(slot + FATE),
        load64(slot + SIZE),
        load64(slot + FLAGS),
    )
    store64(lane + LEFT, load64(lane + LEFT) + 1)
    if flags & TRACED:
        memcpy(tell(desk, lane, slot + SHIM, flags), slot + FATE, TIMES + _STAGES - FATE)
    if flags & NIL:
        store64(lane + NILS, load64(lane + NILS) + 1)
        size = size if flags & REPLY else 1
    elif fate != KEPT:
        store64(lane + DROPS + 8 * fate, load64(lane + DROPS + 8 * fate) + 1)
        store8(slot + FRAME, load64(lane + NF_INDEXES + 8 * fate))
        flags |= NIL
        size = size if flags & REPLY else 1
    elif load64(slot + SEGMENT_FATES) & 0xFF:
        add64(lane + PARTLY_DROPPED, 1)
        flags |= (load64(slot + SEGMENT_FATES) & 0xFF) << DROPPED_SHIFT
        if not flags >> DROPPER_SHIFT:
            flags |= load64(lane + NF_INDEXES) + 1 << DROPPER_SHIFT
    elif flags & TIMED:
        timed = load64(lane + TIMED_COUNT)
        row = lane + LATENCIES + timed % TIMED_MAX * _ROW_BYTES
        store64(row, load64(slot + STARTED_NS))
        memcpy(row + 8, slot + TIMES, _STAGES)
        _since(row, 1 + load64(lane), load64(slot + ENTERED_NS))
        store64(lane + TIMED_COUNT, timed + 1)
    pass_on(desk, load64(lane + EXIT), slot + SHIM, HEADER_BYTES + size, flags & ~TIMED)


@inlined
def _since(times: int, count: int, entered_ns: int) -> None:
    """Make of the times at which steps ended how long each took; the first one begins with the arrival."""
    for at in range(0, 8 * count, 8):
        done_ns = load64(times + at)
        store64(times + at, done_ns - entered_ns)
        entered_ns = done_ns


class Block(NamedTuple):
    """A mirror and its merge on a lane, and which of the lane's functions lie between them."""

    mirror: Operator
    merge: Operator
    begin: int
    end: int


class _Addressed(Protocol):
    address: int


class Stage(Protocol):
    """What a lane needs of a network function instance (``host.Instance``)."""

    address: int
    counters: Counter[str]
    handled_count: int

    @property
    def function(self) -> object | None:
        """Its state in shared memory; ``None`` for a third-party program."""

    @property
    def host(self) -> _Addressed:
        """The process that runs it."""


class Lane:
    """One lane.

    Args:
        operators: network functions, in the order of the lane, and the ``instances`` that run them, of one host.
        exit: where packets go behind it.
    """

    def __init__(
        self,
        run: PathRun,
        operators: Sequence[Operator],
        instances: Sequence[Stage],
        blocks: Sequence[Block],
        exit: Exit,
    ) -> None:
        self.run, self.operators, self.instances, self.blocks = run, operators, instances, blocks
        self.exit = exit
        self._memory = SharedMemory(LANE_BYTES)
        self.address = self._memory.address
        stages = [instance.address for instance in instances]
        indexes = [operator.nf_index or 0 for operator in operators]
        free = [0] * (PROGRAM_MAX - len(stages))
        words = (len(stages), *stages, *free, instances[0].host.address, exit.address, *indexes)
        self._memory.write(0, struct.pack(f"={len(words)}q", *words))
        self._counted = [0] * (5 + PROGRAM_MAX + 1)

    def count(self) -> None:
        """Add what happened since the last call to the counters and latencies of operators and functions."""
        now = list(
            struct.unpack(f"={len(self._counted)}q", self._memory.read(ARRIVED, 8 * len(self._counted)))
        )
        arrived, left, nils, overflow, partly_dropped, *drops, timed = (
            new - old for new, old in zip(now, self._counted, strict=True)
        )
        self._counted = now
        self.instances[0].counters["queue_full"] += overflow
        passed = left - nils
        passed_before = [passed]
        rows = range(max(now[-1] - TIMED_MAX, now[-1] - timed), now[-1])
        times = [
            _ROW.unpack(self._memory.read(LATENCIES + row % TIMED_MAX * _ROW_BYTES, _ROW_BYTES))
            for row in rows
        ]
        for stage, (operator, instance) in enumerate(zip(self.operators, self.instances, strict=True)):
            counters = self.run.counters[operator.id]
            counters["in"] += left if stage else arrived
            instance.handled_count += passed
            passed -= drops[stage]
            passed_before.append(passed)
            counters["out"] += passed
            if own_drops := drops[stage] + partly_dropped:  # an NF that cuts pieces has a lane of its own
                instance.counters["drop"] += own_drops
            if dropped := own_drops + (0 if stage else overflow):
                counters["drop"] += dropped
            self.run.latencies_us[operator.id] += [
                (row[1 + stage] + (0 if stage else row[0])) / 1000 for row in times
            ]
            if instance.function is not None:  # a foreign program holds many packets at a time
                self.run.services_us[operator.id] += [row[1 + stage] / 1000 for row in times]
        for block in self.blocks:
            self._count_block(block, left, passed_before[block.begin], passed_before[block.end])
        self.exit.count(left)

    def _count_block(self, block: Block, left: int, entered: int, merged: int) -> None:
        """Count what mirror and merge would have done."""
        mirror, merge = self.run.counters[block.mirror.id], self.run.counters[block.merge.id]
        copies = left * len(block.mirror.next)
        mirror["in"] += left
        mirror["out"] += copies
        merge["in"] += copies
        merge["out"] += merged
        merge[Fate.MERGED] += merged
        merge[Fate.DROPPED] += entered - merged

    def met(self, told: Told) -> Iterator[tuple[Operator, float, bool]]:
        """Yield how long each operator had a traced packet, and whether it is dropped behind it."""
        fate, _, _, _, _, entered_ns, *times = struct.unpack_from(f"={6 + len(self.operators)}q", told.more)
        first_nil = 0 if told.flags & NIL else len(times) if fate == KEPT else fate
        for block in self.blocks:
            yield block.mirror, 0.0, first_nil < block.begin
            yield block.merge, 0.0, first_nil < block.end
        for stage, (operator, done_ns) in enumerate(zip(self.operators, times, strict=True)):
            took_us = (done_ns - entered_ns) / 1000 if stage <= first_nil and not told.flags & NIL else 0.0
            yield operator, took_us, stage >= first_nil
            entered_ns = done_ns
