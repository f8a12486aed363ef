"""Gives any source of bytes the interface of a file."""

import io
import os
from collections.abc import Callable
from typing import Any


class PositionReader(io.RawIOBase):
    """A seekable raw stream.

    Args:
        read_at: ``(position, size_bytes) -> bytes``; it may return fewer bytes, and is not called beyond the end.
        on_close: releases the source.
    """

    def __init__(
        self,
        read_at: Callable[[int, int], bytes],
        size_bytes: int,
        on_close: Callable[[], None] = lambda: None,
    ) -> None:
        self._read_at = read_at
        self._size_bytes = size_bytes
        self._on_close = on_close
        self._position = 0

    def readable(self) -> bool:
        """Always."""
        return True

    def seekable(self) -> bool:
        """Always."""
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Move to a position, and return it."""
        origins = {os.SEEK_SET: 0, os.SEEK_CUR: self._position, os.SEEK_END: self._size_bytes}
        if origins[whence] + offset < 0:
            raise ValueError("negative seek position")
        self._position = origins[whence] + offset
        return self._position

    def readinto(self, buffer: Any) -> int:
        """Read into a buffer; return the number of bytes, 0 at the end."""
        target = memoryview(buffer).cast("B")
        if self._position >= self._size_bytes:
            return 0
        data = self._read_at(self._position, len(target))
        target[: len(data)] = data
        self._position += len(data)
        return len(data)

    def close(self) -> None:
        """Release the source."""
        if not self.closed:
            self._on_close()
        super().close()
