"""Something per flow in shared memory, bounded: the flow not used for the longest is forgotten.

    table    the words below; then the hash's lists
    entry    next in its list, newer, older, five words of key, value

Compiled loops and Python use the same entries. Places are addresses, 0 is none. A key has up to 39 bytes; filled up to
40, of which the last is its length. Every change is noted in the journal.
"""

import ctypes
import struct
from collections.abc import Callable, Iterator
from typing import Final, Generic, TypeVar

from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load8, load64
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcpy

Entry = TypeVar("Entry")
# ``FREE``: the list of removed entries; ``FREED``: its length.
SIZE_MAX, USED, NEWEST, OLDEST, MASK, FORGOTTEN, FIRST, ENTRY_BYTES, FREE, FREED = range(0, 80, 8)
_HEADER: Final = 128
NEXT, NEWER, OLDER, KEY, VALUE = 0, 8, 16, 24, 64
KEY_BYTES: Final = 40
VALUE_BYTES: Final = 32
_FACTOR: Final = -7046029254386353131  # 2^64 / golden ratio
_CRC_POLYNOMIAL, _CRC_ONES = 0xEDB88320, 0xFFFFFFFF


def padded(key: bytes) -> bytes:
    """Return a key as it lies in memory."""
    return key.ljust(KEY_BYTES - 1, b"\0") + bytes((len(key),))


@inlined
def key_crc(key: int) -> int:
    """Return what ``zlib.crc32`` says of a key."""
    crc = _CRC_ONES
    for at in range(key, key + load8(key + KEY_BYTES - 1)):
        crc ^= load8(at)
        for _ in range(8):
            crc = crc >> 1 ^ (_CRC_POLYNOMIAL if crc & 1 else 0)
    return crc ^ _CRC_ONES


@inlined
def key_hash(key: int) -> int:
    """Return a hash of a key; its upper half is the better one."""
    mixed = load64(key)
    for at in range(8, KEY_BYTES, 8):
        mixed = (mixed ^ (mixed >> 29)) * _FACTOR + load64(key + at)
    return (mixed ^ (mixed >> 32)) * _FACTOR


@inlined
def bucket_of(table: int, key: int) -> int:
    """Return where the list of a key begins."""
    return table + _HEADER + 8 * ((key_hash(key) >> 32) & load64(table + MASK))


@compiled
def flow_find(table: int, key: int) -> int:
    """Return the entry of a key; 0 when it is not known."""
    entry = load64(bucket_of(table, key))
    while entry:
        at = 0
        while at < KEY_BYTES and load64(entry + KEY + at) == load64(key + at):
            at += 8
        if at == KEY_BYTES:
            break
        entry = load64(entry)
    return entry


@inlined
def _leave(journal: int, table: int, entry: int) -> None:
    """Take an entry out of the order of use."""
    newer, older = load64(entry + NEWER), load64(entry + OLDER)
    put64(journal, newer + OLDER if newer else table + NEWEST, older)
    put64(journal, older + NEWER if older else table + OLDEST, newer)


@inlined
def _follow(journal: int, table: int, entry: int) -> None:
    """Make an entry the newest."""
    newest = load64(table + NEWEST)
    put64(journal, entry + NEWER, 0)
    put64(journal, entry + OLDER, newest)
    put64(journal, newest + NEWER if newest else table + OLDEST, entry)
    put64(journal, table + NEWEST, entry)


@compiled
def flow_touch(journal: int, table: int, entry: int) -> None:
    """Make an entry the one used last."""
    if load64(table + NEWEST) != entry:
        _leave(journal, table, entry)
        _follow(journal, table, entry)


@inlined
def _unlink(journal: int, table: int, entry: int) -> None:
    _leave(journal, table, entry)
    place = bucket_of(table, entry + KEY)
    while load64(place) != entry:
        place = load64(place)
    put64(journal, place, load64(entry))


@inlined
def flow_count(table: int) -> int:
    """Return how many entries a table has."""
    return load64(table + USED) - load64(table + FREED)


@compiled
def flow_remove(journal: int, table: int, entry: int) -> None:
    """Remove an entry. Its key and value stay readable until the next ``flow_add``."""
    _unlink(journal, table, entry)
    put64(journal, entry, load64(table + FREE))
    put64(journal, table + FREE, entry)
    put64(journal, table + FREED, load64(table + FREED) + 1)


@compiled
def flow_add(journal: int, table: int, key: int) -> int:
    """Return a new entry as the newest, its value undefined; the oldest is forgotten if there is no room."""
    used, entry = load64(table + USED), load64(table + FREE)
    if entry:
        put64(journal, table + FREE, load64(entry))
        put64(journal, table + FREED, load64(table + FREED) - 1)
    elif used < load64(table + SIZE_MAX):
        put64(journal, table + USED, used + 1)
        entry = load64(table + FIRST) + used * load64(table + ENTRY_BYTES)
    else:
        entry = load64(table + OLDEST)
        _unlink(journal, table, entry)
        put64(journal, table + FORGOTTEN, load64(table + FORGOTTEN) + 1)
    for at in range(0, KEY_BYTES, 8):
        put64(journal, entry + KEY + at, load64(key + at))
    bucket = bucket_of(table, key)
    put64(journal, entry, load64(bucket))
    put64(journal, bucket, entry)
    _follow(journal, table, entry)
    return entry


@compiled
def flow_get(journal: int, table: int, key: int, is_touched: int) -> int:
    """Return the entry of a key, 0 for none; used now if ``is_touched``."""
    entry = flow_find(table, key)
    if entry and is_touched:
        flow_touch(journal, table, entry)
    return entry


@compiled
def flow_put(journal: int, table: int, key: int, value: int) -> None:
    """Write the value of a key, which becomes the newest if it was not known."""
    entry = flow_find(table, key)
    if not entry:
        entry = flow_add(journal, table, key)
    for at in range(0, load64(table + ENTRY_BYTES) - VALUE, 8):
        put64(journal, entry + VALUE + at, load64(value + at))


@compiled
def flow_dump(table: int, first: int, entry_bytes: int, size_max: int, to: int, most: int) -> int:
    """Copy keys and values, oldest first; return how many. No address in the table is trusted."""
    entry, count = load64(table + OLDEST), 0
    while count < most and 0 <= entry - first <= (size_max - 1) * entry_bytes:
        memcpy(to + count * (entry_bytes - KEY), entry + KEY, entry_bytes - KEY)
        entry, count = load64(entry + NEWER), count + 1
    return count


@compiled
def flow_load(table: int, source: int, size: int) -> None:
    """Put what ``flow_dump`` copied."""
    for key in range(source, source + size, load64(table + ENTRY_BYTES) - KEY):
        flow_put(0, table, key, key + KEY_BYTES)


def address_of(data: bytes) -> int:
    """Return where a kernel can read some bytes, as long as the caller holds them."""
    return ctypes.cast(ctypes.c_char_p(data), ctypes.c_void_p).value or 0


class SharedFlowTable(Generic[Entry]):
    """A table of flows as network functions use it.

    Args:
        size_max: flows remembered.
        journal: address of the journal of whoever changes the table; 0 for none.
        encode, decode: between an entry and up to ``value_bytes``; ``decode`` gets all of these.
    """

    def __init__(
        self,
        size_max: int,
        journal: int,
        encode: Callable[[Entry], bytes],
        decode: Callable[[bytes], Entry],
        value_bytes: int = VALUE_BYTES,
    ) -> None:
        self.size_max, self._value_bytes = size_max, value_bytes
        self.journal, self._encode, self._decode = journal, encode, decode
        buckets = 1 << size_max.bit_length()
        hash_bytes = 8 * buckets
        entry_bytes = VALUE + value_bytes
        self._asked = _HEADER + hash_bytes + size_max * entry_bytes
        self._memory = SharedMemory(self._asked + KEY_BYTES + value_bytes)
        self.address = self._memory.address
        self._first = first = self.address + _HEADER + hash_bytes
        self._memory.write(0, struct.pack("=8q", size_max, 0, 0, 0, buckets - 1, 0, first, entry_bytes))

    def _key(self, key: bytes) -> int:
        """Put a key where compiled functions read it; return that address."""
        self._memory.write(self._asked, padded(key))
        return self.address + self._asked

    def _value_of(self, entry: int) -> Entry:
        return self._decode(ctypes.string_at(entry + VALUE, self._value_bytes))

    def get(self, key: bytes) -> Entry | None:
        """Return a flow's entry; ``None`` when it is not known."""
        entry = flow_get(self.journal, self.address, self._key(key), 0)
        return self._value_of(entry) if entry else None

    def touch(self, key: bytes) -> Entry | None:
        """Return a flow's entry, which becomes the newest; ``None`` when it is not known."""
        entry = flow_get(self.journal, self.address, self._key(key), 1)
        return self._value_of(entry) if entry else None

    move_to_end = touch

    def put(self, key: bytes, entry: Entry) -> None:
        """Add a flow as the newest, for which the oldest may be forgotten; or change its entry."""
        place = self._key(key)
        self._memory.write(self._asked + KEY_BYTES, self._encode(entry).ljust(self._value_bytes, b"\0"))
        flow_put(self.journal, self.address, place, place + KEY_BYTES)

    __setitem__ = put

    def __delitem__(self, key: bytes) -> None:
        if not (entry := flow_find(self.address, self._key(key))):
            raise KeyError(key)
        flow_remove(self.journal, self.address, entry)

    @property
    def record_bytes(self) -> int:
        """The size of a key and its value in a dump."""
        return KEY_BYTES + self._value_bytes

    def dump(self) -> bytes:
        """Return all records, oldest first. Safe whatever another process has written, or is writing."""
        most = len(self)
        records = ctypes.create_string_buffer(most * self.record_bytes)
        layout = self.address, self._first, VALUE + self._value_bytes, self.size_max
        return ctypes.string_at(
            records, flow_dump(*layout, ctypes.addressof(records), most) * self.record_bytes
        )

    def load(self, records: bytes) -> None:
        """Add the records of a dump, before any other process uses the table."""
        flow_load(self.address, address_of(records), len(records) - len(records) % self.record_bytes)

    def dumped_items(self) -> Iterator[tuple[bytes, Entry]]:
        """Like ``items``, for a table that an untrusted process writes."""
        records = self.dump()
        for at in range(KEY_BYTES, len(records), self.record_bytes):
            key = records[at - KEY_BYTES : at]
            yield key[: key[-1]], self._decode(records[at : at + self._value_bytes])

    def entries(self) -> bytes:
        """Return the memory of all entries. Unlike a dump, it is complete while another process reorders them."""
        used = min(max(0, self._memory.get(USED)), self.size_max)
        return self._memory.read(self._first - self.address, used * (VALUE + self._value_bytes))

    @property
    def forgotten_count(self) -> int:
        """Flows forgotten for others."""
        return int(struct.unpack("=q", self._memory.read(FORGOTTEN, 8))[0])

    def items(self) -> Iterator[tuple[bytes, Entry]]:
        """Yield keys and entries, the one used last at the end."""
        entry = struct.unpack("=q", self._memory.read(OLDEST, 8))[0]
        while entry:
            key = ctypes.string_at(entry + KEY, KEY_BYTES)
            yield key[: key[-1]], self._value_of(entry)
            entry = struct.unpack("=q", ctypes.string_at(entry + NEWER, 8))[0]

    def values(self) -> Iterator[Entry]:
        """Yield entries, the one used last at the end."""
        return (entry for _, entry in self.items())

    def __getitem__(self, key: bytes) -> Entry:
        entry = self.get(key)
        if entry is None:
            raise KeyError(key)
        return entry

    def __len__(self) -> int:
        return min(max(0, self._memory.get(USED) - self._memory.get(FREED)), self.size_max)

    def __iter__(self) -> Iterator[bytes]:
        return (key for key, _ in self.items())


def number_table(size_max: int, journal: int = 0) -> SharedFlowTable[int]:
    """Return a table with one whole number for each flow."""
    word = struct.Struct("=q")
    return SharedFlowTable(size_max, journal, word.pack, lambda value: word.unpack(value)[0], word.size)
