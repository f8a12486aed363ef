"""Puts the bytes of one direction in order, and removes duplicates."""

from bisect import bisect_left, bisect_right
from typing import Final

# What Python needs for a chunk besides its bytes, so that tiny segments count against the memory limit too.
CHUNK_OVERHEAD_BYTES: Final = 96


class ReorderBuffer:
    """Bytes by their offset in the stream. Released bytes stay until ``forget``, to be compared with retransmissions.

    Attributes:
        next: offset of the first byte that was not released.
        size_bytes: memory in use.
    """

    __slots__ = ("_chunks", "_starts", "next", "size_bytes")

    def __init__(self) -> None:
        self.next = self.size_bytes = 0
        self._starts: list[int] = []
        self._chunks: list[bytes] = []

    @property
    def gap_end(self) -> int | None:
        """Offset of the first byte that waits behind a gap; ``None`` if there is none."""
        if not self._starts or self._starts[-1] < self.next:
            return None
        return self._starts[bisect_left(self._starts, self.next)]

    def add(self, offset: int, data: bytes) -> int | None:
        """Store bytes; return how many are new, or ``None`` if they differ from stored ones, which then stay."""
        starts, chunks, end = self._starts, self._chunks, offset + len(data)
        holes, at = [], max(offset, self.next)
        index = max(bisect_right(starts, offset) - 1, 0)
        while index < len(starts) and starts[index] < end:
            start, chunk = starts[index], chunks[index]
            if start + len(chunk) > offset:
                low, high = max(start, offset), min(start + len(chunk), end)
                if chunk[low - start : high - start] != data[low - offset : high - offset]:
                    return None
                if at < low:
                    holes.append((index, at, low))
                at = max(at, high)
            index += 1
        if at < end:
            holes.append((index, at, end))
        new_bytes = 0
        for index, low, high in reversed(holes):
            starts.insert(index, low)
            chunks.insert(index, data[low - offset : high - offset])
            new_bytes += high - low
        self.size_bytes += new_bytes + CHUNK_OVERHEAD_BYTES * len(holes)
        return new_bytes

    def release(self) -> list[tuple[int, bytes]]:
        """Return offset and bytes of the chunks that are now in order."""
        released = []
        index = bisect_left(self._starts, self.next)
        while index < len(self._starts) and self._starts[index] == self.next:
            released.append((self.next, self._chunks[index]))
            self.next += len(self._chunks[index])
            index += 1
        return released

    def forget(self, offset: int) -> None:
        """Free the chunks that end at or before an offset."""
        count = bisect_left(self._starts, offset)
        if count and self._starts[count - 1] + len(self._chunks[count - 1]) > offset:
            count -= 1
        self.size_bytes -= sum(map(len, self._chunks[:count])) + CHUNK_OVERHEAD_BYTES * count
        del self._starts[:count], self._chunks[:count]

    def clear(self) -> None:
        """Free all chunks."""
        self._starts, self._chunks, self.size_bytes = [], [], 0
