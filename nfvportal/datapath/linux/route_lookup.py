"""Asks the kernel how it would route one packet, as ``ip route get`` does. Source: rtnetlink(7)."""

import socket
import struct
import sys
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import Final

from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.netlink import (
    Netlink,
    iter_attributes,
    iter_messages,
    pack_attribute,
    pack_message,
)
from nfvportal.datapath.linux.trace_records import Packet

RTA_SRC, RTA_IIF, RTA_MARK, RTA_VIA, RTA_IP_PROTO, RTA_SPORT, RTA_DPORT = 2, 3, 16, 18, 27, 28, 29
RTAX_LOCK = 1
RTM_F_LOOKUP_TABLE, RTM_F_FIB_MATCH = 0x1000, 0x2000
ROUTE_BROADCAST, ROUTE_ANYCAST, ROUTE_MULTICAST = 3, 4, 5
NOT_FORWARDED: Final = (netlink.ROUTE_LOCAL, ROUTE_BROADCAST, ROUTE_ANYCAST, ROUTE_MULTICAST)
_ROUTE: Final = struct.Struct("=BBBBBBBBI")
_ADDRESS: Final = struct.Struct("=BBBBI")


@dataclass(frozen=True, slots=True)
class Found:
    """The result of a lookup: ``error`` is an errno, or 0 and ``kind`` a route type. ``gateway`` is empty on-link."""

    error: int = 0
    kind: int = 0
    interface: str = ""
    gateway: str = ""
    table: int = 0
    prefix_length: int = 0
    is_mtu_locked: bool = False


class RouteLookup(Netlink):
    """An rtnetlink socket that also looks up routes. No packet is sent."""

    def arriving(self, packet: Packet, mark: int = 0) -> Found:
        """Return the route of a packet that arrives on ``packet.interface``, after the reverse-path filter."""
        more = [
            _address(RTA_SRC, packet.source),
            pack_attribute(RTA_IIF, struct.pack("=I", socket.if_nametoindex(packet.interface))),
            pack_attribute(RTA_IP_PROTO, bytes([packet.protocol_number])),
        ]
        if packet.protocol != "icmp":
            more.append(pack_attribute(RTA_SPORT, packet.source_port.to_bytes(2)))
            more.append(pack_attribute(RTA_DPORT, packet.destination_port.to_bytes(2)))
        return self._lookup(packet.destination, b"".join(more), mark, has_source=True, tos=packet.dscp << 2)

    def sending(self, destination: str, source: str = "", mark: int = 0, protocol: int = 0) -> Found:
        """Return the route of a packet that the device sends. Without a protocol, IPv4 assumes UDP."""
        more = _address(RTA_SRC, source) if source else b""
        more += pack_attribute(RTA_IP_PROTO, bytes([protocol])) if protocol else b""
        return self._lookup(destination, more, mark, has_source=bool(source))

    def matching(self, destination: str) -> Found:
        """Return the matching entry of the routing table. For an own address, it names the interface that has it."""
        return self._lookup(destination, b"", flags=RTM_F_FIB_MATCH)

    def has_specific_route(self, destination: str) -> bool:
        """Whether the device reaches an address by a route other than a default route."""
        return self.matching(destination).prefix_length > 0

    def global_addresses(self, family: int) -> list[tuple[str, IPv4Interface | IPv6Interface]]:
        """Return interface and address of all addresses with global scope, in the kernel's order."""
        found = []
        for payload in self._dump(
            netlink.RTM_GETADDR, netlink.RTM_NEWADDR, _ADDRESS.pack(family, 0, 0, 0, 0)
        ):
            own_family, length, _, scope, index = _ADDRESS.unpack_from(payload)
            if own_family == family and scope == 0:
                attributes = dict(iter_attributes(payload[_ADDRESS.size :]))
                local = ip_address(attributes.get(netlink.IFA_LOCAL) or attributes[netlink.IFA_ADDRESS])
                found.append((socket.if_indextoname(index), ip_interface(f"{local}/{length}")))
        return found

    def _lookup(
        self,
        destination: str,
        more: bytes,
        mark: int = 0,
        *,
        has_source: bool = False,
        tos: int = 0,
        flags: int = 0,
    ) -> Found:
        family = netlink.family_of(destination)
        bits = 32 if family == socket.AF_INET else 128
        flags |= RTM_F_LOOKUP_TABLE if family == socket.AF_INET else 0  # IPv6 always names the table
        request = _ROUTE.pack(family, bits, bits if has_source else 0, tos, 0, 0, 0, 0, flags)
        request += _address(netlink.RTA_DST, destination) + pack_attribute(RTA_MARK, struct.pack("=I", mark))
        self._socket.send(pack_message(netlink.RTM_GETROUTE, 0, request + more))
        kind, _, payload = next(iter_messages(self._socket.recv(netlink.RECEIVE_BYTES)))
        if kind == netlink.NLMSG_ERROR:
            return Found(error=-struct.unpack_from("=i", payload)[0])
        attributes = dict(iter_attributes(payload[_ROUTE.size :]))
        index, table = (
            int.from_bytes(attributes.get(each, b""), sys.byteorder)
            for each in (netlink.RTA_OIF, netlink.RTA_TABLE)
        )
        gateway = attributes.get(netlink.RTA_GATEWAY) or attributes.get(RTA_VIA, b"")[2:]
        metrics = dict(iter_attributes(attributes.get(netlink.RTA_METRICS, b"")))
        locked = int.from_bytes(metrics.get(RTAX_LOCK, b""), sys.byteorder)
        return Found(
            kind=payload[7],
            interface=socket.if_indextoname(index) if index else "",
            gateway=str(ip_address(gateway)) if gateway else "",
            table=table,
            prefix_length=payload[1],
            is_mtu_locked=bool(locked & 1 << netlink.RTAX_MTU),
        )


def _address(kind: int, text: str) -> bytes:
    return pack_attribute(kind, ip_address(text).packed)
