"""Memory that a process shares with those that it forks later: same addresses, and it outlives them.

With ``NFV_CHECK_BOUNDS=1``, as in the tests, each block ends at an inaccessible page and has another one before it.
A kernel that leaves its block then crashes at once.
"""

import ctypes
import mmap
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final, Self
from weakref import WeakSet

from nfvportal.datapath.plane.records import WORD_BYTES

_NO_ACCESS, _MAP_FIXED = 0, 0x10
_libc: Final = ctypes.CDLL(None, use_errno=True)
_libc.mmap.restype = ctypes.c_long
_open_groups: "list[MemoryGroup]" = []


class SharedMemory:
    """Zero-filled; only touched pages use memory. Python cannot reach beyond it.

    Args:
        size_bytes: at least 1.

    Attributes:
        address: of the first byte; valid as long as this object lives.
    """

    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes = -(-size_bytes // WORD_BYTES) * WORD_BYTES
        guard = mmap.PAGESIZE if os.environ.get("NFV_CHECK_BOUNDS") == "1" else 0
        start = guard and guard + -size_bytes % mmap.PAGESIZE
        mapping = mmap.mmap(-1, start + size_bytes + guard)
        first = ctypes.addressof(ctypes.c_char.from_buffer(mapping))
        self.address, self.pages = first + start, range(first, first + len(mapping))
        for page in (first, self.address + size_bytes) if guard else ():
            _libc.mprotect(ctypes.c_long(page), ctypes.c_long(guard), _NO_ACCESS)
        self._bytes = memoryview(mapping)[start : start + size_bytes]
        self._words = self._bytes.cast("q")
        if _open_groups:
            _open_groups[-1].members.add(self)

    def read(self, at: int, size: int) -> bytes:
        """Return bytes from an offset on."""
        return self._bytes[at : at + size].tobytes()

    def write(self, at: int, data: bytes) -> None:
        """Put bytes at an offset."""
        self._bytes[at : at + len(data)] = data

    def get(self, at: int) -> int:
        """Return the word at an offset."""
        return self._words[at // WORD_BYTES]

    def set(self, at: int, value: int) -> None:
        """Write a word."""
        self._words[at // WORD_BYTES] = value

    def take(self, at: int) -> int:
        """Return a word, and reset it to 0."""
        value = self.get(at)
        self.set(at, 0)
        return value

    def get_array(self, at: int, count: int) -> list[int]:
        """Return words from an offset on."""
        return self._words[at // WORD_BYTES : at // WORD_BYTES + count].tolist()

    def fill(self, fields: Mapping[int, int], at: int = 0) -> None:
        """Write fields of the record at an offset."""
        for field, value in fields.items():
            self._words[(at + field) // WORD_BYTES] = value


class MemoryGroup:
    """The shared memory that one child process may use: all that is created inside ``with group``."""

    def __init__(self) -> None:
        self.members: WeakSet[SharedMemory] = WeakSet()

    def __enter__(self) -> Self:
        _open_groups.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        _open_groups.pop()

    def holder_of(self, address: int, size: int) -> SharedMemory | None:
        """Return the member in which some bytes lie."""
        return next(
            (one for one in self.members if 0 <= address - one.address <= one.size_bytes - size), None
        )

    def unmap_others(self) -> None:
        """Give up all other writable shared mappings of this process, packet rings too. Their addresses stay taken."""
        own = [one.pages for one in self.members]
        flags = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | _MAP_FIXED
        for other in list(writable_shared_mappings()):
            if not any(other.start in pages for pages in own):
                words = other.start, len(other), _NO_ACCESS, flags, -1, 0
                if _libc.mmap(*map(ctypes.c_long, words)) != other.start:
                    raise OSError(ctypes.get_errno(), "cannot unmap shared memory")


def writable_shared_mappings() -> Iterator[range]:
    """Yield the addresses of this process's mappings through which it can change another's memory."""
    for line in Path("/proc/self/maps").read_bytes().splitlines():
        span, access, _ = line.split(maxsplit=2)
        if access == b"rw-s":
            yield range(*(int(end, 16) for end in span.split(b"-")))
