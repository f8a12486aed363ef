"""Frames and where their parts are: parsed once, changed in place, lengths and checksums kept right.

A frame is Ethernet, up to two VLAN tags, IPv4 or IPv6 with options, extension headers and authentication headers (AH),
then TCP, UDP, ICMP or anything. What cannot be parsed is marked, never raised: ``ip_version`` 0 for "not IP or broken",
``l4`` 0 for "no header of a known transport protocol" (other protocols, later fragments). Where that header or an
extension header is cut or impossible, ``is_broken`` says so and nothing counts as payload: a network function that
rewrites payloads could otherwise make a header of it.

ICMP over IPv4 belongs to flows as well (RFC 5508). The identifier of a question is the port of who asks. An error, also
of ICMPv6, is a packet of the flow that would answer the one it quotes: its addresses and ports are those in the quoted
headers, from the other side. The quoted headers count as header.

Deviation: the payload of later fragments is not covered by any checksum we can reach, so writing it leaves the
checksum in the first fragment as it was. IPv4 source routes are not followed for the pseudo header.
"""

from typing import Final

from apps.chains.engine.packets.checksum import MODULUS, word_sum
from apps.chains.engine.packets.protocols import (
    AH,
    ANSWERS,
    ECHO_6,
    ECHO_REPLY_6,
    ERRORS,
    ERRORS_6,
    ICMP,
    ICMPV6,
    QUESTIONS,
    TCP,
    UDP,
)

_FRAGMENT: Final = 44
_ROUTING: Final = 43
_EXTENSIONS: Final = frozenset({0, _ROUTING, _FRAGMENT, AH, 60, 135, 139, 140})
_TAG_TYPES: Final = frozenset({0x8100, 0x88A8})
_ONLY_AH: Final = frozenset({AH})
# Protocols with a header of eight bytes.
_SHORT: Final = {4: frozenset({UDP, ICMP}), 6: frozenset({UDP, ICMPV6})}
# Where checksums are in transport headers.
_SUM_AT: Final = {ICMP: 2, TCP: 16, UDP: 6}
_SUM_AT_6: Final = {ICMPV6: 2, TCP: 16, UDP: 6}


class Frame:
    """One frame and where its parts are.

    Attributes:
        data: the frame; owned by this object, changed in place.
        is_header_only: whether the payload was left out.
        vlan: offset of the outer tag's control information, 0 without a tag.
        l3: offset of the IP header; ``ip_version``: 4, 6, or 0 when there is none that can be trusted.
        proto: protocol above IP and its extension headers, -1 without IP.
        l4: offset of the TCP, UDP or ICMP header, 0 when there is none.
        l4_sum: offset of its checksum, 0 when there is none (UDP without checksum, too).
        ports: offsets of source and destination port, each 0 when there is none.
        quote: offset of the IP header that an ICMP error quotes, 0 when it is not about a flow.
        payload, end: where the payload begins and ends; bytes after ``end`` are padding of the link.
        is_broken: whether IP's header is fine and a later one is not.
        datagram: identification of the datagram that it is a fragment of, -1 for a whole packet.
        is_later_fragment: whether it is a fragment without the transport header.
        is_dst_summed: whether the transport checksum covers the destination in the IP header (not under a routing
            header with segments left).
    """

    __slots__ = (
        "data", "datagram", "end", "ip_version", "is_broken", "is_dst_summed", "is_header_only", "is_later_fragment",
        "l3", "l4", "l4_sum", "payload", "ports", "proto", "quote", "vlan",
    )  # fmt: skip

    def __init__(self, data: bytearray, is_header_only: bool = False) -> None:
        self.data = data
        self.is_header_only = is_header_only
        self.reparse()

    def reparse(self) -> None:
        data = self.data
        self.vlan = self.l4 = self.l4_sum = self.ip_version = self.quote = 0
        self.ports = (0, 0)
        self.proto = self.datagram = -1
        self.is_later_fragment = self.is_broken = False
        self.is_dst_summed = True
        size = self.payload = self.end = len(data)
        at = 14
        self.l3 = at
        if size < 34:
            return
        kind = data[12] << 8 | data[13]
        if kind in _TAG_TYPES:
            self.vlan = 14
            while kind in _TAG_TYPES and at <= 18 and size >= at + 4:
                kind = data[at + 2] << 8 | data[at + 3]
                at += 4
            self.l3 = at
        if kind == 0x0800:
            self._parse_ipv4(at, size)
        elif kind == 0x86DD:
            self._parse_ipv6(at, size)

    def _parse_ipv4(self, l3: int, size: int) -> None:
        data = self.data
        if size < l3 + 20 or data[l3] >> 4 != 4:
            return
        header = (data[l3] & 15) * 4
        total = data[l3 + 2] << 8 | data[l3 + 3]
        if header < 20 or total < header or size < l3 + header:
            return
        self.ip_version = 4
        end = self.end = min(size, l3 + total)
        if data[l3 + 10] == 0xFF and data[l3 + 11] == 0xFF:
            data[l3 + 10] = data[l3 + 11] = 0
        fragment = (data[l3 + 6] & 0x3F) << 8 | data[l3 + 7]
        if fragment:
            self.datagram = data[l3 + 4] << 8 | data[l3 + 5]
            self.is_later_fragment = bool(fragment & 0x1FFF)
        proto = data[l3 + 9]
        at = l3 + header
        if proto == AH:
            self._parse_extensions(at, AH)
        else:
            self._parse_transport(at, proto, end)

    def _parse_ipv6(self, l3: int, size: int) -> None:
        data = self.data
        if size < l3 + 40 or data[l3] >> 4 != 6:
            return
        self.ip_version = 6
        end = self.end = min(size, l3 + 40 + (data[l3 + 4] << 8 | data[l3 + 5]))
        proto = data[l3 + 6]
        if proto in _EXTENSIONS:
            self._parse_extensions(l3 + 40, proto)
        else:
            self._parse_transport(l3 + 40, proto, end)

    def _parse_extensions(self, at: int, proto: int) -> None:
        data, end = self.data, self.end
        # Over IPv4 the numbers of the others mean something else, or nothing.
        extensions = _EXTENSIONS if self.ip_version == 6 else _ONLY_AH
        while proto in extensions:
            if end < at + 8:
                self._break(proto)
                return
            size = 8
            if proto == AH:
                size = (data[at + 1] + 2) * 4
            elif proto != _FRAGMENT:
                size = (data[at + 1] + 1) * 8
            if end < at + size:
                self._break(proto)
                return
            if proto == _ROUTING and data[at + 3]:
                self.is_dst_summed = False
            next_proto = data[at]
            at += size
            if proto == _FRAGMENT and self._is_later(data[at - 6 : at]):
                # Only payload follows, whatever its first bytes look like.
                self.proto, self.payload = next_proto, at
                return
            proto = next_proto
        self._parse_transport(at, proto, end)

    def _is_later(self, header: bytes | bytearray) -> bool:
        """Take in offset, flag and identification of an IPv6 fragment header."""
        word = header[0] << 8 | header[1]
        if word & 0xFFF9:
            self.datagram = int.from_bytes(header[2:], "big")
        self.is_later_fragment = word & 0xFFF8 > 0
        return self.is_later_fragment

    def _break(self, proto: int) -> None:
        self.proto = proto
        self.is_broken = True
        self.payload = self.end

    def _parse_transport(self, at: int, proto: int, end: int) -> None:
        data = self.data
        self.proto = proto
        self.payload = at
        if self.is_later_fragment:
            return
        if proto == TCP:
            header = (data[at + 12] >> 4) * 4 if end >= at + 20 else 0
            if header < 20 or end < at + header:
                self._break(proto)
                return
            self.l4 = at
            self.ports = (at, at + 2)
            self.payload = at + header
            self._take_sum(at + 16)
        elif proto in _SHORT[self.ip_version]:
            if end < at + 8:
                self._break(proto)
                return
            self.l4 = at
            self.payload = at + 8
            if proto != UDP:
                self._take_sum(at + 2)
                self.ports = self._icmp_ports(at, end) if proto == ICMP else self._icmpv6_ports(at, end)
                return
            self.ports = (at, at + 2)
            if data[at + 6] or data[at + 7]:
                self.l4_sum = at + 6

    def _icmp_ports(self, at: int, end: int) -> tuple[int, int]:
        """Return where ICMP has what stands for ports; take in what an error quotes."""
        data, quote = self.data, at + 8
        if data[at] in QUESTIONS:
            return at + 4, 0
        if data[at] in ANSWERS:
            return 0, at + 4
        if data[at] not in ERRORS or self.datagram >= 0 or end < quote + 28 or data[quote] >> 4 != 4:
            return 0, 0
        inner, proto = quote + (data[quote] & 15) * 4, data[quote + 9]
        is_later = data[quote + 6] & 0x1F or data[quote + 7]
        # Errors go to who sent the packet; any other is about nothing that we know.
        is_to_sender = data[quote + 12 : quote + 16] == data[self.l3 + 16 : self.l3 + 20]
        if inner < quote + 20 or end < inner + 8 or is_later or not is_to_sender or proto not in _SUM_AT:
            return 0, 0
        ports = (inner + 2, inner)
        if proto == ICMP:
            if data[inner] not in QUESTIONS | ANSWERS:
                return 0, 0
            ports = (0, inner + 4) if data[inner] in QUESTIONS else (inner + 4, 0)
        self.quote = quote
        # Eight bytes of the transport header are always there (RFC 792), TCP's checksum where there are more.
        self.payload = inner + (18 if proto == TCP and end >= inner + 18 else 8)
        return ports

    def _icmpv6_ports(self, at: int, end: int) -> tuple[int, int]:
        """Like ``_icmp_ports``. A quoted packet with extension headers is not read."""
        data, quote, inner = self.data, at + 8, at + 48
        if data[at] in (ECHO_6, ECHO_REPLY_6):
            return (at + 4, 0) if data[at] == ECHO_6 else (0, at + 4)
        if data[at] not in ERRORS_6 or self.datagram >= 0 or end < inner + 8 or data[quote] >> 4 != 6:
            return 0, 0
        proto = data[quote + 6]
        if proto not in _SUM_AT_6 or data[quote + 8 : quote + 24] != data[self.l3 + 24 : self.l3 + 40]:
            return 0, 0
        self.quote = quote
        self.payload = inner + (18 if proto == TCP and end >= inner + 18 else 8)
        if proto != ICMPV6:
            return inner + 2, inner
        return {ECHO_6: (0, inner + 4), ECHO_REPLY_6: (inner + 4, 0)}.get(data[inner], (0, 0))

    @property
    def quoted(self) -> tuple[int, int, int]:
        """Of the packet that an ICMP error quotes: offset and size of its source address, and its protocol."""
        if self.ip_version == 4:
            return self.quote + 12, 4, self.data[self.quote + 9]
        return self.quote + 8, 16, self.data[self.quote + 6]

    def _take_sum(self, at: int) -> None:
        data = self.data
        self.l4_sum = at
        if data[at] == 0xFF and data[at + 1] == 0xFF:
            data[at] = data[at + 1] = 0

    @property
    def ip_bytes(self) -> int:
        """Length of the IP packet as its header says, the same in a header-only copy; else the frame's."""
        data, l3 = self.data, self.l3
        if self.ip_version == 4:
            return data[l3 + 2] << 8 | data[l3 + 3]
        if self.ip_version == 6:
            return 40 + (data[l3 + 4] << 8 | data[l3 + 5])
        return len(data)

    def write_protocol(self, link: int, proto: int) -> None:
        if self.ip_version == 4:
            self.mend_ip(self.data[link], proto)
        self.data[link] = proto

    def change_length(self, by: int) -> None:
        """Add to the IP length; its checksum follows."""
        data = self.data
        at = self.l3 + (2 if self.ip_version == 4 else 4)
        old = data[at] << 8 | data[at + 1]
        new = old + by
        data[at], data[at + 1] = new >> 8 & 0xFF, new & 0xFF
        if self.ip_version == 4:
            self.mend_ip(old, new)

    def mend_ip(self, old: int, new: int) -> None:
        """Account for changed words in the IPv4 header's checksum."""
        data, at = self.data, self.l3 + 10
        value = ((data[at] << 8 | data[at + 1]) + old - new) % MODULUS
        data[at] = value >> 8
        data[at + 1] = value & 0xFF

    def mend_l4(self, old: int, new: int) -> None:
        """Account for changed words in the transport checksum, where there is one."""
        at = self.l4_sum
        if at:
            data = self.data
            value = ((data[at] << 8 | data[at + 1]) + old - new) % MODULUS
            if not value and self.proto == UDP:
                value = MODULUS
            data[at] = value >> 8
            data[at + 1] = value & 0xFF

    def write_quoted(self, at: int, size: int, value: int) -> None:
        """Write an address or a port in the headers that an ICMP error quotes; all checksums follow."""
        data, quote = self.data, self.quote
        proto, is_address = self.quoted[2], size > 2
        if self.ip_version == 4:
            total = quote + (data[quote] & 15) * 4 + _SUM_AT[proto]
        else:
            total = quote + 40 + _SUM_AT_6[proto]
        old = int.from_bytes(data[at : at + size], "big")
        self.replace(at, size, value)
        if size == 4:
            known = int.from_bytes(data[quote + 10 : quote + 12], "big")
            self.replace(quote + 10, 2, (known + old - value) % MODULUS)
        known = int.from_bytes(data[total : total + 2], "big")
        if total < self.payload and (known or proto != UDP) and not (is_address and proto == ICMP):
            mended = (known + old - value) % MODULUS
            self.replace(total, 2, mended or (MODULUS if proto == UDP else 0))

    def replace(self, at: int, size: int, value: int) -> None:
        """Write what the transport checksum covers."""
        self.mend_l4(int.from_bytes(self.data[at : at + size], "big"), value)
        self.data[at : at + size] = value.to_bytes(size, "big")

    def set_address(self, at4: int, at6: int, value: int | bytes, is_summed: bool) -> None:
        assert isinstance(value, int)
        data = self.data
        if self.ip_version == 4:
            at, size = self.l3 + at4, 4
        elif self.ip_version == 6:
            at, size = self.l3 + at6, 16
        else:
            return
        new = value & ((1 << size * 8) - 1)
        old = int.from_bytes(data[at : at + size], "big")
        if new == old:
            return
        data[at : at + size] = new.to_bytes(size, "big")
        if size == 4:
            self.mend_ip(old, new)
        if is_summed and self.proto != (ICMP if size == 4 else -1):
            self.mend_l4(old, new)

    def set_payload(self, value: int | bytes) -> None:
        assert isinstance(value, bytes)
        if self.ip_version == 0 or self.is_header_only or self.is_broken:
            return
        data, start, end = self.data, self.payload, self.end
        by = len(value) - (end - start)
        limit = 0xFFFF + (40 if self.ip_version == 6 else 0)
        if by and self.ip_bytes + by > limit:
            return
        if self.l4_sum:
            old, new = word_sum(data[start:end]), word_sum(value)
            if by and self.proto != ICMP:
                # The pseudo header holds the length, UDP's header holds it once more.
                new += by * (2 if self.proto == UDP else 1)
            self.mend_l4(old, new)
        data[start:end] = value
        if by:
            self.end += by
            self.change_length(by)
            if self.proto == UDP and self.l4:
                at = self.l4 + 4
                size = (data[at] << 8 | data[at + 1]) + by
                data[at], data[at + 1] = size >> 8 & 0xFF, size & 0xFF
