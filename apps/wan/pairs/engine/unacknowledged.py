"""Which TCP segments may have been lost with a link: those that nobody acknowledged before it failed.

The last acknowledgements are lost with the link. Multipath TCP makes up for them: its other subflows tell how far the
whole connection has come (DATA_ACK, RFC 8684 section 3.3).
"""

import struct
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

# By version of IP: length of its header, and where source and destination are.
LAYOUTS: Final = {4: (20, slice(12, 16), slice(16, 20)), 6: (40, slice(8, 24), slice(24, 40))}
# Ports, sequence number, acknowledgement, length of the header, flags.
_TCP: Final = struct.Struct("!HHIIBB")
_SYN_FIN_RST, _ACK = 0x07, 0x10
_WRAP: Final = 1 << 32
HEAD_BYTES: Final = {version: layout[0] + _TCP.size for version, layout in LAYOUTS.items()}
"""By version of IP: how much of a packet tells what it acknowledges."""
# Flags of the option DSS: it has an acknowledgement, a mapping; each of 64 bits. Shorter ones we do not use.
_DATA_ACK, _MAPPING = 0x03, 0x0C
_NOP, _SACK, _MULTIPATH, _DSS = 1, 5, 30, 2


# One way of a connection: source and destination address, source and destination port.
Flow = tuple[bytes, bytes, int, int]


def acknowledgement_of(head: bytes) -> tuple[Flow, int] | None:
    """Return which flow the head of an IP packet with TCP acknowledges, and how far; ``None``: it does not."""
    if not _is_plain(head):
        return None
    at, source, target = LAYOUTS[head[0] >> 4]
    source_port, target_port, _, number, _, flags = _TCP.unpack_from(head, at)
    return ((head[target], head[source], target_port, source_port), number) if flags & _ACK else None


def blocks_of(head: bytes) -> Iterator[tuple[int, int]]:
    """Yield from where to where the head of an IP packet with TCP acknowledges data out of order (SACK, RFC 2018)."""
    for body in _options(head, _SACK):
        yield from struct.iter_unpack("!II", body[: len(body) // 8 * 8])


def data_of(packet: bytes) -> tuple[Flow, int, int] | None:
    """Return the flow of an IP packet with TCP, where its data begins and ends; ``None``: it is not plain data."""
    if not _is_plain(packet):
        return None
    at, source, target = LAYOUTS[packet[0] >> 4]
    source_port, target_port, first, _, words, flags = _TCP.unpack_from(packet, at)
    size = len(packet) - at - 4 * (words >> 4)
    if size <= 0 or words >> 4 < 5 or flags & _SYN_FIN_RST:
        return None
    return (packet[source], packet[target], source_port, target_port), first, (first + size) % _WRAP


def is_reached(number: int, wanted: int) -> bool:
    """Whether a sequence number is at or beyond another one; they wrap around (RFC 1982)."""
    return (number - wanted) % _WRAP < _WRAP // 2


class Acknowledged:
    """How far each connection had come, learned by going back in time. Complexity: O(1) a packet."""

    def __init__(self) -> None:
        self._up_to: dict[Flow, int] = {}

    def add_earlier(self, head: bytes) -> None:
        """Take the head of an IP packet with TCP that arrived before all that are known."""
        if found := acknowledgement_of(head):
            self._up_to.setdefault(*found)

    def covers(self, packet: bytes) -> bool | None:
        """Whether all data of a packet that left has arrived; ``None``: it has none, or nobody can tell."""
        if (data := data_of(packet)) is None:
            return None
        flow, _, end = data
        return is_reached(self._up_to[flow], end) if flow in self._up_to else None


def delivered(packets: Sequence[bytes], heads: Iterable[bytes]) -> set[bytes]:
    """Return those of some packets whose data a Multipath TCP connection has acknowledged.

    Args:
        packets: the last that left by the failed link, without a gap.
        heads: of packets on other links, with their options.

    Complexity: O(n log n).
    """
    acks = data_acks_of(heads)
    subflows = defaultdict(list)
    for packet in packets:
        if mapping := _mapping(packet):
            at, source, _ = LAYOUTS[packet[0] >> 4]
            _, _, first, _, words, _ = _TCP.unpack_from(packet, at)
            data_first, relative, _ = mapping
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
                if _is_below(data_first + place - origin + size, acks):
                    found.add(packet)
    return found


def data_acks_of(heads: Iterable[bytes]) -> list[int]:
    """Return how far connections of Multipath TCP have come by the heads of some packets, sorted."""
    return sorted(int.from_bytes(dss[1:9]) for dss in map(_dss, heads) if dss[0] & _DATA_ACK == _DATA_ACK)


def is_delivered(packet: bytes, data_acks: Sequence[int]) -> bool:
    """Whether its connection has acknowledged the whole mapping that a packet is part of; see ``data_acks_of``."""
    mapping = _mapping(packet)
    return mapping is not None and _is_below(mapping[0] + mapping[2], data_acks)


def _is_below(end: int, data_acks: Sequence[int]) -> bool:
    """Connections number their data from random places among 2**64, so an acknowledgement just above is their own."""
    above = bisect_left(data_acks, end)
    return above < len(data_acks) and data_acks[above] - end < _WRAP


def _mapping(packet: bytes) -> tuple[int, int, int] | None:
    """Return where a packet's mapping begins in the connection and in the subflow, and its length."""
    dss = _dss(packet)
    mapping = dss[1 + (0, 4, 0, 8)[dss[0] & _DATA_ACK] :]
    return (
        struct.unpack_from("!QIH", mapping) if dss[0] & _MAPPING == _MAPPING and len(mapping) >= 14 else None
    )


def _dss(packet: bytes) -> bytes:
    """Return the option DSS from its flags on; without one, no flags."""
    found = (body[1:] for body in _options(packet, _MULTIPATH) if len(body) >= 2 and body[0] >> 4 == _DSS)
    return next(found, bytes(1))


def _options(packet: bytes, kind: int) -> Iterator[bytes]:
    """Yield TCP's options of one kind, without kind and length."""
    if _is_plain(packet):
        at = LAYOUTS[packet[0] >> 4][0]
        options = packet[at + 20 : at + 4 * (packet[at + 12] >> 4)]
        while len(options) >= 4:
            if options[0] == kind:
                yield options[2 : options[1]]
            options = options[1 if options[0] <= _NOP else max(2, options[1]) :]


def _is_plain(packet: bytes) -> bool:
    """Whether TCP follows where it usually does: no options of IPv4, no fragment."""
    if packet[:1] == b"\x45":
        return len(packet) >= HEAD_BYTES[4] and not int.from_bytes(packet[6:8]) & 0x3FFF
    return len(packet) >= HEAD_BYTES[6] and packet[0] >> 4 == 6
