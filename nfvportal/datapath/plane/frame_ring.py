"""Frames where the kernel puts them, for compiled loops: no system call and no copy per frame.

A ring's record is memory of this shape: where its slots are, how many, the next one to look at, how many we hold,
whether bundles are opened, the size of a slot, whether the kernel tells what is left to do with a frame (see
``offloads.py``), how many frames we hold and how many of them a loop is done with, the socket; then the address and
length of each frame. Length 0: a long one, for ``long_frames.py`` or ``long_frame``.

Layout of slots: TPACKET_V2 of Linux' packet(7). Unlike blocks (``packet_ring.py``) each frame is ours at once.
"""

import ctypes
import math
import mmap
import socket
import struct
from collections.abc import Sequence
from typing import Final

from nfvportal.datapath.plane.bundles import HEAD_BYTES, JUMBO_BYTES, MARK
from nfvportal.datapath.plane.bursts import FRAMES_MAX
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import (
    fetch,
    load8,
    load16,
    load32,
    load64,
    load_shared,
    net16,
    net32,
    store16,
    store32,
    store64,
    store_net16,
    store_shared,
)
from nfvportal.datapath.plane.offloads import HEADER, NEEDS_CHECKSUM, UDP_SUM_AT, Offload, finish
from nfvportal.datapath.plane.packet_ring import ETH_P_ALL, SOL_PACKET
from nfvportal.datapath.plane.packet_socket import (
    FRAME_MAX,
    TAG_TYPE,
    TAG_TYPE_VALID,
    TAG_VALID,
    PacketSocket,
    add_tag,
    enlarge_buffers,
    mtu_of,
)
from nfvportal.datapath.plane.shared_memory import SharedMemory

_RX_RING, _COPY_LONG, _VERSION, _RESERVE, _OFFLOADS, _TPACKET_V2 = 5, 7, 10, 12, 15, 1
# The longest packet that loops carry, and the longest frame that they are given: such a packet behind a header of ours.
PACKET_MAX: Final = 9216
HELD_MAX: Final = PACKET_MAX + 64
# Slots for frames up to ``FRAME_MAX``, or for frames of one type on an interface that takes more; blocks fit all.
SLOT_BYTES, _JUMBO_SLOT_BYTES = 2304, (9216, 10_752)
_BEFORE_FRAME: Final = 130  # the kernel's header and ``_HEAD_ROOM``
_LISTED_BYTES: Final = PACKET_MAX + 320
# The kernel wants whole pages. Loops want no gap between blocks: every slot size divides 63 pages of 4 KiB or more.
_BLOCK_PAGES: Final = 63
# A deep ring holds a tenth of a second at 150 000 frames a second.
_RING_BYTES, _DEEP_RING_SLOTS = 6_000_000, 16_128
# Its slots are smaller where the MTU allows. Frames that do not fit are read as long ones; see ``is_outgrown``.
_SMALL_SLOT_BYTES, _SMALL_MTU = 1792, 1600
# Before each frame, for headers that loops put there.
_HEAD_ROOM: Final = 64
SLOTS, COUNT, NEXT, HELD, HAS_BUNDLES, BYTES, HAS_OFFLOADS, HELD_FRAMES, DONE, DESCRIPTOR, FRAMES = range(
    0, 88, 8
)
RECORD_BYTES: Final = FRAMES + 16 * FRAMES_MAX
# Of a slot: whose it is and how the tag is told, then length, start, tag and its type.
STATUS = struct.Struct("=I4xIH10xHH")
TO_US, IS_COPIED = 1, 2
WHOLE_AT, LENGTH_AT, _START_AT, _TAG_AT, _TAG_TYPE_AT = 4, 8, 12, 24, 26
_LEFT_BYTES: Final = HEADER.size
_LONGEST: Final = 1 << 17
_SLOTS_MAX: Final = 256
# A burst ends after this many bytes, so that its long frames are still in the CPU cache when they leave.
_BURST_BYTES: Final = 1 << 19
_BUNDLED_MAX: Final = JUMBO_BYTES // 40  # frames in a bundle
_TAKE_UP_TO: Final = FRAMES_MAX - _BUNDLED_MAX


class RingSocket(PacketSocket):
    """A packet socket whose frames compiled loops read by ``receive`` and ``give_back``.

    Where it takes frames of all types, checksums that hosts left to their interfaces are written, and long frames are
    told as such.

    Arguments and errors are those of ``PacketSocket``. Frames of a single type may be bundles. ``is_deep``: for frames
    that keep coming while their reader is away, as during a change of plan or on a busy machine.

    Attributes:
        ring: address of the record.
    """

    def __init__(
        self,
        interface: str,
        ether_type: int = ETH_P_ALL,
        *,
        is_promiscuous: bool = False,
        is_deep: bool = False,
    ) -> None:
        super().__init__(interface, ether_type, is_promiscuous=is_promiscuous)
        for option, value in ((_VERSION, _TPACKET_V2), (_RESERVE, _HEAD_ROOM)):
            self._socket.setsockopt(SOL_PACKET, option, value)
        has_bundles = ether_type != ETH_P_ALL
        if not has_bundles:
            self._socket.setsockopt(SOL_PACKET, _OFFLOADS, 1)
            self._socket.setsockopt(SOL_PACKET, _COPY_LONG, 1)
            # The other one would want to be told of offloads as well.
            self._sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_CLOEXEC, 0)
            enlarge_buffers(self._sender)
            self._sender.bind((interface, 0))
            self._sender.setblocking(False)
            self.out = self._sender.fileno()
        slot_bytes = (
            _SMALL_SLOT_BYTES if is_deep and not has_bundles and self.mtu <= _SMALL_MTU else SLOT_BYTES
        )
        if has_bundles and self.mtu + 14 > FRAME_MAX:
            self.frame_max = min(self.mtu + 14, HELD_MAX)
            slot_bytes = next(size for size in _JUMBO_SLOT_BYTES if size >= _BEFORE_FRAME + self.frame_max)
        self._has_small_slots = slot_bytes == _SMALL_SLOT_BYTES
        block_bytes = _BLOCK_PAGES * mmap.PAGESIZE
        blocks = math.ceil((_DEEP_RING_SLOTS * slot_bytes if is_deep else _RING_BYTES) / block_bytes)
        count = block_bytes // slot_bytes * blocks
        request = struct.pack("=4I", block_bytes, blocks, slot_bytes, count)
        self._socket.setsockopt(SOL_PACKET, _RX_RING, request)
        self._slots = mmap.mmap(self._socket.fileno(), block_bytes * blocks)
        self._record = SharedMemory(RECORD_BYTES)
        self.ring = self._record.address
        slots = ctypes.addressof(ctypes.c_char.from_buffer(self._slots))
        self._record.write(
            0, struct.pack("=7q", slots, count, 0, 0, has_bundles, slot_bytes, not has_bundles)
        )
        self._record.write(DESCRIPTOR, struct.pack("=q", self.fileno()))

    @property
    def is_outgrown(self) -> bool:
        """Whether the MTU has grown so far that a new socket would have larger slots."""
        try:
            return self._has_small_slots and mtu_of(self.interface) > _SMALL_MTU
        except OSError:  # the interface is gone
            return False

    def long_frame(self, number: int) -> list[bytes]:
        """Return the packets of a long frame; to be asked once for each, in their order.

        One that the kernel had no room for, or that nobody knows how to cut, is counted as dropped.
        """
        count, first, _, _, slot_bytes = struct.unpack("=5q", self._record.read(COUNT, 40))
        at = (first + number) % count * slot_bytes
        status, size, start, tag, tag_type = STATUS.unpack_from(self._slots, at)
        data = self._slots[at + start - _LEFT_BYTES : at + start + size]
        if status & IS_COPIED:
            self.clear_error()
            data = self._socket.recv(_LONGEST)
        is_whole = len(data) - _LEFT_BYTES == int.from_bytes(
            self._slots[at + WHOLE_AT : at + WHOLE_AT + 4], "little"
        )
        left = Offload(*HEADER.unpack_from(data))
        packets = finish(data[_LEFT_BYTES:], left) if is_whole else []
        self.dropped += not packets
        if status & TAG_VALID:
            kind = tag_type if status & TAG_TYPE_VALID else TAG_TYPE
            return [add_tag(packet, kind, tag) for packet in packets]
        return packets

    def close(self) -> None:
        """Give the sockets back."""
        self._sender.close()
        super().close()


class FrameList:
    """Frames of ours that loops read as if they lay in a ring."""

    def __init__(self) -> None:
        self._record = SharedMemory(RECORD_BYTES)
        self._frames = SharedMemory(FRAMES_MAX * _LISTED_BYTES)

    def hold(self, frames: Sequence[bytes]) -> int:
        """Hold these frames, at most ``FRAMES_MAX`` of at most ``PACKET_MAX`` bytes; return the record's address."""
        for number, frame in enumerate(frames):
            at = (number + 1) * _LISTED_BYTES - PACKET_MAX
            self._frames.write(at, frame)
            self._record.write(
                FRAMES + 16 * number, struct.pack("=2q", self._frames.address + at, len(frame))
            )
        return self._record.address


@inlined
def frame_at(ring: int, number: int) -> int:
    """Return the address of a frame that we hold."""
    return load64(ring + FRAMES + 16 * number)


@inlined
def frame_size(ring: int, number: int) -> int:
    """Return the length of a frame."""
    return load64(ring + FRAMES + 16 * number + 8)


@inlined
def slot_of(ring: int, number: int) -> int:
    """Return the slot of a frame, in a ring without bundles."""
    return load64(ring + SLOTS) + (load64(ring + NEXT) + number) % load64(ring + COUNT) * load64(ring + BYTES)


def frame_copy(ring: int, number: int) -> bytes:
    """Return a frame."""
    return ctypes.string_at(*struct.unpack("=QQ", ctypes.string_at(ring + FRAMES + 16 * number, 16)))


@compiled
def receive(ring: int) -> int:
    """Return how many frames there are, at most some hundred; they are ours until ``give_back``."""
    if load64(ring + HELD):
        return load64(ring + HELD_FRAMES)
    slots, place, held, count = load64(ring), load64(ring + NEXT), 0, 0
    budget = _BURST_BYTES
    while held < _SLOTS_MAX and count < _TAKE_UP_TO and budget > 0:
        slot = slots + place * load64(ring + BYTES)
        status = load_shared(slot)
        if not status & TO_US:
            break
        frame, size = slot + load16(slot + _START_AT), load32(slot + LENGTH_AT)
        fetch(slot + 2 * load64(ring + BYTES), 1)
        fetch(frame, size)
        if load64(ring + HAS_OFFLOADS):
            size = _complete(frame, size, load32(slot + WHOLE_AT))
            budget -= load32(slot + WHOLE_AT)
        elif size < load32(slot + WHOLE_AT) or size > HELD_MAX:
            size = 0  # a part of a frame must not pass for the whole
        if status & TAG_VALID and size >= 12:
            frame, size = frame - 4, size + 4
            put_tag(frame, slot)
        opened = _open_bundle(ring, count, frame, size)
        if not opened:
            _hold(ring, count, frame, min(size, HELD_MAX))
            opened = 1
        count += opened
        held += 1
        place = place + 1 if place + 1 < load64(ring + COUNT) else 0
    store64(ring + HELD, held)
    store64(ring + HELD_FRAMES, count)
    return count


@inlined
def has_more(ring: int) -> int:
    """Whether a frame has arrived behind those that we hold."""
    place = (load64(ring + NEXT) + load64(ring + HELD)) % load64(ring + COUNT)
    return load_shared(load64(ring + SLOTS) + place * load64(ring + BYTES)) & TO_US


@inlined
def leave_off(ring: int, number: int) -> None:
    """Let Python go on with a frame, by ``left_off``: what is held stays so."""
    store64(ring + DONE, number)


def left_off(ring: int) -> int:
    """Return the number of the first frame that we hold and that no loop is done with."""
    return int.from_bytes(ctypes.string_at(ring + DONE, 8), "little")


def skip_frame(ring: int) -> None:
    """Let the loop that left off at a frame go on with the next one."""
    ctypes.c_int64.from_address(ring + DONE).value += 1


@compiled
def give_back(ring: int) -> None:
    """Let the kernel have the slots of the frames that ``receive`` told of."""
    place = load64(ring + NEXT)
    for _ in range(load64(ring + HELD)):
        store_shared(load64(ring) + place * load64(ring + BYTES), 0)
        place = place + 1 if place + 1 < load64(ring + COUNT) else 0
    store64(ring + NEXT, place)
    store64(ring + HELD, 0)
    store64(ring + DONE, 0)


@inlined
def _complete(frame: int, size: int, whole: int) -> int:
    """Write the checksum that a frame lacks, as ``offloads.finish`` does it; return its length, 0 for a long one."""
    left = frame - _LEFT_BYTES
    if load8(left + 1) or size < whole or size > FRAME_MAX:
        return 0
    if load8(left) & NEEDS_CHECKSUM:
        start = frame + load16(left + 6)
        place, rest = start + load16(left + 8), sum_of(start, frame + size) % 0xFFFF
        store16(place, 0xFFFF - rest if rest or load16(left + 8) == UDP_SUM_AT else 0)
    return size


@inlined
def sum_of(at: int, end: int) -> int:
    """Return the sum of a range's words in host byte order; modulo 0xFFFF, it is their one's complement sum."""
    total = 0
    while at + 4 <= end:
        total += load32(at)
        at += 4
    if at + 2 <= end:
        total += load16(at)
        at += 2
    return total + load8(at) if at < end else total


@inlined
def _hold(ring: int, number: int, frame: int, size: int) -> None:
    store64(ring + FRAMES + 16 * number, frame)
    store64(ring + FRAMES + 16 * number + 8, size)


@inlined
def put_tag(frame: int, slot: int) -> None:
    """Put a tag that the kernel took off back between addresses and type."""
    for at in range(0, 12, 4):
        store32(frame + at, load32(frame + 4 + at))
    store_net16(frame + 12, load16(slot + _TAG_TYPE_AT) if load32(slot) & TAG_TYPE_VALID else TAG_TYPE)
    store_net16(frame + 14, load16(slot + _TAG_AT))


@inlined
def _open_bundle(ring: int, number: int, frame: int, size: int) -> int:
    """Hold the frames of a bundle; return how many, 0 for another frame or one that only says hello."""
    if not load64(ring + HAS_BUNDLES) or size < HEAD_BYTES or net32(frame + HEAD_BYTES - 4) != MARK:
        return 0
    at, end, count = frame + HEAD_BYTES, frame + size, 0
    while at + 2 < end and count < _BUNDLED_MAX:
        length = net16(at)
        if not length or at + 2 + length > end:
            break
        _hold(ring, number + count, at + 2, length)
        at += 2 + length
        count += 1
    return count
