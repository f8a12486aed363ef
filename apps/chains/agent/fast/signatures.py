"""The fast path of ``engine/nfs/ids``: it passes the packets in which no pattern occurs, and leaves the rest.

A pattern of seven bytes or more covers an aligned 4-byte word wherever it starts, so one lookup per word finds it.
Shorter ones take a lookup of two bytes at every position. A filter of bits spares most lookups.
"""

import struct
from collections.abc import Sequence
from typing import Final

from apps.chains.agent.fast.functions import ASK, DROP, PASS, TAIL_BYTES
from apps.chains.engine.nfs.ids import PATTERN_BYTES_MAX
from nfvportal.datapath.plane.flow_table import VALUE, flow_add, flow_find, flow_touch
from nfvportal.datapath.plane.headers import IP_BYTES, L3, PROTO, TCP, UDP, header_bytes
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.long_frames import has_bare_ip
from nfvportal.datapath.plane.memory import load8, load16, load32, load64, store8
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import memcmp, memcpy

_HASHES: Final = 1 << 16
_LONG_BYTES_MIN: Final = 7


class _Index(Record):
    flows = word()
    kept_bytes = word()
    has_short = word()
    value = room(TAIL_BYTES)
    seam = room(2 * PATTERN_BYTES_MAX + 8)  # between two payloads
    filter = room(_HASHES)
    long = room(2 * _HASHES)  # the first row of each hash
    short = room(2 * _HASHES)
    rows = room(0)


class _Row(Record):
    part = room(4)  # a word of the pattern
    next = room(2, align=2)  # row of the same hash
    offset = room(1, align=1)  # of that word
    length = room(1, align=1)
    pattern = room(PATTERN_BYTES_MAX)


@inlined
def _hash(part: int) -> int:
    """Return a word's place in a hash table and in the filter, times 8, plus its bit there."""
    return part * 0x9E3779B1 >> 13 & 8 * _HASHES - 1


@inlined
def _scan(index: int, heads: int, text: int, size: int, word_bytes: int) -> int:
    """Return whether one table's patterns may occur. Text with many near misses is left to the matcher in Python."""
    tries = size // 4 + 64
    for at in range(text, text + size - word_bytes + 1, 4 if word_bytes == 4 else 1):
        part = load32(at) if word_bytes == 4 else load16(at)
        place = _hash(part)
        if not load8(index + _Index.filter + (place >> 3)) >> (place & 7) & 1:
            continue
        number = load16(heads + 2 * (place >> 3))
        while number:
            row = index + _Index.rows + number * _Row.BYTES
            if load32(row + _Row.part) == part:
                start, length = at - load8(row + _Row.offset), load8(row + _Row.length)
                if text <= start <= text + size - length and not memcmp(start, row + _Row.pattern, length):
                    return 1
            tries -= 1
            if not tries:
                return 1
            number = load16(row + _Row.next)
    return 0


@compiled
def may_occur(index: int, text: int, size: int) -> int:
    """Return 0 only if no pattern occurs in a text."""
    if _scan(index, index + _Index.long, text, size, 4):
        return 1
    return _scan(index, index + _Index.short, text, size, 2) if load64(index + _Index.has_short) else 0


@inlined
def detect(journal: int, index: int, frame: int, size: int, seen: int) -> int:
    """Do what ``SignatureDetector.process`` does with a plain packet, or change nothing and return ``ASK``."""
    if load64(seen + PROTO) not in (TCP, UDP) or not has_bare_ip(seen):
        return ASK
    flows, kept, seam, value = (
        load64(index + _Index.flows),
        load64(index + _Index.kept_bytes),
        index + _Index.seam,
        index + _Index.value,
    )
    entry = flow_find(flows, seen)
    if entry and load8(entry + VALUE + 1):
        flow_touch(journal, flows, entry)
        return DROP
    payload = frame + header_bytes(frame, seen)
    length = frame + min(size, load64(seen + L3) + load64(seen + IP_BYTES)) - payload
    old, start = load8(entry + VALUE) - 1 if entry else 0, min(length, kept)
    memcpy(seam, entry + VALUE + 2 if entry else seam, old)
    memcpy(seam + old, payload, start)
    if may_occur(index, payload, length) or (old and start and may_occur(index, seam, old + start)):
        return ASK
    kept = min(kept, old + length)
    store8(value, kept + 1)
    memcpy(value + 2, (payload + length if length >= kept else seam + old + length) - kept, kept)
    entry = entry or flow_add(journal, flows, seen)
    flow_touch(journal, flows, entry)
    for at in range(0, kept + 2, 8):
        put64(journal, entry + VALUE + at, load64(value + at))
    return PASS


class SignatureIndex:
    """``address``: what ``detect`` takes; 0 if a pattern has only one byte, which most packets would contain.

    Args:
        flows: address of the detector's flow table.
    """

    def __init__(self, patterns: Sequence[bytes], flows: int) -> None:
        lengths = [len(pattern) for pattern in patterns] or [_LONG_BYTES_MIN]
        self._memory = SharedMemory(_Index.rows + (4 * len(patterns) + 1) * _Row.BYTES)
        self.address = self._memory.address if min(lengths) > 1 else 0
        kept = max(lengths) - 1 if patterns else 0
        self._memory.fill(
            {_Index.flows: flows, _Index.kept_bytes: kept, _Index.has_short: min(lengths) < _LONG_BYTES_MIN}
        )
        self._count = 0
        for pattern in dict.fromkeys(patterns):
            # The end, because signatures tend to start with what all traffic has, such as "GET /".
            if len(pattern) >= _LONG_BYTES_MIN:
                for offset in range(len(pattern) - _LONG_BYTES_MIN, len(pattern) - 3):
                    self._add(_Index.long, pattern, offset, *struct.unpack_from("=I", pattern, offset))
            elif len(pattern) > 1:
                self._add(_Index.short, pattern, len(pattern) - 2, *struct.unpack("=H", pattern[-2:]))

    def _add(self, heads: int, pattern: bytes, offset: int, part: int) -> None:
        self._count += 1
        place, bit = divmod(_hash(part), 8)
        self._memory.write(
            _Index.filter + place, bytes((self._memory.read(_Index.filter + place, 1)[0] | 1 << bit,))
        )
        head = heads + 2 * place
        (following,) = struct.unpack("=H", self._memory.read(head, 2))
        row = struct.pack("=IHBB", part, following, offset, len(pattern)) + pattern
        self._memory.write(_Index.rows + self._count * _Row.BYTES, row)
        self._memory.write(head, struct.pack("=H", self._count))
