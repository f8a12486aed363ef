"""Packets as network functions see them: fields of a frame, read and written by name, and headers that come and go.

A field that a packet does not have reads as ``None``; writing it does nothing.

A header-only copy ends where the payload begins and parses exactly as the whole packet: every decision in ``frame``
looks only at bytes before the payload (of broken packets, all is copied). Its lengths still speak of the original, so
checksums are changed, never computed anew.
"""

import struct
from typing import Final

from apps.chains.engine.fields import Field
from apps.chains.engine.packets.frame import Frame
from apps.chains.engine.packets.packet_fields import GETTERS, SETTERS, Value
from apps.chains.engine.packets.protocols import AH, ICMPV6, NEIGHBOUR_FIRST, NEIGHBOUR_LAST, TCP, UDP

WITH_PORTS: Final = frozenset({TCP, UDP})


class Packet(Frame):
    """A frame whose fields have names."""

    __slots__ = ()

    @property
    def has_ports(self) -> bool:
        """Whether there are ports to read, or identifiers of ICMP, which stand for them."""
        return self.ports != (0, 0)

    @property
    def is_for_neighbours(self) -> bool:
        """Whether it concerns the link alone, as ARP does: IPv6's neighbour discovery."""
        is_icmp = self.ip_version == 6 and self.proto == ICMPV6 and self.l4 > 0
        return is_icmp and NEIGHBOUR_FIRST <= self.data[self.l4] <= NEIGHBOUR_LAST

    @property
    def tcp_flags(self) -> int:
        """Its TCP flags; 0 without a TCP header."""
        return self.data[self.l4 + 13] if self.proto == TCP and self.l4 else 0

    def addresses(self) -> bytes:
        """Return source and destination address, 8 or 32 bytes; empty without IP."""
        at = self.l3
        if self.ip_version == 4:
            return bytes(self.data[at + 12 : at + 20])
        return bytes(self.data[at + 8 : at + 40]) if self.ip_version else b""

    def flow_key(self) -> bytes:
        """Return addresses, ports and protocol in this order; ports are 0 where there are none. Empty without IP.

        An ICMP error has the key of an answer to the packet that it quotes.
        """
        data, at, proto = self.data, self.l3, self.proto
        if self.quote:
            at, size, proto = self.quoted
            addresses = data[at + size : at + 2 * size] + data[at : at + size]
        elif self.ip_version == 4:
            addresses = data[at + 12 : at + 20]
        elif self.ip_version:
            addresses = data[at + 8 : at + 40]
        else:
            return b""
        src, dst = self.ports
        if dst == src + 2:
            addresses += data[src : src + 4]
        else:
            addresses += (data[src : src + 2] if src else b"\0\0") + (data[dst : dst + 2] if dst else b"\0\0")
        addresses.append(proto)
        return bytes(addresses)

    def get(self, field: Field) -> Value | None:
        """Return a field's value, ``None`` where the packet has none. Integers, except the payload's bytes."""
        return GETTERS[field](self)

    def set(self, field: Field, value: Value) -> None:
        """Write a field and mend the checksums it is part of; nothing where the packet has no such field.

        Args:
            value: as ``get`` returns it; what exceeds the field's width is cut off. Whoever writes
                ``IP_PROTO`` changes what the bytes behind mean. Lengths are measured, not written.
        """
        SETTERS[field](self, value)

    def copy(self) -> "Packet":
        """Return an independent copy. Complexity: linear in the frame, 0.6 us."""
        twin = Packet.__new__(Packet)
        twin.data = self.data[:]
        twin.is_header_only = self.is_header_only
        twin.vlan = self.vlan
        twin.l3 = self.l3
        twin.ip_version = self.ip_version
        twin.proto = self.proto
        twin.l4 = self.l4
        twin.l4_sum = self.l4_sum
        twin.ports = self.ports
        twin.quote = self.quote
        twin.payload = self.payload
        twin.end = self.end
        twin.is_broken = self.is_broken
        twin.datagram = self.datagram
        twin.is_later_fragment = self.is_later_fragment
        twin.is_dst_summed = self.is_dst_summed
        return twin

    def header_copy(self) -> "Packet":
        """Return an independent copy without payload; what is not IP, or broken, is copied whole."""
        has_payload = self.ip_version and not self.is_broken
        return Packet(self.data[: self.payload] if has_payload else self.data[:], True)

    def add_ah(self, spi: int, sequence: int, icv: bytes) -> bool:
        """Insert an authentication header behind the IP header (and hop-by-hop options); mend the lengths.

        Args:
            icv: 12 bytes, so that the header is 24 bytes long and keeps IPv6's alignment.

        Returns:
            ``False`` without IP, or where the packet would become too long: then nothing is changed.

        Deviation: RFC 4302 wants whole datagrams; here each fragment gets its own header, since the peer that
        removes it sees packets one by one as well.
        """
        at = self._ah_place()
        if at is None or len(icv) != 12 or self.ip_bytes + 24 > 0xFFFF + (40 if self.ip_version == 6 else 0):
            return False
        data, link = self.data, self._next_header_at(at)
        header = struct.pack("!BBHII", data[link], 4, 0, spi & 0xFFFFFFFF, sequence & 0xFFFFFFFF) + icv
        self.write_protocol(link, AH)
        data[at:at] = header
        self.change_length(24)
        self.reparse()
        return True

    def remove_ah(self) -> bytes | None:
        """Remove the authentication header that ``add_ah`` inserts; return its bytes, ``None`` where there is none."""
        at = self._ah_place()
        if at is None:
            return None
        data, link = self.data, self._next_header_at(at)
        size = (data[at + 1] + 2) * 4 if len(data) > at + 12 else 0
        if data[link] != AH or not size or self.end < at + size:
            return None
        header = bytes(data[at : at + size])
        self.write_protocol(link, header[0])
        del data[at : at + size]
        self.change_length(-size)
        self.reparse()
        return header

    def _ah_place(self) -> int | None:
        data, l3 = self.data, self.l3
        if self.ip_version == 4:
            return l3 + (data[l3] & 15) * 4
        if self.ip_version != 6:
            return None
        at = l3 + 40
        if data[l3 + 6] == 0 and self.end >= at + 8 and self.end >= at + (data[at + 1] + 1) * 8:
            at += (data[at + 1] + 1) * 8
        return at

    def _next_header_at(self, at: int) -> int:
        if self.ip_version == 4:
            return self.l3 + 9
        return self.l3 + 6 if at == self.l3 + 40 else self.l3 + 40


def parse(data: bytes | bytearray, is_header_only: bool = False) -> Packet:
    """Return the packet of a frame; never raises. A ``bytearray`` is taken over, not copied.

    A checksum of 0xFFFF is written as its equal 0x0000 (UDP's excepted), see ``checksum``.
    Complexity: O(1), 1.5 us.
    """
    return Packet(data if isinstance(data, bytearray) else bytearray(data), is_header_only)
