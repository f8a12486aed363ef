"""Frames that wait in the classifier while their stand-ins pass a route: a FIFO queue in a ring of bytes.

An empty queue starts again at its first byte, so light traffic touches little memory.
"""

from typing import Final

from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.memory import add64, load64, store64
from nfvportal.datapath.plane.records import LINE_BYTES, Record, room, word

SEGMENTS_MAX: Final = 128
NOT_DROPPED: Final = 254


class Parking(Record):
    """One queue."""

    oldest = word()
    newest = word()
    parked_count = word()
    unparked_count = word()
    entries = room(
        6 << 20, align=LINE_BYTES
    )  # more than the 4 MB that Linux lets one TCP sender have in flight


class Parked(Record):
    """One entry."""

    first_id = word()  # the packet IDs of its stand-ins
    last_id = word()
    returned = word()  # how many of them
    dropper = word()  # the NF that dropped one
    segments = word()
    flow = word()  # of a probe; else 0
    size = word()
    next = word()
    per_piece = word()  # segments; 0 if the frame has one verdict
    sent_ns = word()  # of a probe
    droppers = room(SEGMENTS_MAX)  # of each segment
    headroom = room(16)
    frame = room(0)


@inlined
def oldest(queue: int) -> int:
    """Return the oldest entry; 0 if there is none."""
    return load64(queue + Parking.oldest)


@inlined
def unpark(queue: int) -> None:
    """Remove the oldest entry. It can be read until the next ``room_for``."""
    store64(queue + Parking.oldest, load64(oldest(queue) + Parked.next))
    add64(queue + Parking.unparked_count, 1)


@inlined
def room_for(queue: int, size: int) -> int:
    """Return where the entry for a frame of this length would go; 0 if the queue is full."""
    first, last = oldest(queue), load64(queue + Parking.newest)
    if not first:
        return queue + Parking.entries
    entry = (last + Parked.frame + load64(last + Parked.size) + 63) & -64
    if last >= first:
        if entry + Parked.frame + size <= queue + Parking.BYTES:
            return entry
        entry = queue + Parking.entries
    return entry if entry + Parked.frame + size <= first else 0


@inlined
def park(queue: int, entry: int, size: int, first_id: int, last_id: int) -> None:
    """Append the entry that ``room_for`` returned. Its other numbers start at 0."""
    store64(entry + Parked.first_id, first_id)
    store64(entry + Parked.last_id, last_id)
    store64(entry + Parked.returned, 0)
    store64(entry + Parked.dropper, NOT_DROPPED)
    store64(entry + Parked.segments, 0)
    store64(entry + Parked.flow, 0)
    store64(entry + Parked.size, size)
    store64(entry + Parked.per_piece, 0)
    store64(entry + Parked.next, 0)
    add64(queue + Parking.parked_count, 1)
    store64(load64(queue + Parking.newest) + Parked.next if oldest(queue) else queue + Parking.oldest, entry)
    store64(queue + Parking.newest, entry)
