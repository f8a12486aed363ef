"""Decompresses gzip, zstd, lz4, xz and bzip2 as a stream, in bounded memory. The content selects the format."""

import io
import re
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, BinaryIO, Final, Protocol

from nfvportal.common.errors import InvalidInputError

HEAD_BYTES: Final = 4096
# Small steps, because a decompressor that fails discards the output of its last call.
_INPUT_BYTES: Final = 16 * 1024
_OUTPUT_BYTES: Final = 64 * 1024
# zstd has no output limit per call; 4 bytes of input expand to at most 128 KiB.
_ZSTD_INPUT_BYTES: Final = 1024
_WINDOW_MAX_BYTES: Final = 256 * 2**20
_LAYERS_MAX: Final = 2  # a download can add gzip to a compressed file


class DamagedStreamError(EOFError):
    """Compressed data is truncated or corrupt. The data before the damage has been returned."""


class Stream(io.RawIOBase):
    """A readable stream with its first bytes available for inspection. Closing it leaves its source open.

    Attributes:
        head: the first ``HEAD_BYTES`` bytes, or all if there are fewer.
    """

    def __init__(self, readinto: Callable[[Any], int | None]) -> None:
        self._readinto = readinto
        self._damage: DamagedStreamError | None = None
        head, size = memoryview(bytearray(HEAD_BYTES)), 0
        try:
            while size < HEAD_BYTES and (count := readinto(head[size:])):
                size += count
        except DamagedStreamError as error:
            if not size:
                raise
            self._damage = error
        self.head = bytes(head[:size])
        self._unread_head = io.BytesIO(self.head)

    def readable(self) -> bool:
        """Return true."""
        return True

    def readinto(self, buffer: Any, /) -> int:
        """Fill a part of the buffer and return the number of bytes; 0 at the end."""
        if count := self._unread_head.readinto(buffer):
            return count
        if self._damage:
            raise self._damage
        return self._readinto(buffer) or 0


class _Decompressor(Protocol):
    """The interface of ``bz2``, ``lzma`` and ``lz4.frame`` for one compressed stream."""

    @property
    def eof(self) -> bool: ...
    @property
    def needs_input(self) -> bool: ...
    @property
    def unused_data(self) -> bytes | None: ...
    def decompress(self, data: bytes, max_length: int) -> bytes: ...


class _Gzip:
    def __init__(self) -> None:
        self._inner = zlib.decompressobj(16 + zlib.MAX_WBITS)
        self.eof, self.needs_input, self.unused_data = False, True, b""

    def decompress(self, data: bytes, max_length: int) -> bytes:
        inner = self._inner
        output = inner.decompress(inner.unconsumed_tail + data, max_length)
        self.eof, self.needs_input, self.unused_data = inner.eof, not inner.unconsumed_tail, inner.unused_data
        return output


class _Zstd:
    def __init__(self) -> None:
        import zstandard

        self._inner = zstandard.ZstdDecompressor(max_window_size=_WINDOW_MAX_BYTES).decompressobj()
        self._pending = b""
        self.eof, self.needs_input, self.unused_data = False, True, b""

    def decompress(self, data: bytes, max_length: int) -> bytes:
        data = self._pending + data
        output = self._inner.decompress(data[:_ZSTD_INPUT_BYTES])
        self._pending = data[_ZSTD_INPUT_BYTES:]
        self.eof, self.needs_input = self._inner.eof, not self._pending
        if self.eof:
            self.unused_data = self._inner.unused_data + self._pending
        return output


def _lz4() -> _Decompressor:
    try:
        import lz4.frame
    except ImportError:
        raise InvalidInputError(
            "file", "is compressed with lz4, whose Python package is not installed; decompress it with lz4 -d"
        ) from None
    decompressor: _Decompressor = lz4.frame.LZ4FrameDecompressor()
    return decompressor


def _xz() -> _Decompressor:
    import lzma

    return lzma.LZMADecompressor(memlimit=_WINDOW_MAX_BYTES)


def _bzip2() -> _Decompressor:
    import bz2

    return bz2.BZ2Decompressor()


@dataclass(frozen=True, slots=True)
class _Format:
    name: str
    signature: bytes
    decompressor: Callable[[], _Decompressor]


_FORMATS: Final = (
    _Format("gzip", rb"\x1f\x8b", _Gzip),
    _Format(
        "zstd", rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18", _Zstd
    ),  # pzstd starts with a skippable frame
    _Format("lz4", rb"\x04\x22\x4d\x18", _lz4),
    _Format("xz", rb"\xfd7zXZ\x00", _xz),
    _Format("bzip2", rb"BZh[1-9]", _bzip2),
)


class _Expander:
    """Reads the output of all concatenated streams of a file."""

    def __init__(self, source: Stream, format_: _Format, max_bytes: int) -> None:
        self._source = source
        self._format = format_
        self._max_bytes = max_bytes
        self._size_bytes = 0
        self._pieces = self._expand()
        self._piece = io.BytesIO()

    def readinto(self, buffer: Any) -> int:
        while not (count := self._piece.readinto(buffer)):
            if (piece := next(self._pieces, None)) is None:
                return 0
            self._size_bytes += len(piece)
            if self._size_bytes > self._max_bytes:
                limit = f"{self._max_bytes / 2**30:.4g} GiB"
                raise InvalidInputError(
                    "file", f"decompresses to more than {limit}; split it into smaller files"
                )
            self._piece = io.BytesIO(piece)
        return count

    def _expand(self) -> Iterator[bytes]:
        data = b""
        while data or (data := self._source.read(_INPUT_BYTES)):
            if not (data := data.lstrip(b"\x00")):  # padding between streams
                continue
            decompressor = self._format.decompressor()
            yield self._step(decompressor, data)
            while not decompressor.eof:
                is_waiting = decompressor.needs_input
                data = self._source.read(_INPUT_BYTES) if is_waiting else b""
                piece = self._step(decompressor, data)
                if is_waiting and not (data or piece or decompressor.eof):
                    raise DamagedStreamError(f"is a truncated {self._format.name} file")
                yield piece
            data = decompressor.unused_data or b""

    def _step(self, decompressor: _Decompressor, data: bytes) -> bytes:
        try:
            return decompressor.decompress(data, _OUTPUT_BYTES)
        except Exception as error:  # each library has its own error class
            raise DamagedStreamError(f"cannot be decompressed as {self._format.name}: {error}") from error


def open_expanded(file: BinaryIO, max_bytes: int) -> Stream:
    """Return a file's content, decompressed if it is compressed. The file need not be seekable.

    This function and the stream's ``read`` and ``readinto`` raise the same errors.

    Args:
        max_bytes: limits decompressed data only.

    Raises:
        InvalidInputError: ``file``: the data decompresses to more than ``max_bytes``.
        DamagedStreamError: the compressed data is truncated or corrupt.
    """
    stream = Stream(file.readinto)  # type: ignore[attr-defined]  # all binary files have it
    for _ in range(_LAYERS_MAX):
        if found := next((one for one in _FORMATS if re.match(one.signature, stream.head)), None):
            stream = Stream(_Expander(stream, found, max_bytes).readinto)
    return stream
