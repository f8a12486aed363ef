"""One direction of an emulated link: what leaves when. Pure; times are given, random numbers follow from a seed.

A frame that arrives is lost at random, or dropped because the queue is full, or waits. One frame at a time is sent at
the link's rate, priority frames first (a frame being sent is never interrupted); the last bit then travels for the
one-way delay. Frames of one lane never overtake each other, also when the delay shrinks.

    state       offer                     arrived(now)
    open        lost | queue full | kept  frames whose last bit has arrived
    blocked     dropped                   none; what was under way when it was blocked is gone

A recorded link has no rate but a list of times, at each of which it carries the bytes of one full frame. What nobody
uses then is gone, as on the air.

Runs as Python and as machine code: see ``plane.jit``. Each frame has a slot, which is in one list at a time: the
free ones, one of the two lanes, or those that fly.
"""

from ctypes import Structure, c_double, c_int64
from typing import Any, Final

from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.lab.topology import LinkShape
from nfvportal.lab.traces import FRAME_BYTES

NEVER_S: Final = float("inf")
NONE: Final = -1
# The lists.
FREE, BULK, PRIORITY, FLYING = range(4)
COUNTERS: Final = (
    "frames_in", "bytes_in", "frames_out", "bytes_out", "lost_random", "lost_queue", "lost_blocked",
)  # fmt: skip
# Of a linear congruential generator (Knuth, The Art of Computer Programming 2, 3.3.4): the low 63 bits.
_FACTOR, _SUMMAND, _BITS = 6_364_136_223_846_793_005, 1_442_695_040_888_963_407, (1 << 63) - 1


class Direction(Structure):
    """The state of a direction; all zero but for what ``open_direction`` sets."""

    _fields_ = (
        ("seconds_per_byte", c_double),
        ("delay_s", c_double),
        ("loss_ratio", c_double),
        ("queue_bytes_max", c_int64),
        ("is_blocked", c_int64),
        ("free_at_s", c_double),  # when the next frame can be sent
        ("random", c_int64),
        # The recording: how many of its times count (0: none), when it began, which time is next and what it has left.
        ("time_count", c_int64),
        ("began_at_s", c_double),
        ("next_time", c_int64),
        ("left_bytes", c_int64),
        ("unused_slot", c_int64),  # none was used from here on
        ("end_slot", c_int64),
        ("first", c_int64 * 4),
        ("last", c_int64 * 4),
        ("bytes", c_int64 * 4),
        *((name, c_int64) for name in COUNTERS),
    )


class Slot(Structure):
    """The place of a frame."""

    _fields_ = (("next", c_int64), ("size_bytes", c_int64), ("due_s", c_double))


def open_direction(link: Any, first_slot: int, slot_count: int, seed: int, now_s: float) -> None:
    """Open a direction that is all zero; ``reshape`` gives it a shape.

    Args:
        first_slot, slot_count: the slots that are its own.
    """
    for name in (FREE, BULK, PRIORITY, FLYING):
        link.first[name] = NONE
    link.unused_slot, link.end_slot = first_slot, first_slot + slot_count
    link.random = seed
    link.began_at_s, link.left_bytes = now_s, FRAME_BYTES


def reshape(link: Any, slots: Any, times_ms: Any, shape: LinkShape, is_blocked: bool, now_s: float) -> None:
    """Change the shape for frames whose sending starts from now on; cut or heal the direction.

    A cut loses everything that is queued or under way. A recording goes on meanwhile.
    """
    advance(link, slots, times_ms, now_s)
    link.seconds_per_byte = 8.0 / shape.rate_bps if shape.rate_bps else 0.0
    link.delay_s = shape.delay_ms / 1000.0
    link.loss_ratio = shape.loss_ratio
    link.queue_bytes_max = shape.queue_bytes
    link.time_count = len(times_ms) if shape.trace else 0
    if is_blocked and not link.is_blocked:
        for name in (BULK, PRIORITY, FLYING):
            while link.first[name] != NONE:
                put_free(link, slots, take_first(link, slots, name))
                link.lost_blocked += 1
        link.free_at_s = now_s
    link.is_blocked = is_blocked


@inlined
def append(link: Any, slots: Any, name: int, slot: int) -> None:
    """Put a slot at the end of a list."""
    slots[slot].next = NONE
    if link.first[name] == NONE:
        link.first[name] = slot
    else:
        slots[link.last[name]].next = slot
    link.last[name] = slot
    link.bytes[name] += slots[slot].size_bytes


@inlined
def take_first(link: Any, slots: Any, name: int) -> Any:
    """Take the first slot out of a list that has one."""
    slot = link.first[name]
    link.first[name] = slots[slot].next
    link.bytes[name] -= slots[slot].size_bytes
    return slot


@inlined
def take_free(link: Any, slots: Any) -> Any:
    """Take a free slot; ``NONE`` if there is none."""
    slot = link.first[FREE]
    if slot != NONE:
        link.first[FREE] = slots[slot].next
    elif link.unused_slot < link.end_slot:
        slot = link.unused_slot
        link.unused_slot += 1
    return slot


@inlined
def put_free(link: Any, slots: Any, slot: int) -> None:
    """Give a slot back. The last one is used first: it is still in the processor's cache."""
    slots[slot].next = link.first[FREE]
    link.first[FREE] = slot


@inlined
def time_s(link: Any, times_ms: Any) -> Any:
    """Return when the recorded link next carries something."""
    rounds = link.next_time // link.time_count
    at_ms = times_ms[link.next_time - rounds * link.time_count] + rounds * times_ms[link.time_count - 1]
    return link.began_at_s + at_ms / 1000.0


@inlined
def seek(link: Any, times_ms: Any, now_s: float) -> None:
    """Go on to the recording's first time that is not before now. Complexity: O(log times)."""
    length_ms = times_ms[link.time_count - 1]
    now_ms = (now_s - link.began_at_s) * 1000.0
    rounds = int(now_ms / length_ms)
    low, high = 0, link.time_count
    while low < high:
        middle = (low + high) // 2
        if times_ms[middle] < now_ms - rounds * length_ms:
            low = middle + 1
        else:
            high = middle
    link.next_time = rounds * link.time_count + low
    link.left_bytes = FRAME_BYTES


@inlined
def sent_at_s(link: Any, times_ms: Any, start_s: float, size_bytes: int) -> Any:
    """Return when the last bit of a frame is sent whose turn comes at ``start_s``."""
    if link.time_count == 0:
        return start_s + size_bytes * link.seconds_per_byte
    if time_s(link, times_ms) < start_s:
        seek(link, times_ms, start_s)
    while size_bytes > link.left_bytes:
        size_bytes -= link.left_bytes
        link.next_time += 1
        link.left_bytes = FRAME_BYTES
    link.left_bytes -= size_bytes
    return time_s(link, times_ms)


@inlined
def begin(link: Any, slots: Any, times_ms: Any, start_s: float, slot: int) -> None:
    """Begin to send a frame."""
    link.free_at_s = sent_at_s(link, times_ms, start_s, slots[slot].size_bytes)
    # First in, first out: a frame with a shorter delay waits for those ahead of it.
    slots[slot].due_s = link.free_at_s + link.delay_s
    append(link, slots, FLYING, slot)


@inlined
def advance(link: Any, slots: Any, times_ms: Any, now_s: float) -> None:
    """Begin to send every frame whose turn came by now."""
    while link.free_at_s <= now_s:
        lane = PRIORITY if link.first[PRIORITY] != NONE else BULK
        if link.first[lane] == NONE:
            return
        begin(link, slots, times_ms, link.free_at_s, take_first(link, slots, lane))


@inlined
def is_lost(link: Any) -> Any:
    """Draw whether a frame is lost at random."""
    if link.loss_ratio == 0:
        return False
    link.random = (link.random * _FACTOR + _SUMMAND) & _BITS
    return (link.random >> 10) * 2.0**-53 < link.loss_ratio


@inlined
def offer(link: Any, slots: Any, times_ms: Any, now_s: float, slot: int, is_priority: bool) -> bool:
    """Take the frame in a slot, which arrives now; False if it was lost or dropped, and the slot is free again.

    Times must never go back. Complexity: O(1) amortised.
    """
    size_bytes = slots[slot].size_bytes
    link.frames_in += 1
    link.bytes_in += size_bytes
    # Each lane has the whole queue to itself: bulk traffic never pushes a probe out.
    lane = PRIORITY if is_priority else BULK
    if link.is_blocked:
        link.lost_blocked += 1
    elif is_lost(link):
        link.lost_random += 1
    else:
        advance(link, slots, times_ms, now_s)
        if link.free_at_s <= now_s:
            begin(link, slots, times_ms, now_s, slot)
            return True
        if link.bytes[lane] + size_bytes <= link.queue_bytes_max:
            append(link, slots, lane, slot)
            return True
        link.lost_queue += 1
    put_free(link, slots, slot)
    return False


@inlined
def arrived(link: Any, slots: Any, times_ms: Any, now_s: float) -> Any:
    """Take out the first frame whose last bit has arrived, or return ``NONE``; the caller frees its slot."""
    advance(link, slots, times_ms, now_s)
    if link.first[FLYING] == NONE or slots[link.first[FLYING]].due_s > now_s:
        return NONE
    slot = take_first(link, slots, FLYING)
    link.frames_out += 1
    link.bytes_out += slots[slot].size_bytes
    return slot


@inlined
def next_at_s(link: Any, slots: Any) -> Any:
    """Return when the next frame arrives; ``NEVER_S`` if none is under way.

    Whenever frames wait, one is being sent, and that one flies already.
    """
    return NEVER_S if link.first[FLYING] == NONE else slots[link.first[FLYING]].due_s
