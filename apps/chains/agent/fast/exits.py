"""Where packets go behind an operator: a frame for each hop, to other devices or back to this one.

Mirrors of this device are no place of their own: their hops belong to the exit that leads there. A frame to ourselves
lies in the outbox until the loop takes it as if it had come from the fabric.
"""

import struct
from collections.abc import Container, Iterator, Sequence
from typing import Any, Final, NamedTuple

from apps.chains.agent.fast.pieces import MSS_SHIFT, PIECE
from apps.chains.agent.shared.runs import Device, PathRun
from apps.chains.engine.hybrid import Copy
from apps.chains.engine.plane.operators import Hop, Operator, OperatorKind
from apps.chains.engine.plane.shim import (
    FLAGS_AT,
    HEADER_BYTES,
    PACKET_ID_AT,
    TRAILER_BYTES,
    Shim,
    ShimFlag,
    shim_encode,
)
from nfvportal.datapath.plane.bursts import FRAMES_MAX, Burst, put_frame, send_frames
from nfvportal.datapath.plane.frame_ring import HELD_MAX
from nfvportal.datapath.plane.headers import SEEN_BYTES, header_bytes, read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load64, net16, net32, store8, store64, store_net32
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy
from nfvportal.datapath.plane.waiting import now_ns

NIL, HEADER_ONLY, TRACED = int(ShimFlag.NIL), int(ShimFlag.HEADER_ONLY), int(ShimFlag.TRACED)
STAND_IN, PROBE = int(ShimFlag.STAND_IN), int(ShimFlag.PROBE)
REJECT, REPLY = int(ShimFlag.REJECT), int(ShimFlag.REPLY)
# What a hop takes without its payload. The classifier has that of a piece, and an NF needs it to cut segments.
_PACKETS, _PIECES = 1, 2
_LOCAL_MAX, TRACED_MAX = 8192, 64
# How many NFs one process runs in a row.
PROGRAM_MAX: Final = 16


class _Hop(Record):
    shim = room(HEADER_BYTES)  # how its frames begin
    is_here = word()
    cuts = word()


class _Exit(Record):
    hop_count = word()
    hops = room(0)


class Buffer(Record):
    """A frame in the outbox."""

    size = word()
    frame = room(HELD_MAX + TRAILER_BYTES, align=LINE_BYTES)  # a bundle's header fits before it
    padding = room(0, align=LINE_BYTES)


class TraceNote(Record):
    """What a traced packet met at a lane, merge, mirror or route."""

    record = word()
    packet_id = word()
    flags = word()
    verdict = word()
    latency_us = word()
    entered_ns = word()
    done_ns = words(PROGRAM_MAX)


class Out(Record):
    """The outbox: what one call of a kernel sends."""

    burst = word()
    descriptor = word()
    count = word()  # frames in the burst
    head = word()  # of ``local``
    tail = word()
    own_mac = word()
    table = word()  # a ``FrameTable``
    refused = word()  # frames that the interface did not take
    lost = word()  # frames to this device
    is_asked = word()  # a merge waits for Python
    traced_count = word()
    now_us = word()
    now_ns = word()
    is_lone = word()  # the call has a single packet
    must_copy = word()  # the frame lies where an NF can still change it
    clock = room(16)
    seen = room(SEEN_BYTES)
    headers = room(200)  # scratch memory of merges
    copies = room(FRAMES_MAX * Buffer.BYTES, align=LINE_BYTES)
    local = room(_LOCAL_MAX * Buffer.BYTES)  # frames to this device
    traced = room(TRACED_MAX * TraceNote.BYTES)


@inlined
def id_of(shim: int) -> int:
    """Return a packet's id."""
    return net32(shim + PACKET_ID_AT) << 16 | net16(shim + PACKET_ID_AT + 4)


@inlined
def open_outbox(outbox: int, now_us: int) -> None:
    """Begin a call of a loop; ``now_us`` is the clock, epoch microseconds."""
    store64(outbox + Out.now_ns, now_ns(outbox + Out.clock))
    store64(outbox + Out.now_us, now_us)
    store64(outbox + Out.is_lone, 0)


@inlined
def flush(outbox: int) -> None:
    """Send what lies ready; the memory that it lies in may then be used again."""
    count = load64(outbox + Out.count)
    if count:
        refused = send_frames(load64(outbox + Out.burst), load64(outbox + Out.descriptor), count)
        store64(outbox + Out.refused, load64(outbox + Out.refused) + refused)
        store64(outbox + Out.count, 0)


@compiled
def pass_on(outbox: int, exit: int, shim: int, size: int, flags: int) -> None:
    """Send a packet to all hops of an exit.

    Args:
        shim: where the frame begins; of its shim, epoch, id and time count.
    """
    hops = load64(exit + _Exit.hop_count)
    flags = flags & ~PIECE if flags & NIL else flags
    for hop in range(hops):
        start = exit + _Exit.hops + hop * _Hop.BYTES
        length, marks, is_here = size, flags, load64(start + _Hop.is_here)
        is_cut = load64(start + _Hop.cuts) == (_PIECES if flags & PIECE else _PACKETS)
        if (
            is_cut
            and not flags & (NIL | HEADER_ONLY)
            and read_plain(shim + HEADER_BYTES, size - HEADER_BYTES, outbox + Out.seen)
        ):
            length = HEADER_BYTES + header_bytes(shim + HEADER_BYTES, outbox + Out.seen)
            marks |= HEADER_ONLY
        if load64(outbox + Out.count) == FRAMES_MAX:
            flush(outbox)
        count, tail = load64(outbox + Out.count), load64(outbox + Out.tail)
        frame = shim
        if is_here:
            if tail == _LOCAL_MAX:
                store64(outbox + Out.lost, load64(outbox + Out.lost) + 1)
                continue
            frame = outbox + Out.local + tail * Buffer.BYTES + Buffer.frame
        elif (
            hop < hops - 1 or load64(outbox + Out.must_copy) or (outbox < shim and shim < outbox + Out.BYTES)
        ):
            frame = outbox + Out.copies + count * Buffer.BYTES + Buffer.frame
        if frame != shim:
            memcpy(frame, shim, length)
        for at in range(0, FLAGS_AT + 2, 8):
            store64(frame + at, load64(start + _Hop.shim + at))
        store8(frame + FLAGS_AT, marks & 0xFF)
        if flags & PIECE:
            store_net32(frame + length, flags >> MSS_SHIFT)
            length += TRAILER_BYTES
        if is_here:
            store64(frame - Buffer.frame + Buffer.size, length)
            store64(outbox + Out.tail, tail + 1)
        else:
            put_frame(load64(outbox + Out.burst), count, frame, length)
            store64(outbox + Out.count, count + 1)


@inlined
def next_here(outbox: int) -> int:
    """Return the next frame to ourselves, which lies in a ``Buffer``; 0 when there is none."""
    head = load64(outbox + Out.head)
    if head == load64(outbox + Out.tail):
        store64(outbox + Out.head, 0)
        store64(outbox + Out.tail, 0)
        return 0
    store64(outbox + Out.head, head + 1)
    return outbox + Out.local + head * Buffer.BYTES + Buffer.frame


@inlined
def tell(outbox: int, record: int, shim: int, flags: int) -> int:
    """Note that a traced packet met a record; return the ``TraceNote``."""
    count = load64(outbox + Out.traced_count)
    note = outbox + Out.traced + min(count, TRACED_MAX - 1) * TraceNote.BYTES
    store64(note + TraceNote.record, record)
    store64(note + TraceNote.packet_id, id_of(shim))
    store64(note + TraceNote.flags, flags)
    store64(outbox + Out.traced_count, min(count + 1, TRACED_MAX))
    return note


class Traced(NamedTuple):
    """A ``TraceNote`` as Python values."""

    record: int
    packet_id: int
    flags: int
    verdict: int
    latency_us: int
    entered_ns: int
    done_ns: list[int]


class Outbox(SharedMemory):
    """The memory of an ``Out``."""

    def __init__(self) -> None:
        super().__init__(Out.BYTES)
        self.burst = Burst()
        self.set(Out.burst, self.burst.address)

    def take_traced(self) -> Iterator[Traced]:
        """Yield what traced packets met since the last call."""
        for number in range(self.take(Out.traced_count)):
            at = Out.traced + number * TraceNote.BYTES
            fields: list[Any] = [self.get(at + getattr(TraceNote, name)) for name in Traced._fields[:-1]]
            yield Traced._make([*fields, self.get_array(at + TraceNote.done_ns, PROGRAM_MAX)])


class Exit:
    """The hops behind an operator.

    Args:
        starts: operators of this device at which something begins that is more than a mirror.

    Attributes:
        address: what loops take; ``rows``: what lies there.
        here: operators of this device that come next.
        mirrors: those on the way; per packet what comes in here, what goes out, and how much of it are copies.
    """

    def __init__(
        self, device: Device, run: PathRun, hops: Sequence[Hop], starts: Container[int] = ()
    ) -> None:
        self.mirrors: list[tuple[Operator, int, int, int]] = []
        self.here: set[int] = set()
        self._device, self._run, self._starts = device, run, starts
        rows = self._rows(hops, is_header=False)
        self.rows = struct.pack("=q", len(rows)) + b"".join(rows)
        self._memory = SharedMemory(len(self.rows))
        self.address = self._memory.address
        self._memory.write(0, self.rows)

    def _rows(self, hops: Sequence[Hop], *, is_header: bool) -> list[bytes]:
        """Return the rows of hops, and those of mirrors in place of mirrors."""
        rows = []
        for hop in hops:
            operator, takes_header = self._run.by_id[hop.operator], is_header or hop.copy is Copy.HEADER
            is_here = operator.server == self._device.name
            is_mirrored = is_here or operator.id in self._run.spec.groups
            if operator.kind is OperatorKind.MIRROR and is_mirrored and operator.id not in self._starts:
                rows += self._mirrored(operator, is_here=is_here, is_header=takes_header)
                continue
            mac = self._device.own_mac if is_here else self._run.spec.peers.get(operator.server)
            if mac is None:
                self._device.counters["unknown_peer"] += 1
                continue
            if is_here:
                self.here.add(operator.id)
            rows.append(self._row(mac, hop, is_here=is_here, is_header=takes_header))
        return rows

    def _mirrored(self, mirror: Operator, *, is_here: bool, is_header: bool) -> list[bytes]:
        """Return the rows of a mirror; of a group's frame each server takes the branches that begin on it."""
        group, hops, rows = self._run.spec.groups.get(mirror.id), mirror.next, []
        if group is not None:
            hops = tuple(hop for hop in hops if self._run.by_id[hop.operator].server == self._device.name)
            if is_here:
                rows = [self._row(group, Hop(mirror.id), is_here=False, is_header=is_header)]
        copies = sum(hop.copy is not Copy.SHARED for hop in hops)
        self.mirrors.append((mirror, int(is_here), len(rows) + len(hops), copies))
        return rows + self._rows(hops, is_header=is_header)

    def _row(self, mac: bytes, hop: Hop, *, is_here: bool, is_header: bool) -> bytes:
        shim = Shim(self._run.spec.path, hop.operator, self._run.spec.epoch, 0, 0, hop.branch)
        is_egress = self._run.by_id[hop.operator].kind is OperatorKind.EGRESS
        cuts = _PIECES if is_egress else _PACKETS if is_header else 0
        start = shim_encode(mac, self._device.own_mac, shim, b"")
        return start.ljust(_Hop.is_here, b"\0") + struct.pack("=2q", is_here, cuts)

    def count(self, packets: int) -> None:
        """Count packets and nils that went this way at the mirrors on it."""
        for mirror, came, out, copies in self.mirrors:
            counters = self._run.counters[mirror.id]
            counters["in"] += packets * came
            counters["out"] += packets * out
            counters["copy"] += packets * copies
