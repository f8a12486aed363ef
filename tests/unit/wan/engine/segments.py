"""Builds TCP segments and their checksums."""

import struct

from apps.wan.pairs.engine.unacknowledged import LAYOUTS


def segment(version: int, source: int, target: int, number: int, size: int = 0, flags: int = 0x10) -> bytes:
    """Return a packet between two hosts with ports of their numbers; it begins at, and acknowledges, ``number``."""
    head = b"\x45" + bytes(8) + b"\6\0\0" if version == 4 else b"\x60" + bytes(5) + b"\6\0"
    ends = b"".join(each.to_bytes(4 if version == 4 else 16) for each in (source, target))
    tcp = struct.pack(
        "!HHIIBB18x", source % 2**16, target % 2**16, number % 2**32, number % 2**32, 8 << 4, flags
    )
    return head + ends + tcp + bytes(size)


def with_options(version: int, number: int, options: bytes, size: int = 0) -> bytes:
    head = bytearray(segment(version, 1, 2, number)[:-12])
    head[-8] = 15 << 4
    return bytes(head) + options.ljust(40, b"\1") + bytes(size)


def data_ack(up_to: int) -> bytes:
    return with_options(4, 0, b"\1\1\x08\x0a" + bytes(8) + struct.pack("!4BQ", 30, 12, 0x20, 0x03, up_to))


TCP_BYTES = 32


def summed(data: bytes) -> int:
    total = 0
    for (word,) in struct.iter_unpack("!H", data + bytes(len(data) % 2)):
        total += word
        total = (total & 0xFFFF) + (total >> 16)
    return total


def pseudo_header(packet: bytes) -> bytes:
    at, source, target = LAYOUTS[packet[0] >> 4]
    return packet[source] + packet[target] + struct.pack("!HH", 6, len(packet) - at)


def with_stamps(packet: bytes, stamp: int, echoed: int) -> bytes:
    at = LAYOUTS[packet[0] >> 4][0]
    options = b"\1\1\x08\x0a" + struct.pack("!II", stamp % 2**32, echoed % 2**32)
    return packet[: at + 20] + options + packet[at + TCP_BYTES :]


def left_to_the_card(version: int, first: int, payload: bytes, stamp: int = 0) -> bytes:
    packet = bytearray(with_stamps(segment(version, 1, 2, first), stamp, 7) + payload)
    struct.pack_into("!H", packet, LAYOUTS[version][0] + 16, summed(pseudo_header(bytes(packet))))
    return bytes(packet)
