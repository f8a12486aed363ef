"""A Raft member's durable state: one file of checksummed records, each made durable by one fsync.

| bytes | field |
|---|---|
| 4 | magic |
| 4 | size of the body |
| 4 | CRC-32 of the body, begun with the record's place in the file |
| | body: changes of the state, each after its size (4 bytes) |

A record is written once the one before is durable. So a broken one at the end was never acknowledged and is cut off,
while a whole one behind a broken one proves damage. The first record holds the number of the start and the whole state.
"""

import fcntl
import os
import struct
import time
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from apps.cluster.agent.raft.codec import decode_persist, encode_persist
from apps.cluster.engine.raft.protocol import LogSnapshot, Persist
from apps.cluster.engine.raft.state import PersistentState

MAGIC: Final = b"\xabRf1"
_RECORD: Final = struct.Struct("!4sII")
_SIZE: Final = struct.Struct("!I")
_START: Final = struct.Struct("!Q")


class DamagedLogError(Exception):
    """What was durable is no longer whole: this member must not vote, as it may have forgotten what it promised."""


class RaftDisk:
    """The state of one member in a directory that is its own.

    Args:
        folder: made where it is missing.
        members: the first members of a new cluster; none: a member that waits to be added. Only for a new directory.

    Attributes:
        state: what is durable.
        start: grows with each start, so that others tell this run's datagrams from recorded ones.

    Raises:
        DamagedLogError: the file is damaged in its middle.
        OSError: the directory cannot be written, or another process uses it.
    """

    def __init__(self, folder: Path, members: tuple[str, ...]) -> None:
        self.state = PersistentState(snapshot=LogSnapshot(members=members))
        self.start = 0
        self._path = folder / "raft.log"
        folder.mkdir(parents=True, exist_ok=True)
        # A second process would write a log of its own, and what the first acknowledges from then on would be lost.
        self._folder = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        fcntl.flock(self._folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if self._path.exists():
            self._load(self._path.read_bytes())
        # The clock only serves members whose directory was emptied; for all others the count is enough.
        self.start = max(self.start + 1, int(time.time()))
        self._file = -1
        self._size_bytes = 0
        self._rewrite()

    def save(self, changes: Sequence[Persist]) -> None:
        """Make changes durable, all by one fsync.

        Raises:
            OSError: the disk is full or broken. Nothing is known of these changes then: stop, and start again.
        """
        for change in changes:
            self.state.save(change)
        if any(change.snapshot is not None for change in changes):
            self._rewrite()
        else:
            self._append(_body(changes))

    def close(self) -> None:
        """Close the file, and let another process use the directory."""
        os.close(self._file)
        os.close(self._folder)

    def _load(self, data: bytes) -> None:
        at = 0
        while (body := _body_at(data, at)) is not None:
            if at == 0:
                (self.start,) = _START.unpack_from(body)
            for change in _changes(body[_START.size if at == 0 else 0 :]):
                self.state.save(change)
            at += _RECORD.size + len(body)
        is_damaged = at == 0
        torn_at = at
        while not is_damaged and (at := data.find(MAGIC, at + 1)) > 0:
            is_damaged = _body_at(data, at) is not None
        if is_damaged:
            raise DamagedLogError(
                f"{self._path} is damaged at byte {torn_at}. Remove this member and add it again."
            )

    def _rewrite(self) -> None:
        """Write the whole state to a new file that takes the old one's place at once."""
        state, new = self.state, self._path.with_suffix(".new")
        old, self._file = (
            self._file,
            os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600),
        )
        if old >= 0:
            os.close(old)
        self._size_bytes = 0
        whole = Persist(state.term, state.vote, tuple(state.entries), state.snapshot)
        self._append(_START.pack(self.start) + _body([whole]))
        new.replace(self._path)
        os.fsync(self._folder)

    def _append(self, body: bytes) -> None:
        record = _RECORD.pack(MAGIC, len(body), zlib.crc32(body, self._size_bytes & 0xFFFFFFFF)) + body
        left = memoryview(record)
        while left:
            left = left[os.write(self._file, left) :]
        os.fdatasync(self._file)
        self._size_bytes += len(record)


def _body(changes: Sequence[Persist]) -> bytes:
    encoded = [encode_persist(change) for change in changes]
    return b"".join(_SIZE.pack(len(change)) + change for change in encoded)


def _body_at(data: bytes, at: int) -> bytes | None:
    """Return the body of the record at this place; ``None``: there is no whole one."""
    if at + _RECORD.size > len(data):
        return None
    magic, size, checksum = _RECORD.unpack_from(data, at)
    body = data[at + _RECORD.size : at + _RECORD.size + size]
    is_whole = magic == MAGIC and len(body) == size and zlib.crc32(body, at & 0xFFFFFFFF) == checksum
    return body if is_whole else None


def _changes(body: bytes) -> Iterator[Persist]:
    at = 0
    while at < len(body):
        (size,) = _SIZE.unpack_from(body, at)
        at += _SIZE.size + size
        yield decode_persist(body[at - size : at])
