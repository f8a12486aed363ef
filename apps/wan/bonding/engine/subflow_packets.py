"""Reads from a packet's headers what a gateway needs to associate MPTCP subflows. Source: RFC 8684, 3.1 and 3.2."""

import hashlib
import struct
from typing import Final, NamedTuple

TCP: Final = 6
FIN, SYN, RST, ACK = 0x01, 0x02, 0x04, 0x10
OPTION_END, OPTION_NOP, OPTION_MPTCP = 0, 1, 30
MP_CAPABLE, MP_JOIN = 0, 1
_TCP_HEADER: Final = struct.Struct("!HH8xBB6x")


class Flow(NamedTuple):
    """One direction of a subflow, with packed addresses."""

    src: bytes
    src_port: int
    dst: bytes
    dst_port: int

    @property
    def version(self) -> int:
        """The IP version."""
        return 4 if len(self.src) == 4 else 6

    def reversed(self) -> "Flow":
        """Return the other direction."""
        return Flow(self.dst, self.dst_port, self.src, self.src_port)


class SubflowPacket(NamedTuple):
    """A packet of a subflow.

    Args:
        tokens: of both hosts in the ACK that opens a connection, of the receiver in a joining SYN; otherwise none.
        is_backup: whether it joins as a backup subflow.
    """

    flow: Flow
    dscp: int = 0
    tokens: tuple[bytes, ...] = ()
    is_backup: bool = False
    is_closing: bool = False


def parse_packet(packet: bytes) -> SubflowPacket | None:
    """Read an IP packet; ``None`` unless a TCP header follows the IP header directly."""
    if len(packet) < 40:
        return None
    if packet[0] >> 4 == 4:
        protocol, src, dst, dscp = packet[9], packet[12:16], packet[16:20], packet[1] >> 2
        segment = packet[4 * (packet[0] & 15) :]
    else:
        protocol, src, dst, dscp = (
            packet[6],
            packet[8:24],
            packet[24:40],
            int.from_bytes(packet[:2]) >> 6 & 63,
        )
        segment = packet[40:]
    if protocol != TCP or len(segment) < _TCP_HEADER.size:
        return None
    src_port, dst_port, offset, flags = _TCP_HEADER.unpack_from(segment)
    flow = Flow(src, src_port, dst, dst_port)
    if flags & (FIN | RST):
        return SubflowPacket(flow, dscp, is_closing=True)
    option = _mptcp_option(segment[_TCP_HEADER.size : 4 * (offset >> 4)])
    if len(option) >= 20 and option[2] >> 4 == MP_CAPABLE:
        keys = option[4:12], option[12:20]
        return SubflowPacket(flow, dscp, tuple(hashlib.sha256(key).digest()[:4] for key in keys))
    if len(option) == 12 and option[2] >> 4 == MP_JOIN and flags & (SYN | ACK) == SYN:
        return SubflowPacket(flow, dscp, (option[4:8],), is_backup=bool(option[2] & 1))
    return SubflowPacket(flow, dscp)


def _mptcp_option(options: bytes) -> bytes:
    at = 0
    while at + 1 < len(options) and options[at] != OPTION_END:
        length = 1 if options[at] == OPTION_NOP else max(2, options[at + 1])
        if options[at] == OPTION_MPTCP:
            return options[at : at + length]
        at += length
    return b""
