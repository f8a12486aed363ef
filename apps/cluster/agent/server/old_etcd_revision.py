"""Raises the revision of a restored database for etcd before 3.4.27 and 3.5.10, whose tools cannot.

etcd starts at the revision of its last compaction if no key is newer, so this records a compaction. The database is a
bbolt file. A new root page with the changed bucket is appended, and the file's older meta page is pointed to it.
"""

import os
import struct
from collections.abc import Mapping
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

_PAGE: Final = struct.Struct("=QHHI")  # number, flags, entries, further pages
_META: Final = struct.Struct("=IIIIQQQQQ")
_BUCKET: Final = struct.Struct("=QQ")  # root page, or 0 if that page follows inline; a counter
_BRANCH_ENTRY: Final = struct.Struct("=IIQ")  # offset and size of the key, child page
_LEAF_ENTRY: Final = struct.Struct("=IIII")  # flags, offset and size of the key, size of the value
_REVISION: Final = struct.Struct("!QcQ")
_FORMAT: Final = 0xED0CDAED, 2
_BRANCH, _LEAF = 1, 2
_NO_FREE_LIST: Final = 2**64 - 1  # bbolt then scans for unused pages, and so finds those replaced here
_Entries = Mapping[bytes, tuple[int, bytes]]  # key -> flags and value


class _Meta(NamedTuple):
    magic: int
    version: int
    page_bytes: int
    flags: int
    root: int
    counter: int
    free_list: int
    page_count: int
    transaction: int


def revision_raise(database: Path, revision: int) -> None:
    """Make etcd continue from at least this revision, without history. The database must not be open.

    Raises:
        OSError: the file cannot be written, or is not such a database.
    """
    with database.open("r+b") as file:
        try:
            meta = _newest_meta(file)
            buckets = dict(_entries(file, meta, _page(file, meta, meta.root)))
            flags, bucket = buckets[b"meta"]
            root, counter = _BUCKET.unpack_from(bucket)
            notes = dict(_entries(file, meta, _page(file, meta, root) if root else bucket[_BUCKET.size :]))
        except (struct.error, KeyError, ValueError) as error:
            raise OSError("its database has an unknown format: install etcd 3.5.10 or newer") from error
        notes[b"finishedCompactRev"] = 0, _REVISION.pack(revision, b"_", 0)
        buckets[b"meta"] = flags, _BUCKET.pack(0, counter) + _leaf(notes, 0, meta.page_bytes)
        _commit(file, meta, _leaf(buckets, meta.page_count, meta.page_bytes))


def _newest_meta(file: BinaryIO) -> _Meta:
    valid, offset = [], 0
    for _ in range(2):
        raw = os.pread(file.fileno(), _META.size + 8, offset + _PAGE.size)
        meta = _Meta(*_META.unpack_from(raw))
        if meta[:2] == _FORMAT and raw == _with_checksum(meta):
            valid.append(meta)
        offset = meta.page_bytes
    return max(valid, key=lambda one: one.transaction)


def _with_checksum(meta: _Meta) -> bytes:
    """Append the 64-bit FNV-1a hash."""
    raw, digest = _META.pack(*meta), 0xCBF29CE484222325
    for byte in raw:
        digest = (digest ^ byte) * 0x100000001B3 % 2**64
    return raw + struct.pack("=Q", digest)


def _page(file: BinaryIO, meta: _Meta, number: int) -> bytes:
    offset = number * meta.page_bytes
    further_count = _PAGE.unpack(os.pread(file.fileno(), _PAGE.size, offset))[-1]
    return os.pread(file.fileno(), (1 + further_count) * meta.page_bytes, offset)


def _entries(file: BinaryIO, meta: _Meta, page: bytes) -> _Entries:
    """Return all entries of the tree below a page."""
    _, kind, count, _ = _PAGE.unpack_from(page)
    entries: dict[bytes, tuple[int, bytes]] = {}
    for at in range(_PAGE.size, _PAGE.size + count * _LEAF_ENTRY.size, _LEAF_ENTRY.size):
        if kind == _BRANCH:
            entries |= _entries(file, meta, _page(file, meta, _BRANCH_ENTRY.unpack_from(page, at)[-1]))
        else:
            flags, offset, key_bytes, value_bytes = _LEAF_ENTRY.unpack_from(page, at)
            value_at = at + offset + key_bytes
            entries[page[at + offset : value_at]] = flags, page[value_at : value_at + value_bytes]
    return entries


def _leaf(entries: _Entries, number: int, page_bytes: int) -> bytes:
    """Return one page with all entries; it may be longer than ``page_bytes``."""
    index = content = b""
    for key, (flags, value) in sorted(entries.items()):
        offset = len(entries) * _LEAF_ENTRY.size - len(index) + len(content)
        index += _LEAF_ENTRY.pack(flags, offset, len(key), len(value))
        content += key + value
    further_count = (_PAGE.size + len(index) + len(content) - 1) // page_bytes
    return _PAGE.pack(number, _LEAF, len(entries), further_count) + index + content


def _commit(file: BinaryIO, meta: _Meta, root: bytes) -> None:
    count = 1 + _PAGE.unpack_from(root)[-1]
    file.seek(meta.page_count * meta.page_bytes)
    file.write(root.ljust(count * meta.page_bytes, b"\0"))
    changed = meta._replace(
        root=meta.page_count,
        free_list=_NO_FREE_LIST,
        page_count=meta.page_count + count,
        transaction=meta.transaction + 1,
    )
    file.seek(changed.transaction % 2 * meta.page_bytes + _PAGE.size)
    file.write(_with_checksum(changed))
    file.flush()
    os.fsync(file.fileno())
