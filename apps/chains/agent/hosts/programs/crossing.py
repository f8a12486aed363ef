"""Packets from slots into a network function that is not ours, and from there back into their slots.

A packet counts as dropped until it comes out. Where it may be changed on the way, or goes in otherwise than it lies in
its slot, ``proxy.py`` puts it in.
"""

import ctypes
from typing import Final

from apps.chains.agent.fast.exits import HEADER_ONLY, PROBE
from apps.chains.agent.fast.pieces import PIECE, cut_segment, segment_bytes
from apps.chains.agent.fast.releases import IS_RELEASED, ReleaseTable, count_passed, note_dropped, release_of
from apps.chains.agent.fast.slots import KEPT, NIL, QUESTION, SLOTS, Queue, Slot, answer, fall_asleep, slot_at
from apps.chains.agent.fast.streams import Streams, needs_reassembly
from apps.chains.agent.hosts.programs.ports import FRAME_MIN, MARKER_BYTES, NUMBER_AT, Ports
from apps.chains.agent.hosts.reassembly.runs import cut_frame
from apps.chains.engine.plane.shim import PIECE_SEGMENTS_MAX
from nfvportal.datapath.plane.bursts import put_frame, send_frames
from nfvportal.datapath.plane.fifo_identity import (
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
from nfvportal.datapath.plane.frame_ring import DONE as FRAMES_DONE
from nfvportal.datapath.plane.frame_ring import (
    PACKET_MAX,
    frame_at,
    frame_size,
    give_back,
    leave_off,
    receive,
)
from nfvportal.datapath.plane.headers import read_plain
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import add64, load16, load64, load_shared, store64, store_net32
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word, words
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import (
    POLL_BYTES,
    POLL_EVENTS_AT,
    memcmp,
    memcpy,
    poll_entries,
    ppoll,
    recv,
    usleep,
)
from nfvportal.datapath.plane.waiting import now_ns

_TICK_NS: Final = 5_000_000
# With this many packets inside, those that come out gather for a moment: a wake-up for each costs too much.
_GATHER_FROM, _GATHER_US = 16, 150
_TAG_BYTES, _VLAN_TAG, _VLAN_COUNT = 4, 0x8100 << 16, 4094
# Why ``cross`` returns.
TIME_OVER, MUST_PUT_IN, MUST_LOOK, CLOSED, MUST_BLOCK = range(5)
# In place of a bit: the packet is from a reassembler, and counts in ``unpassed``.
_REASSEMBLED: Final = -1


class _Owner(Record):
    """Where a packet inside belongs."""

    slot = word()  # its number
    bit = word()  # if it is a segment of a piece
    release = word()  # its entry in ``releases``


class _Copy(Record):
    headroom = room(LINE_BYTES)
    frame = room(PACKET_MAX)


class _Crossing(Record):
    queue = word()
    inside = word()
    bell = word()
    burst = word()
    entry = word()
    ring = word()
    marker = word()
    has_markers = word()
    timeout_us = word()
    has_writes = word()
    releases = word()  # 0 for none
    streams = word()  # likewise
    tags_reuses = word()
    next_slot = word()  # to put in
    next_release = word()  # its entry in ``releases``
    is_wanted = word()  # Python has work
    poll_s = word()
    poll_ns = word()
    polled = room(2 * POLL_BYTES)  # the bell, and the exit
    unpassed = words(SLOTS)  # by the first slot of a run: its reassembled packets that have not come out
    owners = room(INSIDE_MAX * _Owner.BYTES)
    copies = room(INSIDE_MAX * _Copy.BYTES, align=LINE_BYTES)


@inlined
def _owner(crossing: int, number: int) -> int:
    return crossing + _Crossing.owners + (number & (INSIDE_MAX - 1)) * _Owner.BYTES


@inlined
def _unpassed(crossing: int, slot_number: int) -> int:
    return crossing + _Crossing.unpassed + 8 * (slot_number & (SLOTS - 1))


@inlined
def _depth(crossing: int) -> int:
    inside = load64(crossing + _Crossing.inside)
    return load64(inside + NEXT) - load64(inside + FIRST)


@inlined
def _enter(crossing: int, fingerprint: int, size: int, bit: int, now_us: int) -> None:
    inside = load64(crossing + _Crossing.inside)
    owner = _owner(crossing, load64(inside + NEXT))
    store64(owner + _Owner.slot, load64(crossing + _Crossing.next_slot))
    store64(owner + _Owner.bit, bit)
    store64(owner + _Owner.release, load64(crossing + _Crossing.next_release))
    enter(inside, fingerprint, size, now_us)


@compiled
def admit(crossing: int, fingerprint: int, size: int, now_us: int) -> None:
    """Note that the packet of the next slot goes in; without ``size``, that it does not."""
    if size:
        _enter(crossing, fingerprint, size, 0, now_us)
    store64(crossing + _Crossing.next_slot, load64(crossing + _Crossing.next_slot) + 1)


@inlined
def _reuses(crossing: int) -> int:
    """Return how often the next slot's ports were used again after a release, if the function must be told."""
    return (
        load64(load64(crossing + _Crossing.releases) + ReleaseTable.reuses)
        if load64(crossing + _Crossing.tags_reuses)
        else 0
    )


@inlined
def _next_room(crossing: int) -> int:
    """Return where a copy of the next frame goes. A tag fits before it."""
    number = load64(load64(crossing + _Crossing.inside) + NEXT) & (INSIDE_MAX - 1)
    return crossing + _Crossing.copies + number * _Copy.BYTES + _Copy.frame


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
    put_frame(load64(crossing + _Crossing.burst), count, frame, size)


@inlined
def _put_piece(crossing: int, slot: int, count: int, now_us: int) -> int:
    """Add the segments of a piece to a burst of ``count`` frames; return the burst's new length."""
    frame, size, flags = slot + Slot.frame, load64(slot + Slot.size), load64(slot + Slot.flags)
    seen, present = load64(crossing + _Crossing.queue) + Queue.seen, 0
    for number in range(PIECE_SEGMENTS_MAX if read_plain(frame, size, seen) else 0):
        length = segment_bytes(frame, seen, flags, number)
        present |= 1 << number if length else 0
        if length <= PACKET_MAX and cut_segment(frame, size, seen, flags, number, _next_room(crossing)):
            put_copy(crossing, length, 1 << number, count, now_us)
            count += 1
    store64(slot + Slot.segment_verdicts, present)
    return count


@compiled
def put_reassembled(crossing: int, frame: int, size: int, first: int, now_us: int) -> int:
    """Put in a frame for the run at the next slot, from its segment ``first`` on.

    Returns:
        0 when all are in, or else one more than the segment that had no room.
    """
    seen, count, left = load64(crossing + _Crossing.streams) + Streams.seen, 0, 1
    store64(crossing + _Crossing.next_release, 0)
    while left and _depth(crossing) < INSIDE_MAX:
        copy = _next_room(crossing)
        left = cut_frame(seen, frame, size, first + count, copy)
        if left:
            _enter(crossing, copy, left, _REASSEMBLED, now_us)
            put_frame(load64(crossing + _Crossing.burst), count, copy, left)
            count += 1
    if count:
        send_frames(load64(crossing + _Crossing.burst), load64(crossing + _Crossing.entry), count)
    # A frame that is too long and cannot be cut never comes out.
    add64(_unpassed(crossing, load64(crossing + _Crossing.next_slot)), count if count or first or left else 1)
    return first + count + 1 if left else 0


@inlined
def _is_for_reassembler(crossing: int, slot: int) -> bool:
    streams = load64(crossing + _Crossing.streams)
    has_packet = streams != 0 and not load64(slot + Slot.flags) & (NIL | QUESTION)
    return has_packet and needs_reassembly(streams, slot + Slot.frame, load64(slot + Slot.size)) != 0


@inlined
def _skips(crossing: int, slot: int, at_ns: int) -> bool:
    """Whether a slot is done without the function: it has no packet, a probe, or one of a released connection."""
    flags, releases = load64(slot + Slot.flags), load64(crossing + _Crossing.releases)
    if flags & (NIL | QUESTION):
        return True
    entry = release_of(releases, slot + Slot.frame, load64(slot + Slot.size), at_ns) if releases else 0
    store64(crossing + _Crossing.next_release, entry)
    if entry == IS_RELEASED:
        store64(slot + Slot.verdict, KEPT)
        store64(slot + Slot.segment_verdicts, 0)
        store64(slot + Slot.done_ns, at_ns)
    elif flags & PROBE:
        store64(slot + Slot.flags, flags | NIL)
    return entry == IS_RELEASED or flags & PROBE != 0


@compiled
def put_in(crossing: int) -> int:
    """Put in what there is and has room, and a marker behind it; return whether Python must put in the next packet."""
    host, inside, burst = (
        load64(crossing + _Crossing.queue),
        load64(crossing + _Crossing.inside),
        load64(crossing + _Crossing.burst),
    )
    at_ns, end, marker = (
        now_ns(host + Queue.clock),
        load_shared(host + Queue.tail),
        load64(crossing + _Crossing.marker),
    )
    count = is_asked = 0
    while (
        load64(crossing + _Crossing.next_slot) < end and _depth(crossing) <= INSIDE_MAX - PIECE_SEGMENTS_MAX
    ):
        slot = slot_at(host, load64(crossing + _Crossing.next_slot))
        size, flags = load64(slot + Slot.size), load64(slot + Slot.flags)
        if _is_for_reassembler(crossing, slot):
            is_asked = 1
            break
        if not _skips(crossing, slot, at_ns):
            store64(slot + Slot.verdict, 0)
            if flags & PIECE:
                count = _put_piece(crossing, slot, count, at_ns // 1000)
            elif (
                load64(crossing + _Crossing.has_writes)
                or flags & HEADER_ONLY
                or not FRAME_MIN < size <= PACKET_MAX
            ):
                is_asked = 1
                break
            elif _reuses(crossing):
                memcpy(_next_room(crossing), slot + Slot.frame, size)
                put_copy(crossing, size, 0, count, at_ns // 1000)
                count += 1
            else:
                _enter(crossing, slot + Slot.frame, size, 0, at_ns // 1000)
                put_frame(burst, count, slot + Slot.frame, size)
                count += 1
        store64(crossing + _Crossing.next_slot, load64(crossing + _Crossing.next_slot) + 1)
    if load64(crossing + _Crossing.has_markers) and load64(marker + NUMBER_AT) != load64(inside + NEXT):
        store64(marker + NUMBER_AT, load64(inside + NEXT))
        put_frame(burst, count, marker, MARKER_BYTES)
        count += 1
    if count:
        send_frames(burst, load64(crossing + _Crossing.entry), count)
    return is_asked


@compiled
def settle(crossing: int, number: int, at_ns: int) -> None:
    """Note that the function has passed the packet with this number."""
    owner = _owner(crossing, number)
    slot = slot_at(load64(crossing + _Crossing.queue), load64(owner + _Owner.slot))
    store64(slot + Slot.done_ns, at_ns)
    if load64(owner + _Owner.bit) == _REASSEMBLED:
        add64(_unpassed(crossing, load64(owner + _Owner.slot)), -1)
        return
    store64(slot + Slot.verdict, KEPT)
    store64(slot + Slot.segment_verdicts, load64(slot + Slot.segment_verdicts) & ~load64(owner + _Owner.bit))
    if load64(owner + _Owner.release):
        count_passed(load64(owner + _Owner.release))


@inlined
def _note_drops(crossing: int, done: int, at_ns: int) -> None:
    """Keep the connections of the dropped packets among the newly finished slots from being released."""
    host = load64(crossing + _Crossing.queue)
    for number in range(load64(host + Queue.done), done):
        slot = slot_at(host, number)
        flags = load64(slot + Slot.flags)
        is_dropped = load64(slot + Slot.verdict) == 0 or (
            flags & PIECE != 0 and load64(slot + Slot.segment_verdicts) != 0
        )
        if is_dropped and not flags & (NIL | QUESTION):
            note_dropped(
                load64(crossing + _Crossing.releases), slot + Slot.frame, load64(slot + Slot.size), at_ns
            )


@compiled
def take_out(crossing: int) -> int:
    """Settle what came out, and hand back the slots that are done; return 0, or what Python must do first."""
    host, inside, ring = (
        load64(crossing + _Crossing.queue),
        load64(crossing + _Crossing.inside),
        load64(crossing + _Crossing.ring),
    )
    at_ns, count = now_ns(host + Queue.clock), receive(ring)
    while count:
        for number in range(load64(ring + FRAMES_DONE), count):
            frame, size = frame_at(ring, number), frame_size(ring, number)
            if size == MARKER_BYTES and memcmp(frame, load64(crossing + _Crossing.marker), NUMBER_AT) == 0:
                give_up(inside, load64(frame + NUMBER_AT), INFERRED_DROPS)
                continue
            found = -1 if load64(crossing + _Crossing.has_writes) else leave(inside, frame, size)
            if found < 0:
                leave_off(ring, number)
                return MUST_LOOK
            settle(crossing, found, at_ns)
        give_back(ring)
        count = receive(ring)
    if load64(crossing + _Crossing.timeout_us):
        expire(inside, at_ns // 1000 - load64(crossing + _Crossing.timeout_us))
    done = load64(
        _owner(crossing, load64(inside + FIRST)) + _Owner.slot
        if _depth(crossing)
        else crossing + _Crossing.next_slot
    )
    for number in range(load64(host + Queue.done), done if load64(crossing + _Crossing.streams) else 0):
        if load64(_unpassed(crossing, number)):
            return MUST_BLOCK
    if done != load64(host + Queue.done):
        if load64(crossing + _Crossing.releases):
            _note_drops(crossing, done, at_ns)
        answer(host, load64(crossing + _Crossing.bell), done)
    return 0


@inlined
def _wait(crossing: int, left_ns: int) -> int:
    """Sleep until there may be something to do; return whether the forwarder is still there."""
    host, depth = load64(crossing + _Crossing.queue), _depth(crossing)
    if depth >= _GATHER_FROM:
        usleep(_GATHER_US)
        return 1
    if not fall_asleep(host, load64(crossing + _Crossing.next_slot)):
        store64(crossing + _Crossing.poll_ns, min(left_ns, _TICK_NS if depth else 999_999_999))
        has_events = ppoll(crossing + _Crossing.polled, 2, crossing + _Crossing.poll_s, 0) > 0
        if (
            has_events
            and load16(crossing + _Crossing.polled + POLL_EVENTS_AT)
            and recv(load64(crossing + _Crossing.bell), host + Queue.bell + 8, 8, 0) <= 0
        ):
            return 0
    store64(host + Queue.is_asleep, 0)
    return 1


@compiled
def cross(crossing: int, until_ns: int) -> int:
    """Pass packets through the function until a time, or until Python has something to do; return why it ended."""
    while True:
        task = take_out(crossing)
        if task:
            return task
        if put_in(crossing):
            return MUST_PUT_IN
        task = take_out(crossing)  # a bridge has forwarded them already
        if task:
            return task
        left_ns = until_ns - now_ns(load64(crossing + _Crossing.queue) + Queue.clock)
        if left_ns <= 0:
            return TIME_OVER
        if not _wait(crossing, left_ns):
            return CLOSED
        if load_shared(crossing + _Crossing.is_wanted):
            store64(crossing + _Crossing.is_wanted, 0)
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
        self, host: int, bell: int, ports: Ports, releases: int, timeout_us: int, *, has_writes: bool
    ) -> None:
        self._memory = SharedMemory(_Crossing.BYTES)
        self.address, self.inside = self._memory.address, FifoIdentity()
        self._memory.fill(
            {
                _Crossing.queue: host,
                _Crossing.inside: self.inside.address,
                _Crossing.bell: bell,
                _Crossing.burst: ports.burst.address,
                _Crossing.entry: ports.entry.out,
                _Crossing.ring: ports.exit.ring,
                _Crossing.marker: ports.marker,
                _Crossing.has_markers: ports.has_markers,
                _Crossing.timeout_us: timeout_us,
                _Crossing.has_writes: has_writes,
                _Crossing.releases: releases,
                _Crossing.next_slot: ctypes.c_int64.from_address(host + Queue.done).value,
            }
        )
        self._memory.write(_Crossing.polled, poll_entries(bell, ports.fileno()))

    @property
    def next_slot(self) -> int:
        """The number of the slot that goes in next."""
        return self._memory.get(_Crossing.next_slot)

    def slot_of(self, number: int) -> int:
        """Return the number of the slot of a packet inside."""
        return self._memory.get(_owner(0, number) + _Owner.slot)

    def use_streams(self, streams: int) -> None:
        """Leave the packets that need reassembly to Python."""
        self._memory.set(_Crossing.streams, streams)

    def skip(self, count: int) -> None:
        """Go past slots whose packets are in."""
        self._memory.set(_Crossing.next_slot, self.next_slot + count)

    def take_unpassed(self, slot_number: int) -> int:
        """Return how many packets of the run at a slot were dropped, once none is inside, and forget them."""
        return self._memory.take(_unpassed(0, slot_number))

    def tag_reuses(self) -> None:
        """Show the function a connection that reuses released ports with a VLAN tag; this needs ``releases``."""
        self._memory.set(_Crossing.tags_reuses, 1)

    def interrupt(self) -> None:
        """Let ``cross`` return before it puts in more packets. Any thread may call this."""
        self._memory.set(_Crossing.is_wanted, 1)
