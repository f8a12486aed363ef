"""Reads a TCP segment and its Multipath TCP options (RFC 8684; version 0: RFC 6824)."""

import hashlib
import struct
from typing import Final, NamedTuple

from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import ACK, RST, SYN

MPTCP_KIND: Final = 30
MP_CAPABLE, MP_JOIN, DSS, MP_FASTCLOSE = 0, 1, 2, 7
_HAS_ACK, _LONG_ACK, _HAS_MAPPING, _LONG_DSN, _DATA_FIN = 1, 2, 4, 8, 16
_NUMBERS: Final = struct.Struct("!IIxB")
_MAPPING: Final = struct.Struct("!IIH")


class DataMapping(NamedTuple):
    """``size_bytes`` from the relative subflow sequence number ``ssn`` on have data sequence numbers from ``dsn`` on.

    A size of 0 without ``is_final`` (DATA_FIN) is the infinite mapping, with which a connection falls back to TCP.
    """

    dsn: int
    ssn: int
    size_bytes: int
    is_final: bool


class Segment:
    """A TCP packet. Data sequence numbers keep their low 32 bits only, as senders may truncate them at any time.

    Attributes:
        is_mptcp: whether it has any Multipath TCP option.
        version: of its MP_CAPABLE option; ``None`` without one.
        sender_key, receiver_key, first_bytes: from MP_CAPABLE; the last is the size of the data that it maps.
        join_token: of an MP_JOIN SYN.
        close_key: of MP_FASTCLOSE.
    """

    is_mptcp = is_join = False
    version: int | None = None
    sender_key = receiver_key = close_key = b""
    first_bytes = 0
    join_token: int | None = None
    data_ack: int | None = None
    mapping: DataMapping | None = None

    def __init__(self, packet: Packet) -> None:
        self.packet = packet
        data, at, end = packet.data, packet.l4 + 20, packet.payload
        numbers: tuple[int, int, int] = _NUMBERS.unpack_from(data, packet.l4 + 4)
        self.seq, self.ack, self.flags = numbers
        while at + 1 < end and (kind := data[at]):
            if kind == 1:
                at += 1
                continue
            size = data[at + 1]
            if size < 2 or at + size > end:
                break
            if kind == MPTCP_KIND and size >= 4:
                self._read_option(data[at : at + size])
            at += size

    @property
    def payload(self) -> bytes:
        """The data, as far as it was captured."""
        return bytes(memoryview(self.packet.data)[self.packet.payload : self.packet.end])

    @property
    def is_syn(self) -> bool:
        """Whether it is the first packet of a handshake."""
        return self.flags & (SYN | ACK | RST) == SYN

    def _read_option(self, option: bytearray) -> None:
        self.is_mptcp = True
        subtype, size = option[2] >> 4, len(option)
        if subtype == DSS:
            self._read_dss(option)
        elif subtype == MP_CAPABLE and size in (4, 12, 20, 22, 24):
            self.version = option[2] & 15
            self.sender_key, self.receiver_key = bytes(option[4:12]), bytes(option[12:20])
            self.first_bytes = int.from_bytes(option[20:22])
        elif subtype == MP_JOIN:
            self.is_join = True
            if size == 12:
                self.join_token = int.from_bytes(option[4:8])
        elif subtype == MP_FASTCLOSE:
            self.close_key = bytes(option[4:12])

    def _read_dss(self, option: bytearray) -> None:
        flags = option[3]
        ack_end = 4 + ((8 if flags & _LONG_ACK else 4) if flags & _HAS_ACK else 0)
        end = ack_end + ((14 if flags & _LONG_DSN else 10) if flags & _HAS_MAPPING else 0)
        if len(option) not in (end, end + 2):  # with a checksum
            return
        if flags & _HAS_ACK:
            self.data_ack = int.from_bytes(option[ack_end - 4 : ack_end])
        if flags & _HAS_MAPPING:
            dsn, ssn, size = _MAPPING.unpack_from(option, end - _MAPPING.size)
            is_final = bool(flags & _DATA_FIN and size)
            self.mapping = DataMapping(dsn, ssn, size - is_final, is_final)


def token_and_idsn(key: bytes, version: int) -> tuple[int, int]:
    """Return the token of a key, and the low 32 bits of its initial data sequence number.

    >>> hex(token_and_idsn(bytes.fromhex("9273c73838a37f62"), 1)[0])
    '0xd1e22e33'
    """
    digest = hashlib.new("sha256" if version else "sha1", key, usedforsecurity=False).digest()
    return int.from_bytes(digest[:4]), int.from_bytes(digest[-4:])


def unwrapped(number: int, near: int) -> int:
    """Return the integer closest to ``near`` that has the low 32 bits of ``number``.

    >>> unwrapped(3, 2**32 - 1) - 2**32, unwrapped(2**32 - 1, 3)
    (3, -1)
    """
    return near + ((number - near + 0x8000_0000) & 0xFFFF_FFFF) - 0x8000_0000
