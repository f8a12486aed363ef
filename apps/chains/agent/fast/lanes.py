"""Lanes: packets that go through a row of network functions of one process, from frame to frame.

A lane begins at an operator that frames name. The NF's process can write all of its ``Queue``, so the forwarder keeps
what it relies on in a ``Control`` of its own, and checks the rest when a packet leaves.

A block of one process takes the lane in the order of the chain. A plan may have functions side by side only where that
gives what the chain gives one after the other, and to hand a packet to another process takes longer than they do.

For the same reason a *lone* packet, one that no other came with, is led through compiled functions by the forwarder
itself while their process has nothing to do: to wake it, and be woken, would take most of the packet's time.
"""

from array import array
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from apps.chains.agent.fast.exits import (
    NIL,
    PROBE,
    PROGRAM_MAX,
    REJECT,
    REPLY,
    STAND_IN,
    TRACED,
    Exit,
    Out,
    Traced,
    TraceNote,
    flush,
    pass_on,
    tell,
)
from apps.chains.agent.fast.functions import ASK
from apps.chains.agent.fast.pieces import DROPPED_SHIFT, DROPPER_SHIFT
from apps.chains.agent.fast.slots import (
    FULL,
    KEPT,
    SLOTS,
    TAKEN,
    TIMED,
    Program,
    Queue,
    Slot,
    slot_offset,
    work,
)
from apps.chains.agent.shared.drop_log import DropLog
from apps.chains.agent.shared.runs import PathRun
from apps.chains.engine.plane.merging import Fate
from apps.chains.engine.plane.operators import Operator
from apps.chains.engine.plane.shim import FLAGS_AT, HANDED_OVER, HEADER_BYTES, TIME_AT, TIME_SPAN
from nfvportal.datapath.plane.frame_ring import HELD_MAX
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import NO_STEP, begin
from nfvportal.datapath.plane.memory import add64, fetch, load64, net16, net32, store8, store64, store_shared
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.shared_memory import MemoryGroup, SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy

# Of each second's packets, the newest of those measured.
TIMED_MAX: Final = 512
TIMED_EVERY: Final = 8
_TIMES_BYTES: Final = 8 * PROGRAM_MAX
# Of each second's dropped packets, the start of the newest ones is kept for the drop log.
DROPS_KEPT: Final = 64
_HEADERS_BYTES: Final = 128
_FRAME_MAX: Final = HELD_MAX - HEADER_BYTES


class Ticket(Record):
    """How a packet entered its slot."""

    lane = word()
    flags = word()
    identity = room(HEADER_BYTES - FLAGS_AT)  # the end of its shim


class Control(Record):
    """The forwarder's side of a ``Queue``. No NF's process maps it."""

    queue = word()
    bell = word()  # a descriptor; -1 without a process
    is_alone = word()
    tail = word()
    base = word()
    out = word()  # the number of the oldest packet
    tickets = room(SLOTS * Ticket.BYTES)


class _Timing(Record):
    waited_ns = word()  # before the first NF
    took_ns = words(PROGRAM_MAX)


class _Dropped(Record):
    stage = word()
    size = word()
    frame = room(_HEADERS_BYTES)


class LaneRecord(Record):
    """One lane."""

    count = word()  # of its NFs
    program = word()
    control = word()
    exit = word()
    nf_indexes = words(PROGRAM_MAX)
    arrived = word()  # packets and nils
    left = word()
    nils = word()  # among those that left
    overflow = word()
    partly_dropped = word()  # pieces
    timed = word()
    drops = words(PROGRAM_MAX)
    noted = word()
    dropped = room(DROPS_KEPT * _Dropped.BYTES)
    timings = room(TIMED_MAX * _Timing.BYTES)


@inlined
def time_of(frame: int, now_us: int) -> int:
    """Return the time in a frame's shim, widened as ``shim_decode`` does it."""
    at_us = net16(frame + TIME_AT) << 32 | net32(frame + TIME_AT + 2)
    return at_us + (now_us - at_us + TIME_SPAN // 2) // TIME_SPAN * TIME_SPAN


@inlined
def ticket_offset(number: int) -> int:
    """Return where in a ``Control`` the ticket of a packet lies."""
    return Control.tickets + (number & (SLOTS - 1)) * Ticket.BYTES


@inlined
def slot_of(control: int, number: int) -> int:
    """Return the slot of a packet."""
    return load64(control + Control.queue) + slot_offset(load64(control + Control.base), number)


@inlined
def enter(outbox: int, lane: int, frame: int, size: int, flags: int) -> None:
    """Put a frame into the next slot of the lane's queue; beyond the limit it becomes a nil."""
    add64(lane + LaneRecord.arrived, 1)
    control = load64(lane + LaneRecord.control)
    queue, tail = load64(control + Control.queue), load64(control + Control.tail)
    depth = tail - load64(control + Control.out)
    if depth >= FULL and not flags & NIL:
        add64(lane + LaneRecord.overflow, 1)
        flags |= NIL
        store8(frame + HEADER_BYTES, load64(lane + LaneRecord.nf_indexes))
    if depth >= SLOTS:
        return
    if not depth:
        store64(control + Control.base, tail)
        store64(queue + Queue.base, tail)
    # With flow offload, a few stand-ins may be all that the NFs get.
    if flags & (TRACED | STAND_IN) or load64(lane + LaneRecord.arrived) % TIMED_EVERY == 1:
        flags |= TIMED
    slot, ticket = slot_of(control, tail), control + ticket_offset(tail)
    fetch(slot_of(control, tail + 2), Slot.shim + size)
    store64(ticket + Ticket.lane, lane)
    store64(ticket + Ticket.flags, flags)
    _copy_identity(ticket + Ticket.identity, frame + FLAGS_AT)
    memcpy(slot + Slot.shim, frame, size)
    store64(slot + Slot.size, size - HEADER_BYTES)
    store64(slot + Slot.verdict, KEPT)
    store64(slot + Slot.at_us, time_of(frame, load64(outbox + Out.now_us)))
    store64(slot + Slot.program, load64(lane + LaneRecord.program))
    store64(slot + Slot.stage, 0)
    store64(slot + Slot.segment_verdicts, 0)
    store64(slot + Slot.flags, flags)
    store64(slot + Slot.entered_ns, load64(outbox + Out.now_ns))
    store64(slot + Slot.started_ns, load64(outbox + Out.now_ns))
    is_lone = not depth and load64(outbox + Out.is_lone) and not load64(control + Control.is_alone)
    if not is_lone or not pass_lone(outbox, queue, slot, ticket):
        store64(control + Control.tail, tail + 1)
        store_shared(queue + Queue.tail, tail + 1)


@inlined
def _copy_identity(to: int, source: int) -> None:
    store64(to, load64(source))
    store64(to + 8, load64(source + 8))


@compiled
def pass_lone(outbox: int, queue: int, slot: int, ticket: int) -> int:
    """Do the work of an idle process with compiled NFs; return 0 if it must go on from there on its slow path."""
    begin(queue + Queue.journal, NO_STEP)  # the death of that process takes none of this back
    if work(queue, slot) == ASK:
        return 0
    leave(outbox, slot, ticket)
    flush(outbox)  # the next packet takes the same slot
    return 1


@inlined
def leave(outbox: int, slot: int, ticket: int) -> None:
    """Let a packet that is done go on, and count it. One with an impossible length or verdict is dropped."""
    lane, entered = load64(ticket + Ticket.lane), load64(ticket + Ticket.flags)
    verdict, size = load64(slot + Slot.verdict), load64(slot + Slot.size)
    flags = entered | load64(slot + Slot.flags) & (NIL | REJECT | REPLY)
    if not (0 < size <= _FRAME_MAX and TAKEN <= verdict < load64(lane + LaneRecord.count)):
        verdict, size, flags = 0, 1, entered & ~REPLY
    _copy_identity(slot + Slot.shim + FLAGS_AT, ticket + Ticket.identity)
    add64(lane + LaneRecord.left, 1)
    if flags & TRACED:
        note = tell(outbox, lane, slot + Slot.shim, flags)
        store64(note + TraceNote.verdict, verdict)
        store64(note + TraceNote.entered_ns, load64(slot + Slot.entered_ns))
        memcpy(note + TraceNote.done_ns, slot + Slot.done_ns, _TIMES_BYTES)
    dropped_segments = load64(slot + Slot.segment_verdicts) & 0xFF
    if flags & NIL:
        add64(lane + LaneRecord.nils, 1)
    elif verdict >= 0:
        add64(lane + (LaneRecord.nils if flags & PROBE else LaneRecord.drops + 8 * verdict), 1)
        if not flags & (PROBE | REPLY):
            _note_dropped(lane, verdict, slot + Slot.frame, min(size, _HEADERS_BYTES))
        store8(slot + Slot.frame, load64(lane + LaneRecord.nf_indexes + 8 * verdict))
        flags |= NIL
    elif dropped_segments:
        add64(lane + LaneRecord.partly_dropped, 1)
        flags |= dropped_segments << DROPPED_SHIFT
        if not flags >> DROPPER_SHIFT:
            flags |= load64(lane + LaneRecord.nf_indexes) + 1 << DROPPER_SHIFT
    elif flags & TIMED:
        _note_timing(lane, slot)
    if verdict == TAKEN:
        store8(slot + Slot.frame, HANDED_OVER)
        flags |= NIL
    if flags & NIL and not flags & REPLY:
        size = 1
    pass_on(outbox, load64(lane + LaneRecord.exit), slot + Slot.shim, HEADER_BYTES + size, flags & ~TIMED)


@inlined
def _note_dropped(lane: int, stage: int, frame: int, size: int) -> None:
    note = lane + LaneRecord.dropped + load64(lane + LaneRecord.noted) % DROPS_KEPT * _Dropped.BYTES
    store64(note + _Dropped.stage, stage)
    store64(note + _Dropped.size, size)
    memcpy(note + _Dropped.frame, frame, size)
    add64(lane + LaneRecord.noted, 1)


@inlined
def _note_timing(lane: int, slot: int) -> None:
    timing = lane + LaneRecord.timings + load64(lane + LaneRecord.timed) % TIMED_MAX * _Timing.BYTES
    began_ns = load64(slot + Slot.started_ns)
    store64(timing + _Timing.waited_ns, began_ns - load64(slot + Slot.entered_ns))
    for at in range(0, 8 * load64(lane + LaneRecord.count), 8):
        done_ns = load64(slot + Slot.done_ns + at)
        store64(timing + _Timing.took_ns + at, done_ns - began_ns)
        began_ns = done_ns
    add64(lane + LaneRecord.timed, 1)


class Block(NamedTuple):
    """A mirror and its merge on a lane, and which of the lane's functions lie between them."""

    mirror: Operator
    merge: Operator
    begin: int
    end: int


class _Process(Protocol):
    control: SharedMemory
    owned: MemoryGroup


class Stage(Protocol):
    """What a lane needs of a network function instance (``host.Instance``)."""

    address: int
    counters: Counter[str]
    handled_count: int
    drop_log: DropLog

    @property
    def function(self) -> object | None:
        """Its state in shared memory; ``None`` for a third-party program."""

    @property
    def host(self) -> _Process:
        """The process that runs it."""


def program_of(functions: Sequence[int]) -> SharedMemory:
    """Return the ``Program`` of the NFs at these addresses."""
    program = SharedMemory(Program.BYTES)
    program.set(Program.count, len(functions))
    program.write(Program.functions, array("q", functions).tobytes())
    return program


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
        self._memory, host = SharedMemory(LaneRecord.BYTES), instances[0].host
        self.address = self._memory.address
        with host.owned:
            self._program = program_of([instance.address for instance in instances])
        self._memory.fill(
            {
                LaneRecord.count: len(instances),
                LaneRecord.program: self._program.address,
                LaneRecord.control: host.control.address,
                LaneRecord.exit: exit.address,
            }
        )
        self._memory.write(
            LaneRecord.nf_indexes, array("q", (one.nf_index or 0 for one in operators)).tobytes()
        )
        self._counted: Counter[int] = Counter()

    def _growth(self, field: int) -> int:
        before, self._counted[field] = self._counted[field], self._memory.get(field)
        return self._counted[field] - before

    def count(self) -> None:
        """Add what happened since the last call to the counters and latencies of operators and functions."""
        # The packet loop counts meanwhile. In this order, no packet is seen as dropped before it has left.
        drops = [self._growth(LaneRecord.drops + 8 * stage) for stage in range(len(self.operators))]
        partly_dropped, overflow = self._growth(LaneRecord.partly_dropped), self._growth(LaneRecord.overflow)
        nils, left, arrived = map(self._growth, (LaneRecord.nils, LaneRecord.left, LaneRecord.arrived))
        timed = min(self._growth(LaneRecord.timed), TIMED_MAX)
        self.instances[0].counters["queue_full"] += overflow
        passed = left - nils
        passed_before = [passed]
        times = [
            self._memory.get_array(
                LaneRecord.timings + row % TIMED_MAX * _Timing.BYTES, 1 + len(self.operators)
            )
            for row in range(self._counted[LaneRecord.timed] - timed, self._counted[LaneRecord.timed])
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
        self._log_drops()

    def _log_drops(self) -> None:
        noted_count = self._growth(LaneRecord.noted)
        count = min(noted_count, DROPS_KEPT)
        if noted_count > count:
            self.instances[0].drop_log.miss(noted_count - count)
        for row in range(self._counted[LaneRecord.noted] - count, self._counted[LaneRecord.noted]):
            note = LaneRecord.dropped + row % DROPS_KEPT * _Dropped.BYTES
            stage, size = self._memory.get_array(note, 2)
            self.instances[stage].drop_log.add(self._memory.read(note + _Dropped.frame, size))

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

    def met(self, told: Traced) -> Iterator[tuple[Operator, float, bool]]:
        """Yield how long each operator had a traced packet, and whether it is dropped behind it."""
        entered_ns, times = told.entered_ns, told.done_ns[: len(self.operators)]
        first_nil = 0 if told.flags & NIL else len(times) if told.verdict < 0 else told.verdict
        for block in self.blocks:
            yield block.mirror, 0.0, first_nil < block.begin
            yield block.merge, 0.0, first_nil < block.end
        for stage, (operator, done_ns) in enumerate(zip(self.operators, times, strict=True)):
            took_us = (done_ns - entered_ns) / 1000 if stage <= first_nil and not told.flags & NIL else 0.0
            yield operator, took_us, stage >= first_nil
            entered_ns = done_ns
