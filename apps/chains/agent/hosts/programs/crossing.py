"""Packets from slots into a network function that is not ours, and from there back into their slots.

    crossing   the words below, what to poll, then an *owner* and room for a segment for each packet inside
    owner      the number of the packet's slot, its bit if it is a segment of a piece, and its entry in ``releases``

A packet counts as dropped until it comes out. Where it may be changed on the way, or goes in otherwise than it lies in
its slot, ``proxy.py`` puts it in.
"""

import ctypes
import select
import struct
from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE
from apps.chains.agent.fast.pieces import PIECE, cut_segment, segment_bytes
from apps.chains.agent.fast.releases import IS_RELEASED, REUSES, count_passed, note_dropped, release_of
from apps.chains.agent.fast.slots import (
    ASLEEP,
    BELL,
    CLOCK,
    DONE,
    FATE,
    FLAGS,
    FRAME,
    KEPT,
    NIL,
    QUESTION,
    SEEN,
    SEGMENT_FATES,
    SIZE,
    TAIL,
    TIMES,
    answer,
    fall_asleep,
    slot_at,
)
from apps.chains.agent.hosts.programs.namespace import FRAME_MIN, MARKER_BYTES, NUMBER_AT, Space
from apps.chains.engine.plane.shim import PIECE_SEGMENTS_MAX
from nfvportal.plane.bursts import put_frame, send_frames
from nfvportal.plane.fifo_identity import (
    FIRST,
    INFERRED_DROPS,
    INSIDE_MAX,
    NEXT,
    FifoIdentity,
    enter,
    expire,
    give_up,
    leave,
)
from nfvportal.plane.frame_ring import DONE as FRAMES_DONE
from nfvportal.plane.frame_ring import frame_at, frame_size, give_back, leave_off, receive
from nfvportal.plane.headers import read_plain
from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import load16, load64, load_shared, store64, store_net32
from nfvportal.plane.packet_socket import FRAME_MAX
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcmp, memcpy, ppoll, recv, usleep
from nfvportal.plane.waiting import now_ns

_TICK_NS: Final = 5_000_000
# With this many packets inside, those that come out gather for a moment: a wake-up for each costs too much.
_GATHER_FROM, _GATHER_US = 16, 150
_HOST, _INSIDE, _BELL, _BURST, _ENTRY, _RING, _MARKER, _HAS_MARKERS, _TIMEOUT_US, _HAS_WRITES = range(
    0, 80, 8
)
# ``releases`` or 0; the next slot to put in, and its entry there; whether Python has work; a time to poll for.
_RELEASES, _NEXT_SLOT, _NEXT_RELEASE, _IS_WANTED, _TIMEOUT = range(80, 120, 8)
_POLLED, _BELL_EVENTS, _TAGS_REUSES, _OWNERS = 128, 134, 144, 192
_TAG_BYTES, _VLAN_TAG, _VLAN_COUNT = 4, 0x8100 << 16, 4094
_BIT, _RELEASE, _OWNER_BYTES = 8, 16, 24
_SEGMENTS: Final = _OWNERS + INSIDE_MAX * _OWNER_BYTES
_ROOM_GAP: Final = 64
# Why ``cross`` returns.
TIME_OVER, MUST_PUT_IN, MUST_LOOK, CLOSED = range(4)


@inlined
def _owner(crossing: int, number: int) -> int:
    return crossing + _OWNERS + (number & (INSIDE_MAX - 1)) * _OWNER_BYTES


@inlined
def _depth(crossing: int) -> int:
    inside = load64(crossing + _INSIDE)
    return load64(inside + NEXT) - load64(inside + FIRST)


@inlined
def _enter(crossing: int, fingerprint: int, size: int, bit: int, now_us: int) -> None:
    inside = load64(crossing + _INSIDE)
    owner = _owner(crossing, load64(inside + NEXT))
    store64(owner, load64(crossing + _NEXT_SLOT))
    store64(owner + _BIT, bit)
    store64(owner + _RELEASE, load64(crossing + _NEXT_RELEASE))
    enter(inside, fingerprint, size, now_us)


@compiled
def admit(crossing: int, fingerprint: int, size: int, now_us: int) -> None:
    """Note that the packet of the next slot goes in; without ``size``, that it does not."""
    if size:
        _enter(crossing, fingerprint, size, 0, now_us)
    store64(crossing + _NEXT_SLOT, load64(crossing + _NEXT_SLOT) + 1)


@inlined
def _reuses(crossing: int) -> int:
    """Return how often the next slot's ports were used again after a release, if the function must be told."""
    return load64(load64(crossing + _RELEASES) + REUSES) if load64(crossing + _TAGS_REUSES) else 0


@inlined
def _next_room(crossing: int) -> int:
    """Return where a copy of the next frame goes. A tag fits before it."""
    number = load64(load64(crossing + _INSIDE) + NEXT) & (INSIDE_MAX - 1)
    return crossing + _SEGMENTS + number * (FRAME_MAX + _ROOM_GAP) + _ROOM_GAP


@compiled
def put_copy(crossing: int, size: int, bit: int, count: int, now_us: int) -> None:
    """Make the frame at ``_next_room`` number ``count`` of the burst.

    Suricata ignores a bypassed flow's ports for 100 s, also in a new connection. With a VLAN tag, that is another flow.
    """
    frame, reuses = _next_room(crossing), _reuses(crossing)
    if reuses:
        frame, size = frame - _TAG_BYTES, size + _TAG_BYTES
        for at in range(frame, frame + 12, _TAG_BYTES):
            memcpy(at, at + _TAG_BYTES, _TAG_BYTES)
        store_net32(frame + 12, _VLAN_TAG | (reuses - 1) % _VLAN_COUNT + 1)
    _enter(crossing, frame, size, bit, now_us)
    put_frame(load64(crossing + _BURST), count, frame, size)


@inlined
def _put_piece(crossing: int, slot: int, count: int, now_us: int) -> int:
    """Add the segments of a piece to a burst of ``count`` frames; return the burst's new length."""
    frame, size, flags = slot + FRAME, load64(slot + SIZE), load64(slot + FLAGS)
    seen, present = load64(crossing + _HOST) + SEEN, 0
    for number in range(PIECE_SEGMENTS_MAX if read_plain(frame, size, seen) else 0):
        length = segment_bytes(frame, seen, flags, number)
        present |= 1 << number if length else 0
        if length <= FRAME_MAX and cut_segment(frame, size, seen, flags, number, _next_room(crossing)):
            put_copy(crossing, length, 1 << number, count, now_us)
            count += 1
    store64(slot + SEGMENT_FATES, present)
    return count


@inlined
def _skips(crossing: int, slot: int, at_ns: int) -> bool:
    """Whether a slot is done without the function: it has no packet, a probe, or one of a released connection."""
    flags, releases = load64(slot + FLAGS), load64(crossing + _RELEASES)
    if flags & (NIL | QUESTION):
        return True
    entry = release_of(releases, slot + FRAME, load64(slot + SIZE), at_ns) if releases else 0
    store64(crossing + _NEXT_RELEASE, entry)
    if entry == IS_RELEASED:
        store64(slot + FATE, KEPT)
        store64(slot + SEGMENT_FATES, 0)
        store64(slot + TIMES, at_ns)
    elif flags & PROBE:
        store64(slot + FLAGS, flags | NIL)
    return entry == IS_RELEASED or flags & PROBE != 0


@compiled
def put_in(crossing: int) -> int:
    """Put in what there is and has room, and a marker behind it; return whether Python must put in the next packet."""
    host, inside, burst = load64(crossing + _HOST), load64(crossing + _INSIDE), load64(crossing + _BURST)
    at_ns, end, marker = now_ns(host + CLOCK), load_shared(host + TAIL), load64(crossing + _MARKER)
    count = is_asked = 0
    while load64(crossing + _NEXT_SLOT) < end and _depth(crossing) <= INSIDE_MAX - PIECE_SEGMENTS_MAX:
        slot = slot_at(host, load64(crossing + _NEXT_SLOT))
        size, flags = load64(slot + SIZE), load64(slot + FLAGS)
        if not _skips(crossing, slot, at_ns):
            store64(slot + FATE, 0)
            if flags & PIECE:
                count = _put_piece(crossing, slot, count, at_ns // 1000)
            elif load64(crossing + _HAS_WRITES) or flags & HEADER_ONLY or not FRAME_MIN < size <= FRAME_MAX:
                is_asked = 1
                break
            elif _reuses(crossing):
                memcpy(_next_room(crossing), slot + FRAME, size)
                put_copy(crossing, size, 0, count, at_ns // 1000)
                count += 1
            else:
                _enter(crossing, slot + FRAME, size, 0, at_ns // 1000)
                put_frame(burst, count, slot + FRAME, size)
                count += 1
        store64(crossing + _NEXT_SLOT, load64(crossing + _NEXT_SLOT) + 1)
    if load64(crossing + _HAS_MARKERS) and load64(marker + NUMBER_AT) != load64(inside + NEXT):
        store64(marker + NUMBER_AT, load64(inside + NEXT))
        put_frame(burst, count, marker, MARKER_BYTES)
        count += 1
    if count:
        send_frames(burst, load64(crossing + _ENTRY), count)
    return is_asked


@compiled
def settle(crossing: int, number: int, at_ns: int) -> None:
    """Note that the function has passed the packet with this number."""
    owner = _owner(crossing, number)
    slot = slot_at(load64(crossing + _HOST), load64(owner))
    store64(slot + FATE, KEPT)
    store64(slot + SEGMENT_FATES, load64(slot + SEGMENT_FATES) & ~load64(owner + _BIT))
    store64(slot + TIMES, at_ns)
    if load64(owner + _RELEASE):
        count_passed(load64(owner + _RELEASE))


@inlined
def _note_drops(crossing: int, done: int, at_ns: int) -> None:
    """Keep the connections of the dropped packets among the newly finished slots from being released."""
    host = load64(crossing + _HOST)
    for number in range(load64(host + DONE), done):
        slot = slot_at(host, number)
        flags = load64(slot + FLAGS)
        is_dropped = load64(slot + FATE) == 0 or (flags & PIECE != 0 and load64(slot + SEGMENT_FATES) != 0)
        if is_dropped and not flags & (NIL | QUESTION):
            note_dropped(load64(crossing + _RELEASES), slot + FRAME, load64(slot + SIZE), at_ns)


@compiled
def take_out(crossing: int) -> int:
    """Settle what came out, and hand back the slots that are done; return whether Python must look at a frame first."""
    host, inside, ring = load64(crossing + _HOST), load64(crossing + _INSIDE), load64(crossing + _RING)
    at_ns, count = now_ns(host + CLOCK), receive(ring)
    while count:
        for number in range(load64(ring + FRAMES_DONE), count):
            frame, size = frame_at(ring, number), frame_size(ring, number)
            if size == MARKER_BYTES and memcmp(frame, load64(crossing + _MARKER), NUMBER_AT) == 0:
                give_up(inside, load64(frame + NUMBER_AT), INFERRED_DROPS)
                continue
            found = -1 if load64(crossing + _HAS_WRITES) else leave(inside, frame, size)
            if found < 0:
                leave_off(ring, number)
                return 1
            settle(crossing, found, at_ns)
        give_back(ring)
        count = receive(ring)
    if load64(crossing + _TIMEOUT_US):
        expire(inside, at_ns // 1000 - load64(crossing + _TIMEOUT_US))
    done = load64(_owner(crossing, load64(inside + FIRST)) if _depth(crossing) else crossing + _NEXT_SLOT)
    if done != load64(host + DONE):
        if load64(crossing + _RELEASES):
            _note_drops(crossing, done, at_ns)
        answer(host, load64(crossing + _BELL), done)
    return 0


@inlined
def _wait(crossing: int, left_ns: int) -> int:
    """Sleep until there may be something to do; return whether the forwarder is still there."""
    host, depth = load64(crossing + _HOST), _depth(crossing)
    if depth >= _GATHER_FROM:
        usleep(_GATHER_US)
        return 1
    if not fall_asleep(host, load64(crossing + _NEXT_SLOT)):
        store64(crossing + _TIMEOUT + 8, min(left_ns, _TICK_NS if depth else 999_999_999))
        has_events = ppoll(crossing + _POLLED, 2, crossing + _TIMEOUT, 0) > 0
        if (
            has_events
            and load16(crossing + _BELL_EVENTS)
            and recv(load64(crossing + _BELL), host + BELL + 8, 8, 0) <= 0
        ):
            return 0
    store64(host + ASLEEP, 0)
    return 1


@compiled
def cross(crossing: int, until_ns: int) -> int:
    """Pass packets through the function until a time, or until Python has something to do; return why it ended."""
    while True:
        if take_out(crossing):
            return MUST_LOOK
        if put_in(crossing):
            return MUST_PUT_IN
        if take_out(crossing):  # a bridge has forwarded them already
            return MUST_LOOK
        left_ns = until_ns - now_ns(load64(crossing + _HOST) + CLOCK)
        if left_ns <= 0:
            return TIME_OVER
        if not _wait(crossing, left_ns):
            return CLOSED
        if load_shared(crossing + _IS_WANTED):
            store64(crossing + _IS_WANTED, 0)
            return TIME_OVER


class Crossing:
    """``address``: what the functions above take.

    Args:
        host, releases: addresses; the second may be 0.
        bell: the descriptor of the socket to the forwarder.
        timeout_us: after this time inside, a packet counts as dropped; 0 for never.

    Attributes:
        inside: the packets that went in and are not settled.
    """

    def __init__(
        self, host: int, bell: int, space: Space, releases: int, timeout_us: int, *, has_writes: bool
    ) -> None:
        self._memory = SharedMemory(_SEGMENTS + INSIDE_MAX * (FRAME_MAX + _ROOM_GAP))
        self.address, self.inside = self._memory.address, FifoIdentity()
        first = ctypes.c_int64.from_address(host + DONE).value
        sockets = bell, space.burst.address, space.entry.out, space.exit.ring
        kind = space.marker, space.has_markers, timeout_us, has_writes
        self._memory.write(
            0, struct.pack("=12q", host, self.inside.address, *sockets, *kind, releases, first)
        )
        self._memory.write(
            _POLLED, struct.pack("=ihhihh", bell, select.POLLIN, 0, space.fileno(), select.POLLIN, 0)
        )

    @property
    def next_slot(self) -> int:
        """The number of the slot that goes in next."""
        return self._word(_NEXT_SLOT)

    def slot_of(self, number: int) -> int:
        """Return the number of the slot of a packet inside."""
        return self._word(_owner(0, number))

    def tag_reuses(self) -> None:
        """Show the function a connection that reuses released ports with a VLAN tag; this needs ``releases``."""
        self._memory.write(_TAGS_REUSES, struct.pack("=q", 1))

    def interrupt(self) -> None:
        """Let ``cross`` return before it puts in more packets. Any thread may call this."""
        self._memory.write(_IS_WANTED, struct.pack("=q", 1))

    def _word(self, at: int) -> int:
        return int(struct.unpack("=q", self._memory.read(at, 8))[0])
