"""Packets from slots into a network function that is not ours, and from there back into their slots.

What is inside has the number of its slot. A packet counts as dropped until it comes out. Where it may be changed on the
way, or goes in otherwise than it lies in its slot, ``foreign_worker`` does the same in Python.
"""

from apps.chains.agent.fast.exits import HEADER_ONLY
from apps.chains.agent.fast.slots import (
    CLOCK,
    FATE,
    FLAGS,
    FRAME,
    KEPT,
    NIL,
    QUESTION,
    SIZE,
    TAIL,
    TIMES,
    slot_at,
)
from apps.chains.agent.foreign_space import FRAME_MIN, MARKER_BYTES, NUMBER_AT
from nfvportal.plane.bursts import put_frame, send_frames
from nfvportal.plane.fifo_identity import FIRST, INFERRED_DROPS, INSIDE_MAX, NEXT, enter, give_up, leave
from nfvportal.plane.frame_ring import frame_at, frame_size
from nfvportal.plane.jit.kernels import compiled
from nfvportal.plane.memory import load64, load_shared, store64
from nfvportal.plane.packet_socket import FRAME_MAX
from nfvportal.plane.system_calls import memcmp
from nfvportal.plane.waiting import now_ns


@compiled
def put_in(host: int, inside: int, burst: int, entry: int, marker: int, has_writes: int, now_us: int) -> int:
    """Put in what there is and has room, and a marker behind it; return whether Python must put in the next packet.

    Args:
        entry: descriptor to send by.
        marker: 0 where they do not pass.
        has_writes: whether Python puts in all.
    """
    number, end = load64(inside + NEXT), load64(inside + FIRST) + INSIDE_MAX
    end = min(end, load_shared(host + TAIL))
    count = is_asked = 0
    while number < end and not is_asked:
        slot = slot_at(host, number)
        size, flags = load64(slot + SIZE), load64(slot + FLAGS)
        if flags & (NIL | QUESTION):
            enter(inside, 0, 0, now_us)
        elif has_writes or flags & HEADER_ONLY or size <= FRAME_MIN or size > FRAME_MAX:
            is_asked = 1
        else:
            store64(slot + FATE, 0)
            enter(inside, slot + FRAME, size, now_us)
            put_frame(burst, count, slot + FRAME, size)
            count += 1
        number += 1
    if marker and load64(marker + NUMBER_AT) != load64(inside + NEXT):
        store64(marker + NUMBER_AT, load64(inside + NEXT))
        put_frame(burst, count, marker, MARKER_BYTES)
        count += 1
    send_frames(burst, entry, count)
    return is_asked


@compiled
def take_out(host: int, inside: int, ring: int, first: int, count: int, marker: int, has_writes: int) -> int:
    """Settle frames that came out; return the number of one that is no packet as it went in, or ``count``."""
    done_ns = now_ns(host + CLOCK)
    for number in range(first, count):
        frame, size = frame_at(ring, number), frame_size(ring, number)
        if size == MARKER_BYTES and memcmp(frame, marker, NUMBER_AT) == 0:
            give_up(inside, load64(frame + NUMBER_AT), INFERRED_DROPS)
            continue
        found = -1 if has_writes else leave(inside, frame, size)
        if found < 0:
            return number
        slot = slot_at(host, found)
        store64(slot + FATE, KEPT)
        store64(slot + TIMES, done_ns)
    return count
