"""The packet records of pcap and pcapng files (draft-ietf-opsawg-pcap and draft-ietf-opsawg-pcapng)."""

import struct
from collections.abc import Iterator
from itertools import count
from typing import BinaryIO, Final, NamedTuple

from nfvportal.common.errors import InvalidInputError

FRAME_BYTES_MAX: Final = 262_144
_BLOCK_BYTES_MAX: Final = 64 << 20
# Magic number -> time units per microsecond, and the size of a record's header.
_PCAP_MAGICS: Final = {0xA1B2C3D4: (1, 16), 0xA1B23C4D: (1000, 16), 0xA1B2CD34: (1, 24)}
_SECTION: Final = b"\x0a\x0d\x0d\x0a"
_BYTE_ORDERS: Final = {b"\x1a\x2b\x3c\x4d": ">", b"\x4d\x3c\x2b\x1a": "<"}
_INTERFACE, _OLD_PACKET, _SIMPLE_PACKET, _PACKET = 1, 2, 3, 6
_RESOLUTION_OPTION, _OFFSET_OPTION = 9, 14


class Record(NamedTuple):
    """One packet; ``cut_bytes`` of it were not captured."""

    at_us: int
    link_type: int
    data: bytes
    cut_bytes: int


class _Interface(NamedTuple):
    link_type: int
    snap_bytes: int
    units_per_s: int
    offset_s: int


def read_records(file: BinaryIO) -> Iterator[Record]:
    """Yield the packets of a buffered file.

    Raises:
        InvalidInputError: ``pcap``: it is not a capture, or it is damaged at the packet that the message names.
    """
    head = file.read(12)
    if head.startswith(_SECTION):
        return _pcapng_records(file, head)
    head += file.read(12)
    for order in "<>" if len(head) == 24 else "":
        magic, link_type = struct.unpack(f"{order}I16xI", head)
        if magic in _PCAP_MAGICS:
            return _pcap_records(file, order, link_type & 0xFFFF, *_PCAP_MAGICS[magic])
    raise InvalidInputError("pcap", "must be a capture file in the pcap or pcapng format")


def _whole(data: bytes, size: int, number: int) -> bytes:
    if len(data) < size:
        raise InvalidInputError("pcap", f"packet {number} is cut off")
    return data


def _pcap_records(
    file: BinaryIO, order: str, link_type: int, units_per_us: int, head_bytes: int
) -> Iterator[Record]:
    header = struct.Struct(f"{order}IIII")
    for number in count(1):
        if not (head := file.read(head_bytes)):
            return
        seconds, fraction, size, wire_bytes = header.unpack_from(_whole(head, head_bytes, number))
        if size > FRAME_BYTES_MAX:
            raise InvalidInputError(
                "pcap", f"packet {number} has {size} bytes, allowed are {FRAME_BYTES_MAX}"
            )
        data = _whole(file.read(size), size, number)
        yield Record(
            seconds * 1_000_000 + fraction // units_per_us, link_type, data, max(0, wire_bytes - size)
        )


def _pcapng_records(file: BinaryIO, head: bytes) -> Iterator[Record]:
    order, number, at_us = "<", 1, 0
    interfaces: list[_Interface] = []
    while head:
        try:
            if _whole(head, 12, number).startswith(_SECTION):
                order, interfaces = _BYTE_ORDERS[head[8:]], []
            kind, size = struct.unpack_from(f"{order}II", head)
            if not 12 <= size <= _BLOCK_BYTES_MAX:
                raise IndexError
            body = (head + _whole(file.read(size - 12), size - 12, number))[8:-4]
            if kind == _INTERFACE:
                interfaces.append(_interface(body, order))
            elif kind in (_PACKET, _OLD_PACKET, _SIMPLE_PACKET):
                record = _packet(kind, body, order, interfaces, at_us)
                number, at_us = number + 1, record.at_us
                yield record
        except (LookupError, struct.error) as error:
            raise InvalidInputError("pcap", f"is damaged at packet {number}") from error
        head = file.read(12)


def _interface(body: bytes, order: str) -> _Interface:
    link_type, snap_bytes = struct.unpack_from(f"{order}HxxI", body)
    units_per_s, offset_s, at = 1_000_000, 0, 8
    while at + 4 <= len(body):
        code, size = struct.unpack_from(f"{order}HH", body, at)
        if code == _RESOLUTION_OPTION:
            units_per_s = (2 if body[at + 4] & 0x80 else 10) ** (body[at + 4] & 0x7F)
        elif code == _OFFSET_OPTION:
            (offset_s,) = struct.unpack_from(f"{order}q", body, at + 4)
        at += 4 + (size + 3) // 4 * 4
    return _Interface(link_type, snap_bytes or FRAME_BYTES_MAX, units_per_s, offset_s)


def _packet(kind: int, body: bytes, order: str, interfaces: list[_Interface], previous_us: int) -> Record:
    if kind == _SIMPLE_PACKET:  # has no time
        (wire_bytes,) = struct.unpack_from(f"{order}I", body)
        data = body[4 : 4 + min(wire_bytes, interfaces[0].snap_bytes)]
        return Record(previous_us, interfaces[0].link_type, data, wire_bytes - len(data))
    index, high, low, size, wire_bytes = struct.unpack_from(
        order + ("5I" if kind == _PACKET else "Hxx4I"), body
    )
    interface = interfaces[index]
    (data,) = struct.unpack_from(f"{size}s", body, 20)
    at_us = (high << 32 | low) * 1_000_000 // interface.units_per_s + interface.offset_s * 1_000_000
    return Record(at_us, interface.link_type, data, max(0, wire_bytes - size))
