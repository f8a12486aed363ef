"""Which TCP segments may have been lost with a link: those that nobody acknowledged before it failed.

The last acknowledgements are lost with the link. Multipath TCP makes up for them: its other subflows tell how far the
whole connection has come (DATA_ACK, RFC 8684 section 3.3).
"""

import struct
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

# By version of IP: length of its header, and where source and destination are.
_LAYOUTS: Final = {4: (20, slice(12, 16), slice(16, 20)), 6: (40, slice(8, 24), slice(24, 40))}
# Ports, sequence number, acknowledgement, length of the header, flags.
_TCP: Final = struct.Struct("!HHIIBB")
_SYN_FIN_RST, _ACK = 0x07, 0x10
_WRAP: Final = 1 << 32
HEAD_BYTES: Final = {version: layout[0] + _TCP.size for version, layout in _LAYOUTS.items()}
"""By version of IP: how much of a packet tells what it acknowledges."""
# Flags of the option DSS: it has an acknowledgement, a mapping; each of 64 bits. Shorter ones we do not use.
_DATA_ACK, _MAPPING = 0x03, 0x0C
_NOP, _MULTIPATH, _DSS = 1, 30, 2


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


def delivered(packets: Sequence[bytes], heads: Iterable[bytes]) -> set[bytes]:
    """Return those of some packets whose data a Multipath TCP connection has acknowledged.

    Connections number their data from random places among 2**64, so an acknowledgement just above is their own.

    Args:
        packets: the last that left by the failed link, without a gap.
        heads: of packets on other links, with their options.

    Complexity: O(n log n).
    """
    acks = sorted(int.from_bytes(dss[1:9]) for dss in map(_dss, heads) if dss[0] & _DATA_ACK == _DATA_ACK)
    subflows = defaultdict(list)
    for packet in packets:
        dss = _dss(packet)
        mapping = dss[1 + (0, 4, 0, 8)[dss[0] & _DATA_ACK] :]
        if dss[0] & _MAPPING == _MAPPING and len(mapping) >= 14:
            at, source, _ = _LAYOUTS[packet[0] >> 4]
            _, _, first, _, words, _ = _TCP.unpack_from(packet, at)
            data_first, relative = struct.unpack_from("!QI", mapping)
            if (size := len(packet) - at - 4 * (words >> 4)) > 0:
                subflows[packet[source.start : at + 4]].append(
                    (packet, data_first, (first - relative) % _WRAP, size)
                )
    found = set()
    for segments in subflows.values():
        # Many packets share a mapping. Where in it each one lies is known only once we have seen a mapping begin.
        if len({data_first for _, data_first, _, _ in segments}) > 1:
            origin = min(place for _, _, place, _ in segments)
            for packet, data_first, place, size in segments:
                end = data_first + place - origin + size
                if (above := bisect_left(acks, end)) < len(acks) and acks[above] - end < _WRAP:
                    found.add(packet)
    return found


def _dss(packet: bytes) -> bytes:
    """Return the option DSS from its flags on; without one, no flags."""
    if _is_plain(packet):
        at = _LAYOUTS[packet[0] >> 4][0]
        options = packet[at + 20 : at + 4 * (packet[at + 12] >> 4)]
        while len(options) >= 4:
            if options[0] == _MULTIPATH and options[1] >= 4 and options[2] >> 4 == _DSS:
                return options[3 : options[1]]
            options = options[1 if options[0] <= _NOP else max(2, options[1]) :]
    return bytes(1)


def _is_plain(packet: bytes) -> bool:
    """Whether TCP follows where it usually does: no options of IPv4, no fragment."""
    if packet[:1] == b"\x45":
        return len(packet) >= HEAD_BYTES[4] and not int.from_bytes(packet[6:8]) & 0x3FFF
    return len(packet) >= HEAD_BYTES[6] and packet[0] >> 4 == 6
