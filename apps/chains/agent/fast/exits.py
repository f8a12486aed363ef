"""Where packets go behind an operator: a frame for each hop, to other devices or back to this one.

    exit     number of hops; for each: how its frames begin, whether it leads back here, what it takes as headers alone
    desk     what is sent by one call of a loop: words, then copies, frames to ourselves, and what traced packets met

Mirrors of this device are no place of their own: their hops belong to the exit that leads there. A frame to ourselves
lies on the desk until the loop takes it as if it had come from the fabric.
"""

import struct
from collections.abc import Container, Sequence
from typing import Final, NamedTuple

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
from nfvportal.plane.bursts import FRAMES_MAX, Burst, put_frame, send_frames
from nfvportal.plane.frame_ring import HELD_MAX
from nfvportal.plane.headers import SEEN_BYTES, header_bytes, read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import load64, net16, net32, store8, store64, store_net32
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcpy
from nfvportal.plane.waiting import now_ns

NIL, HEADER_ONLY, TRACED = int(ShimFlag.NIL), int(ShimFlag.HEADER_ONLY), int(ShimFlag.TRACED)
STAND_IN, PROBE = int(ShimFlag.STAND_IN), int(ShimFlag.PROBE)
REJECT, REPLY = int(ShimFlag.REJECT), int(ShimFlag.REPLY)
_HOP = struct.Struct("=40sqq")
_IS_HERE, _CUTS = 40, 48
# What a hop takes without its payload. The classifier has that of a piece, and an NF needs it to cut segments.
_PACKETS, _PIECES = 1, 2
BURST, DESCRIPTOR, COUNT, HEAD, TAIL, OWN_MAC, TABLE = range(0, 56, 8)
REFUSED, LOST, ASKED, TOLD, NOW_US, NOW_NS, IS_LONE, CLOCK = range(56, 120, 8)
SEEN: Final = 128
FREE, _ROOM = 64, 147 * 64
assert FREE + HELD_MAX <= _ROOM
_COPIES: Final = 512
assert SEEN + SEEN_BYTES + 200 <= _COPIES  # and room for headers
_HERE: Final = _COPIES + FRAMES_MAX * _ROOM
_HERE_MAX: Final = 8192
_TOLD: Final = _HERE + _HERE_MAX * _ROOM
TOLD_MAX, TOLD_BYTES = 64, 256
DESK_BYTES: Final = _TOLD + TOLD_MAX * TOLD_BYTES


@inlined
def id_of(shim: int) -> int:
    """Return a packet's id."""
    return net32(shim + PACKET_ID_AT) << 16 | net16(shim + PACKET_ID_AT + 4)


@inlined
def open_desk(desk: int, now_us: int) -> None:
    """Begin a call of a loop; ``now_us`` is the clock, epoch microseconds."""
    store64(desk + NOW_NS, now_ns(desk + CLOCK))
    store64(desk + NOW_US, now_us)
    store64(desk + IS_LONE, 0)


@inlined
def flush(desk: int) -> None:
    """Send what lies ready; the memory that it lies in may then be used again."""
    count = load64(desk + COUNT)
    if count:
        refused = send_frames(load64(desk + BURST), load64(desk + DESCRIPTOR), count)
        store64(desk + REFUSED, load64(desk + REFUSED) + refused)
        store64(desk + COUNT, 0)


@compiled
def pass_on(desk: int, exit: int, shim: int, size: int, flags: int) -> None:
    """Send a packet to all hops of an exit.

    Args:
        shim: where the frame begins; of its shim, epoch, id and time count.
    """
    hops = load64(exit)
    flags = flags & ~PIECE if flags & NIL else flags
    for hop in range(hops):
        start = exit + 8 + 56 * hop
        length, marks, is_here = size, flags, load64(start + _IS_HERE)
        is_cut = load64(start + _CUTS) == (_PIECES if flags & PIECE else _PACKETS)
        if (
            is_cut
            and not flags & (NIL | HEADER_ONLY)
            and read_plain(shim + HEADER_BYTES, size - HEADER_BYTES, desk + SEEN)
        ):
            length = HEADER_BYTES + header_bytes(shim + HEADER_BYTES, desk + SEEN)
            marks |= HEADER_ONLY
        if load64(desk + COUNT) == FRAMES_MAX:
            flush(desk)
        count, tail = load64(desk + COUNT), load64(desk + TAIL)
        frame = shim
        if is_here:
            if tail == _HERE_MAX:
                store64(desk + LOST, load64(desk + LOST) + 1)
                continue
            frame = desk + _HERE + tail * _ROOM + FREE
        elif hop < hops - 1 or (desk < shim and shim < desk + DESK_BYTES):
            frame = desk + _COPIES + count * _ROOM + FREE
        if frame != shim:
            memcpy(frame, shim, length)
        for at in range(0, FLAGS_AT + 2, 8):
            store64(frame + at, load64(start + at))
        store8(frame + FLAGS_AT, marks & 0xFF)
        if flags & PIECE:
            store_net32(frame + length, flags >> MSS_SHIFT)
            length += TRAILER_BYTES
        if is_here:
            store64(frame - FREE, length)
            store64(desk + TAIL, tail + 1)
        else:
            put_frame(load64(desk + BURST), count, frame, length)
            store64(desk + COUNT, count + 1)


@inlined
def next_here(desk: int) -> int:
    """Return the next frame to ourselves, whose length lies ``FREE`` bytes before it; 0 when there is none."""
    head = load64(desk + HEAD)
    if head == load64(desk + TAIL):
        store64(desk + HEAD, 0)
        store64(desk + TAIL, 0)
        return 0
    store64(desk + HEAD, head + 1)
    return desk + _HERE + head * _ROOM + FREE


@inlined
def tell(desk: int, record: int, shim: int, flags: int) -> int:
    """Note that a traced packet met a record; return room for more, ``TOLD_BYTES`` less 24."""
    told = load64(desk + TOLD)
    place = desk + _TOLD + min(told, TOLD_MAX - 1) * TOLD_BYTES
    store64(place, record)
    store64(place + 8, id_of(shim))
    store64(place + 16, flags)
    store64(desk + TOLD, min(told + 1, TOLD_MAX))
    return place + 24


class Told(NamedTuple):
    """What a traced packet met; ``more`` as the record's loop wrote it."""

    record: int
    packet_id: int
    flags: int
    more: bytes


class Desk:
    """Memory for loops that send. ``address``: what they take."""

    def __init__(self) -> None:
        self._memory = SharedMemory(DESK_BYTES)
        self.address = self._memory.address
        self.burst = Burst()
        self.put(BURST, self.burst.address)

    def put(self, at: int, value: int) -> None:
        """Write a word."""
        self._memory.write(at, struct.pack("=q", value))

    @property
    def is_clear(self) -> bool:
        """Whether loops left nothing to do."""
        return self._memory.read(REFUSED, 32) == bytes(32)

    def take(self, at: int) -> int:
        """Return a word and make it 0."""
        value = int(struct.unpack("=q", self._memory.read(at, 8))[0])
        self.put(at, 0)
        return value

    def told(self) -> list[Told]:
        """Return what traced packets met since the last call."""
        count = self.take(TOLD)
        rows = (self._memory.read(_TOLD + number * TOLD_BYTES, TOLD_BYTES) for number in range(count))
        return [Told._make((*struct.unpack_from("=3q", row), row[24:])) for row in rows]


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
        return _HOP.pack(shim_encode(mac, self._device.own_mac, shim, b""), is_here, cuts)

    def count(self, packets: int) -> None:
        """Count packets and nils that went this way at the mirrors on it."""
        for mirror, came, out, copies in self.mirrors:
            counters = self._run.counters[mirror.id]
            counters["in"] += packets * came
            counters["out"] += packets * out
            counters["copy"] += packets * copies
