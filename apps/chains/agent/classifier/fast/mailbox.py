"""Packet headers that the fast path leaves for Python, each with a number. What does not fit is discarded."""

import struct
from typing import Final

from nfvportal.plane.jit.kernels import inlined
from nfvportal.plane.long_frames import HEADERS_MAX
from nfvportal.plane.memory import load64, store64
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.system_calls import memcpy

COUNT, _CAPACITY, _ROWS = 0, 8, 16
_ROW: Final = struct.Struct(f"=qq{HEADERS_MAX}s")
_ROW_BYTES: Final = _ROW.size


@inlined
def post(mailbox: int, number: int, frame: int, size: int) -> None:
    """Add at most ``HEADERS_MAX`` bytes."""
    count = load64(mailbox + COUNT)
    if count < load64(mailbox + _CAPACITY):
        row = mailbox + _ROWS + count * _ROW_BYTES
        store64(row, number)
        store64(row + 8, size)
        memcpy(row + 16, frame, size)
        store64(mailbox + COUNT, count + 1)


class Mailbox:
    """``address``: what ``post`` takes."""

    def __init__(self, capacity: int) -> None:
        self._memory = SharedMemory(_ROWS + capacity * _ROW_BYTES)
        self.address = self._memory.address
        self._memory.write(_CAPACITY, struct.pack("=q", capacity))

    def take(self) -> list[tuple[int, bytes]]:
        """Remove and return everything, oldest first."""
        (count,) = struct.unpack("=q", self._memory.read(COUNT, 8))
        if not count:
            return []
        self._memory.write(COUNT, bytes(8))
        rows = _ROW.iter_unpack(self._memory.read(_ROWS, count * _ROW_BYTES))
        return [(number, frame[:size]) for number, size, frame in rows]
