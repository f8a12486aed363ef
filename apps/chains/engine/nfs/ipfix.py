"""Writes flow records as IPFIX messages (RFC 7011). Each has its template, so a collector may start at any time."""

import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

_VERSION, _TEMPLATE_SET = 10, 2
# Information elements (IANA) and their sizes, in the order of a flow key, ``_COUNTS`` and ``_FIXED``.
_REST: Final = ((7, 2), (11, 2), (4, 1), (2, 8), (1, 8), (152, 8), (153, 8), (10, 4), (14, 4), (34, 4))
# By the length of the key: the template's ID and its elements.
_TEMPLATES: Final = {13: (256, ((8, 4), (12, 4), *_REST)), 37: (257, ((27, 16), (28, 16), *_REST))}
_COUNTS: Final = struct.Struct("!4Q")
# The monitor's input and output as interfaces, and its sampling interval. Akvorado discards records without them.
_FIXED: Final = struct.pack("!3I", 1, 2, 1)
# Within the smallest MTU of IPv6.
_RECORD_BYTES_MAX: Final = 1140


class FlowRecord(NamedTuple):
    """What one direction of a connection carried since its last record."""

    key: bytes
    packets: int
    ip_bytes: int
    first_us: int
    last_us: int


class IpfixWriter:
    """``domain``: the observation domain of its messages."""

    def __init__(self, domain: int) -> None:
        self._domain, self.record_count = domain, 0

    def messages(self, records: Iterable[FlowRecord], at_s: int) -> Iterator[bytes]:
        """Yield the messages for some records."""
        encoded: dict[int, list[bytes]] = {size: [] for size in _TEMPLATES}
        for key, packets, ip_bytes, first_us, last_us in records:
            counts = _COUNTS.pack(packets, ip_bytes, first_us // 1000, last_us // 1000)
            encoded[len(key)].append(key + counts + _FIXED)
        for key_bytes, (template, elements) in _TEMPLATES.items():
            rows, step = encoded[key_bytes], _RECORD_BYTES_MAX // (key_bytes + _COUNTS.size + len(_FIXED))
            fields = b"".join(struct.pack("!HH", *one) for one in ((template, len(elements)), *elements))
            for at in range(0, len(rows), step):
                body = _set(_TEMPLATE_SET, fields) + _set(template, b"".join(some := rows[at : at + step]))
                sequence, self.record_count = self.record_count % 2**32, self.record_count + len(some)
                yield struct.pack("!HHIII", _VERSION, 16 + len(body), at_s, sequence, self._domain) + body


def _set(number: int, content: bytes) -> bytes:
    return struct.pack("!HH", number, 4 + len(content)) + content
