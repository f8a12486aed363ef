"""Builds the packets of the plain TCP connection that stands for a Multipath TCP connection."""

import struct
from typing import Final

from apps.chains.engine.packets.checksum import checksum_of, word_sum
from apps.chains.engine.packets.protocols import ACK, PSH, SYN, TCP
from apps.chains.engine.streams.segments import Segment

CLIENT, SERVER = 0, 1
# The real window limits the sender already, so the NF gets one that no data can exceed.
WINDOW_BYTES: Final = 0xFFFF << 13
_WINDOW_SCALE_OPTION: Final = bytes((1, 3, 3, 13))
# With headers, within the 2,048 bytes that every NF accepts.
PAYLOAD_MAX: Final = 1960
_LONG_FROM, _LONG_MAX = 2048, 65_480
_TTL, _DONT_FRAGMENT = 64, 0x4000
_TCP: Final = struct.Struct("!4sIIHHHxx")
_IPV4, _IPV6 = struct.Struct("!HHxxHBBH"), struct.Struct("!IHBB")


class PlainTcp:
    """A connection with the addresses, ports and initial sequence numbers of the first subflow.

    Args:
        is_offloading: whether more than 2,048 bytes become one long frame without a TCP checksum, as for a NIC.

    Attributes:
        frames: what was built; the caller takes them out.
    """

    __slots__ = ("_acked", "_headers", "_is_offloading", "_isns", "_key_sum", "_sent", "_stage", "frames")

    def __init__(self, syn: Segment, is_offloading: bool = False) -> None:
        self._is_offloading = is_offloading
        link, key = bytes(syn.packet.data[: syn.packet.l3]), syn.packet.flow_key()
        addresses, ports = key[:-5], key[-5:-1]
        self._headers = (
            (link, addresses, ports),
            (_swapped(link[:12]) + link[12:], _swapped(addresses), _swapped(ports)),
        )
        self._key_sum = word_sum(addresses + ports) + TCP
        self._isns, self._sent, self._acked, self._stage = [syn.seq, 0], [0, 0], [0, 0], 1
        self.frames: list[bytes] = []
        self._build(CLIENT, -1, SYN)

    def accept(self, isn: int) -> None:
        """Add the SYN-ACK, once."""
        if self._stage == 1:
            self._isns[SERVER], self._stage = isn, 2
            self._build(SERVER, -1, SYN | ACK)

    def establish(self) -> None:
        """Add what is missing of the handshake."""
        if self._stage < 3:
            self.accept(0)
            self._stage = 3
            self._build(CLIENT, 0, ACK)

    def send(self, side: int, offset: int, data: bytes) -> None:
        """Add data at an offset of a side's stream."""
        self.establish()
        at = 0
        while at < len(data):
            size = _LONG_MAX if self._is_offloading and len(data) - at > _LONG_FROM else PAYLOAD_MAX
            self._build(side, offset + at, ACK | PSH, data[at : at + size])
            at += size
        self._sent[side] = offset + len(data)

    def close(self, side: int, offset: int, flag: int) -> None:
        """Add a FIN or RST."""
        self._build(side, max(offset, self._sent[side]), ACK | flag)
        self._sent[side] = offset + 1

    def acknowledge(self, side: int, offset: int) -> None:
        """Add the peer's acknowledgement of a side's stream, up to an offset and as far as it was sent."""
        offset = min(offset, self._sent[side])
        if offset > self._acked[side]:
            self._acked[side] = offset
            self._build(1 - side, self._sent[1 - side], ACK)

    def _build(self, side: int, offset: int, flags: int, data: bytes = b"") -> None:
        link, addresses, ports = self._headers[side]
        seq = (self._isns[side] + 1 + offset) & 0xFFFF_FFFF
        ack = (self._isns[1 - side] + 1 + self._acked[1 - side]) & 0xFFFF_FFFF if flags & ACK else 0
        body, control = (_WINDOW_SCALE_OPTION, 0x6000 | flags) if flags & SYN else (data, 0x5000 | flags)
        size = _TCP.size + len(body)
        is_long = len(body) > _LONG_FROM
        checksum = 0 if is_long else checksum_of(self._key_sum + size + seq + ack + control + word_sum(body))
        if len(addresses) == 8:
            total = 0x4500 + 20 + size + _DONT_FRAGMENT + (_TTL << 8 | TCP) + int.from_bytes(addresses)
            ip = _IPV4.pack(0x4500, 20 + size, _DONT_FRAGMENT, _TTL, TCP, checksum_of(total))
        else:
            ip = _IPV6.pack(6 << 28, size, TCP, _TTL)
        self.frames.append(
            b"".join((link, ip, addresses, _TCP.pack(ports, seq, ack, control, 0xFFFF, checksum), body))
        )


def _swapped(pair: bytes) -> bytes:
    return pair[len(pair) // 2 :] + pair[: len(pair) // 2]
