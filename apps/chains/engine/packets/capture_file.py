"""Capture files as Ethernet frames: reads pcap and pcapng, and writes pcap."""

import struct
from collections.abc import Iterable, Iterator
from typing import BinaryIO, Final

from apps.chains.engine.packets.capture_records import FRAME_BYTES_MAX, Record, read_records
from nfvportal.common.errors import InvalidInputError

_ETHERNET, _LINUX_SLL, _LINUX_SLL2 = 1, 113, 276
# Link type -> the bytes before the IP header: BSD loopback and raw IP.
_IP_LINKS: Final = {0: 4, 108: 4, 12: 0, 14: 0, 101: 0, 228: 0, 229: 0}
_PLACEHOLDER_MACS: Final = bytes.fromhex("020000000002020000000001")
PCAP_HEADER: Final = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, FRAME_BYTES_MAX, _ETHERNET)


def pcap_record(at_us: int, frame: bytes, cut_bytes: int = 0) -> bytes:
    """Return a frame as it follows ``PCAP_HEADER``."""
    seconds, micros = divmod(at_us, 1_000_000)
    wire_bytes = min(len(frame) + cut_bytes, 0xFFFFFFFF)
    return struct.pack("<IIII", seconds & 0xFFFFFFFF, micros, len(frame), wire_bytes) + frame


def write_pcap(file: BinaryIO, packets: Iterable[tuple[int, bytes]]) -> int:
    """Write packets with their times (microseconds, at least 0) to an open file; return how many."""
    file.write(PCAP_HEADER)
    count = 0
    for at_us, frame in packets:
        file.write(pcap_record(at_us, frame))
        count += 1
    return count


def read_pcap(file: BinaryIO) -> Iterator[tuple[int, bytes]]:
    """Yield time (microseconds) and frame of each packet; raises as ``read_records`` and ``ethernet_frame`` do."""
    for record in read_records(file):
        yield record.at_us, ethernet_frame(record)


def ethernet_frame(record: Record) -> bytes:
    """Return a packet as an Ethernet frame, with placeholder addresses if its link has none.

    Raises:
        InvalidInputError: ``pcap``: the link type is not supported.
    """
    link_type, data = record.link_type, record.data
    if link_type == _ETHERNET:
        return data
    if link_type == _LINUX_SLL:
        return _PLACEHOLDER_MACS + data[14:]
    if link_type == _LINUX_SLL2:
        return _PLACEHOLDER_MACS + data[:2] + data[20:]
    if link_type in _IP_LINKS:
        packet = data[_IP_LINKS[link_type] :]
        return _PLACEHOLDER_MACS + (b"\x86\xdd" if packet and packet[0] >> 4 == 6 else b"\x08\x00") + packet
    raise InvalidInputError(
        "pcap", f"must hold Ethernet, Linux cooked, raw IP or loopback packets, not link type {link_type}"
    )
