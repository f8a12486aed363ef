"""Which TCP segments may have been lost with a link: those that nobody acknowledged before it failed."""

import struct
from typing import Final

# By version of IP: length of its header, and where source and destination are.
_LAYOUTS: Final = {4: (20, slice(12, 16), slice(16, 20)), 6: (40, slice(8, 24), slice(24, 40))}
# Ports, sequence number, acknowledgement, length of the header, flags.
_TCP: Final = struct.Struct("!HHIIBB")
_SYN_FIN_RST, _ACK = 0x07, 0x10
_WRAP: Final = 1 << 32
HEAD_BYTES: Final = {version: layout[0] + _TCP.size for version, layout in _LAYOUTS.items()}
"""By version of IP: how much of a packet tells what it acknowledges."""


class Acknowledged:
    """How far each connection had come, learned by going back in time. Complexity: O(1) a packet."""

    def __init__(self) -> None:
        self._up_to: dict[tuple[bytes, bytes, int, int], int] = {}

    def add_earlier(self, head: bytes) -> None:
        """Take the head of an IP packet with TCP that arrived before all that are known."""
        if _is_plain(head):
            at, source, target = _LAYOUTS[head[0] >> 4]
            source_port, target_port, _, number, _, flags = _TCP.unpack_from(head, at)
            if flags & _ACK:
                self._up_to.setdefault((head[target], head[source], target_port, source_port), number)

    def covers(self, packet: bytes) -> bool | None:
        """Whether all data of a packet that left has arrived; ``None``: it has none, or nobody can tell."""
        if not _is_plain(packet):
            return None
        at, source, target = _LAYOUTS[packet[0] >> 4]
        source_port, target_port, first, _, words, flags = _TCP.unpack_from(packet, at)
        size = len(packet) - at - 4 * (words >> 4)
        up_to = self._up_to.get((packet[source], packet[target], source_port, target_port))
        if up_to is None or size <= 0 or flags & _SYN_FIN_RST:
            return None
        return int(up_to - first - size) % _WRAP < _WRAP // 2


def _is_plain(packet: bytes) -> bool:
    """Whether TCP follows where it usually does: no options of IPv4, no fragment."""
    if packet[:1] == b"\x45":
        return len(packet) >= HEAD_BYTES[4] and not int.from_bytes(packet[6:8]) & 0x3FFF
    return len(packet) >= HEAD_BYTES[6] and packet[0] >> 4 == 6
