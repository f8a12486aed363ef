"""What a kept TCP packet needs before a receiver takes it a second time. Pure.

Real interfaces leave work to the network card: a packet may hold 64 KB of data, and its checksum is only begun, with
the sum of the pseudo-header. And a receiver drops a packet whose timestamp is older than one that it has taken.

Source: Linux' documents on segmentation and checksum offloads; RFC 1071 and 1624 (checksums); RFC 7323 (PAWS).
"""

import socket
import struct
from typing import Final

from apps.wan.pairs.engine.unacknowledged import LAYOUTS, data_of, is_reached

# The size that was meant is not known. This fits into WireGuard on a way of 1280 bytes.
PIECE_BYTES: Final = 1200
_CHECKSUM_AT: Final = 16
_ONES: Final = 0xFFFF
# The first option, where RFC 7323 appendix A puts it and all common systems do: how it begins, timestamp, echo.
_STAMPS: Final = struct.Struct("!4sII")
_STAMPS_AT, _STAMPS_BEGIN = 20, b"\x01\x01\x08\x0a"


def as_on_wire(packet: bytes) -> list[bytes]:
    """Return an IP packet with TCP's data in pieces with checksums, if it was left to the card; else only itself.

    Each piece has all options, as the card would give it. Complexity: O(bytes).
    """
    if (data := data_of(packet)) is None:
        return [packet]
    at, source, target = LAYOUTS[packet[0] >> 4]
    pseudo = _sum(packet[source.start : target.stop]) + socket.IPPROTO_TCP
    if (
        int.from_bytes(packet[at + _CHECKSUM_AT : at + _CHECKSUM_AT + 2]) - pseudo - (len(packet) - at)
    ) % _ONES:
        return [packet]
    _, first, _ = data
    head_bytes = at + 4 * (packet[at + 12] >> 4)
    pieces, step = [], PIECE_BYTES - head_bytes
    for start in range(head_bytes, len(packet), step):
        piece = bytearray(packet[:head_bytes] + packet[start : start + step])
        struct.pack_into("!I", piece, at + 4, (first + start - head_bytes) % (1 << 32))
        _seal(piece, at, len(piece), at + _CHECKSUM_AT, pseudo + len(piece) - at)
        if packet[0] >> 4 == 4:
            struct.pack_into("!H", piece, 2, len(piece))
            _seal(piece, 0, at, 10, 0)
        else:
            struct.pack_into("!H", piece, 4, len(piece) - at)
        pieces.append(bytes(piece))
    return pieces


def stamps_of(head: bytes) -> tuple[int, int] | None:
    """Return the timestamp of an IP packet with TCP, and the one that it echoes; ``None``: it has none."""
    at = LAYOUTS[head[0] >> 4][0]
    options = head[at + _STAMPS_AT : at + 4 * (head[at + 12] >> 4)]
    if len(options) < _STAMPS.size or not options.startswith(_STAMPS_BEGIN):
        return None
    return _STAMPS.unpack_from(options)[1:]


def stamped(packet: bytes, least: int | None) -> bytes:
    """Return an IP packet with TCP whose timestamp, if it has one, is not older than ``least``."""
    stamps = stamps_of(packet)
    if least is None or stamps is None or is_reached(stamps[0], least):
        return packet
    at, changed = LAYOUTS[packet[0] >> 4][0], bytearray(packet)
    _STAMPS.pack_into(changed, at + _STAMPS_AT, _STAMPS_BEGIN, least, stamps[1])
    (checksum,) = struct.unpack_from("!H", packet, at + _CHECKSUM_AT)
    struct.pack_into("!H", changed, at + _CHECKSUM_AT, (checksum + stamps[0] - least) % _ONES)
    return bytes(changed)


def _seal(piece: bytearray, start: int, stop: int, checksum_at: int, begun: int) -> None:
    struct.pack_into("!H", piece, checksum_at, 0)
    struct.pack_into("!H", piece, checksum_at, -(begun + _sum(piece[start:stop])) % _ONES)


def _sum(data: bytes | bytearray) -> int:
    """Return the ones' complement sum of 16-bit words: 2**16 leaves a rest of 1 by ``_ONES``."""
    return (int.from_bytes(data) << 8 * (len(data) % 2)) % _ONES
