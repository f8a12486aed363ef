"""Writes flow records as IPFIX messages (RFC 7011). Each has its template, so a collector may start at any time."""

import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

_VERSION, _TEMPLATE_SET, _OPTIONS_SET = 10, 2, 3
# Information elements (IANA) and their sizes, in the order of a flow key, ``_COUNTS`` and ``_PATH``.
_REST: Final = ((7, 2), (11, 2), (4, 1), (2, 8), (1, 8), (152, 8), (153, 8), (10, 4), (14, 4), (34, 4))
# By the length of the key: the template's ID and its elements.
_TEMPLATES: Final = {13: (256, ((8, 4), (12, 4), *_REST)), 37: (257, ((27, 16), (28, 16), *_REST))}
_COUNTS: Final = struct.Struct("!4Q")
# Both interfaces, and the sampling interval. Akvorado discards records without them.
_PATH: Final = struct.Struct("!3I")
# Of the options template: its ID, two fields of which one is the scope, ingressInterface, and interfaceName.
_NAMES_ID, _NAME_BYTES = 258, 16
_NAMES_TEMPLATE: Final = struct.pack("!7H2x", _NAMES_ID, 2, 1, 10, 4, 82, _NAME_BYTES)
# Within the smallest MTU of IPv6.
_RECORD_BYTES_MAX: Final = 1140


class FlowRecord(NamedTuple):
    """What one direction of a connection carried since its last record. A monitor has only two interfaces."""

    key: bytes
    packets: int
    ip_bytes: int
    first_us: int
    last_us: int
    arrived_by: int = 1
    left_by: int = 2


class IpfixWriter:
    """``domain``: the observation domain of its messages."""

    def __init__(self, domain: int) -> None:
        self._domain, self.record_count = domain, 0

    def messages(self, records: Iterable[FlowRecord], at_s: int) -> Iterator[bytes]:
        """Yield the messages for some records."""
        encoded: dict[int, list[bytes]] = {size: [] for size in _TEMPLATES}
        for key, packets, ip_bytes, first_us, last_us, arrived_by, left_by in records:
            counts = _COUNTS.pack(packets, ip_bytes, first_us // 1000, last_us // 1000)
            encoded[len(key)].append(key + counts + _PATH.pack(arrived_by, left_by, 1))
        for key_bytes, (template, elements) in _TEMPLATES.items():
            rows, step = encoded[key_bytes], _RECORD_BYTES_MAX // (key_bytes + _COUNTS.size + _PATH.size)
            fields = b"".join(struct.pack("!HH", *one) for one in ((template, len(elements)), *elements))
            for at in range(0, len(rows), step):
                body = _set(_TEMPLATE_SET, fields) + _set(template, b"".join(some := rows[at : at + step]))
                yield self._message(body, len(some), at_s)

    def name_messages(self, interfaces: Iterable[tuple[int, str]], at_s: int) -> Iterator[bytes]:
        """Yield the messages that give a collector the name of each interface number."""
        rows = [struct.pack(f"!I{_NAME_BYTES}s", number, name.encode()) for number, name in interfaces]
        step = _RECORD_BYTES_MAX // (4 + _NAME_BYTES)
        for some in (rows[at : at + step] for at in range(0, len(rows), step)):
            body = _set(_OPTIONS_SET, _NAMES_TEMPLATE) + _set(_NAMES_ID, b"".join(some))
            yield self._message(body, len(some), at_s)

    def _message(self, body: bytes, count: int, at_s: int) -> bytes:
        sequence, self.record_count = self.record_count % 2**32, self.record_count + count
        return struct.pack("!HHIII", _VERSION, 16 + len(body), at_s, sequence, self._domain) + body


def _set(number: int, content: bytes) -> bytes:
    return struct.pack("!HH", number, 4 + len(content)) + content
