"""Frames that wait in the classifier while their stand-ins pass a route: a FIFO queue in a ring of bytes.

    queue    the oldest entry and the newest, then the entries
    entry    the words below, then the frame

An empty queue starts again at its first byte, so light traffic touches little memory.
"""

from typing import Final

from nfvportal.plane.jit.kernels import inlined
from nfvportal.plane.memory import add64, load64, store64

# More than the 4 MB that Linux lets one TCP sender have in flight.
QUEUE_BYTES: Final = 6 << 20
# Also how many entries it has had, and how many of those have left.
_OLDEST, _NEWEST, PARKED_COUNT, UNPARKED_COUNT, _ENTRIES = 0, 8, 16, 24, 64
# The packet ids of its stand-ins, how many returned, the NF that dropped one, and its segments; a probe has a token.
FIRST_PIECE, LAST_PIECE, RETURNED, DROPPER, SEGMENTS, TOKEN, SIZE, _NEXT = range(0, 64, 8)
# The segments per piece, or 0 if the frame has one verdict; when a probe was sent; then who dropped each segment.
PER_PIECE, SENT_NS, DROPPERS = 64, 72, 80
SEGMENTS_MAX: Final = 128
FRAME: Final = DROPPERS + SEGMENTS_MAX + 16
NOT_DROPPED: Final = 254


@inlined
def oldest(queue: int) -> int:
    """Return the oldest entry; 0 if there is none."""
    return load64(queue + _OLDEST)


@inlined
def unpark(queue: int) -> None:
    """Remove the oldest entry. It can be read until the next ``room_for``."""
    store64(queue + _OLDEST, load64(oldest(queue) + _NEXT))
    add64(queue + UNPARKED_COUNT, 1)


@inlined
def room_for(queue: int, size: int) -> int:
    """Return where the entry for a frame of this length would go; 0 if the queue is full."""
    first, last = oldest(queue), load64(queue + _NEWEST)
    if not first:
        return queue + _ENTRIES
    entry = (last + FRAME + load64(last + SIZE) + 63) & -64
    if last >= first:
        if entry + FRAME + size <= queue + QUEUE_BYTES:
            return entry
        entry = queue + _ENTRIES
    return entry if entry + FRAME + size <= first else 0


@inlined
def park(queue: int, entry: int, size: int, first_id: int, pieces: int, segments: int, token: int) -> None:
    """Append the entry that ``room_for`` returned."""
    store64(entry + FIRST_PIECE, first_id)
    store64(entry + LAST_PIECE, first_id + pieces - 1)
    store64(entry + RETURNED, 0)
    store64(entry + DROPPER, NOT_DROPPED)
    store64(entry + SEGMENTS, segments)
    store64(entry + TOKEN, token)
    store64(entry + SIZE, size)
    store64(entry + PER_PIECE, 0)
    store64(entry + _NEXT, 0)
    add64(queue + PARKED_COUNT, 1)
    store64(load64(queue + _NEWEST) + _NEXT if oldest(queue) else queue + _OLDEST, entry)
    store64(queue + _NEWEST, entry)
