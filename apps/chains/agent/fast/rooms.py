"""Where the packets of a long queue lie: each has room for a jumbo frame, but memory is taken only where it is touched.

Rooms begin near the start of a page, so that a frame of 1,500 bytes touches one page, and at different cache lines, so
that they do not crowd the same sets of the cache.
"""

from typing import Final

from nfvportal.datapath.plane.jit.kernels import inlined

# Only the layout depends on this. With larger pages, rooms share them.
PAGE_BYTES: Final = 4096
ROOM_STRIDE: Final = 3 * PAGE_BYTES
_LINE_BYTES, _LINES = 64, 32
ROOM_BYTES: Final = ROOM_STRIDE - _LINES * _LINE_BYTES


@inlined
def room_at(number: int) -> int:
    """Return the offset of a room from the first, which begins a page."""
    return number * ROOM_STRIDE + (number & (_LINES - 1)) * _LINE_BYTES
