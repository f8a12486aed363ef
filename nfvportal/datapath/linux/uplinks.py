"""Finds the source address and the router of an interface, however the machine's network was configured.

In order: the operator's choice, the main table, any other table, a point-to-point link, a DHCP lease.
"""

import contextlib
import json
import socket
import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address, ip_interface
from typing import Final, Literal, NamedTuple

from nfvportal.datapath.linux import netlink
from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.dhcp_leases import leased_routers
from nfvportal.datapath.linux.netlink import Netlink, family_of, iter_attributes, pack_attribute
from nfvportal.datapath.linux.numbers import OWN_PROTOCOLS, PORTAL_PROTOCOL

INTERNET: Final = {4: "0.0.0.0", 6: "::"}
TUNNEL_KINDS: Final = (b"wireguard", b"tun", b"vxlan")
RTA_MULTIPATH, NHA_GROUP = 9, 2
IFF_LOOPBACK, IFF_POINTOPOINT = 0x8, 0x10
UNSTABLE_6: Final = 0x01 | 0x08 | 0x20 | 0x40  # temporary, duplicate, deprecated, tentative
_ANY_LINK_LOCAL: Final = "fe80::1/64"
_LINK: Final = struct.Struct("=BBHiII")
_ADDRESS: Final = struct.Struct("=BBBBI")
_ROUTE: Final = struct.Struct("=BBBBBBBBI")
_HOP: Final = struct.Struct("=HBBi")
Origin = Literal["operator", "main table", "other table", "point-to-point", "DHCP lease"]


@dataclass(frozen=True, slots=True)
class Uplink:
    """How packets leave by one interface. ``router`` is empty on a point-to-point link and for a neighbour."""

    interface: str
    index: int
    source: str
    router: str
    origin: Origin


class Port(NamedTuple):
    """An interface with its global addresses, such as ``192.0.2.1/30``, except those that the agent added."""

    name: str
    number: int
    mac: str
    flags: int
    is_tunnel: bool
    addresses: list[str]


class _Route(NamedTuple):
    rank: tuple[bool, int, int]
    router: str
    source: str
    origin: Origin


def find_uplink(interface: str, destination: str = INTERNET[4], router: str = "") -> Uplink | None:
    """Return how an interface reaches an address; ``None`` if it is missing, down, or has no address or router.

    Args:
        router: the operator's choice; ignored if it is of the other IP version.
    """
    with _Kernel() as kernel, contextlib.suppress(OSError):  # it may vanish at any moment
        for port in kernel.ports(socket.if_nametoindex(interface)):
            return _uplink(kernel, port, destination, router)
    return None


def find_ipv6_router(interface: str, router: str = "") -> Uplink | None:
    """Do what ``find_uplink`` does for IPv6, also if the interface has only a link-local address. It has no source."""
    with _Kernel() as kernel, contextlib.suppress(OSError):
        for port in kernel.ports(socket.if_nametoindex(interface)):
            found = _uplink(kernel, port._replace(addresses=[_ANY_LINK_LOCAL]), INTERNET[6], router)
            return found and replace(found, source="")
    return None


def all_uplinks(destination: str) -> list[Uplink]:
    """Return every interface, except tunnels, that may reach an address.

    A router that only a role was configured with is found in that role's routes.
    """
    found = []
    with _Kernel() as kernel:
        for port in (port for port in kernel.ports() if not port.is_tunnel):
            with contextlib.suppress(OSError):
                found.append(
                    _uplink(kernel, port, destination, "")
                    or _uplink(kernel, port, destination, kernel.role_router(port, family_of(destination)))
                )
    return [uplink for uplink in found if uplink]


def with_default_route(candidates: Iterable[Port]) -> set[str]:
    """Return the names of those that the system routes the Internet by, in any table and IP version."""
    found = set()
    with _Kernel() as kernel:
        for port in candidates:
            with contextlib.suppress(OSError):  # it may vanish at any moment
                if any(route for anywhere in INTERNET.values() for route in kernel.routes_to(port, anywhere)):
                    found.add(port.name)
    return found


class KnownUplinks:
    """``find_uplink`` that falls back on an interface's last router for as long as its address stays the same.

    A flap deletes static routes, and not every network manager restores them.
    """

    def __init__(self) -> None:
        self._last: dict[tuple[str, str, str], Uplink] = {}

    def find(self, interface: str, destination: str = INTERNET[4], router: str = "") -> Uplink | None:
        """Return how an interface reaches an address; ``None`` if it cannot."""
        key = interface, destination, router
        if uplink := find_uplink(*key):
            self._last[key] = uplink
            return uplink
        last = self._last.get(key)
        uplink = last and find_uplink(interface, destination, last.router)
        return uplink if uplink and last and uplink.source == last.source else None


def held_addresses() -> set[tuple[str, str]]:
    """Return interface and address with length of every global address, also of tentative ones and the agent's own."""
    return {
        (row["ifname"], f"{one['local']}/{one['prefixlen']}")
        for row in json.loads(run_program("ip", "-json", "address"))
        for one in row["addr_info"]
        if one["scope"] == "global"
    }


def ports() -> list[Port]:
    """Return all interfaces except the loopback."""
    with _Kernel() as kernel:
        return kernel.ports()


def interface_addresses() -> dict[str, list[str]]:
    """Return the addresses of each interface; see ``Port``."""
    return {port.name: port.addresses for port in ports()}


def _uplink(kernel: "_Kernel", port: Port, destination: str, router: str) -> Uplink | None:
    family = family_of(destination)
    addresses = [ip_interface(text) for text in port.addresses if family_of(text) == family]
    if not addresses or not port.flags & netlink.IFF_UP:
        return None

    def via(router: str, origin: Origin, preferred: str = "") -> Uplink:
        neighbour = ip_address(router or destination)
        source = min(addresses, key=lambda one: (str(one.ip) != preferred, neighbour not in one.network))
        return Uplink(port.name, port.number, str(source.ip), router, origin)

    if router and family_of(router) == family:
        return via(str(ip_address(router)), "operator")
    if route := min(kernel.routes_to(port, destination), default=None):
        return via(route.router, route.origin, route.source)
    if port.flags & IFF_POINTOPOINT:
        return via("", "point-to-point")
    for leased in leased_routers(port.name, port.number, port.addresses):
        if any(leased in address.network for address in addresses):  # else the lease is from another network
            return via(str(leased), "DHCP lease")
    return None


class _Kernel(Netlink):
    """Reads one interface's addresses and routes. The kernel filters, so other interfaces cost nothing here."""

    def ports(self, index: int = 0) -> list[Port]:
        """Return one interface, or with 0 all."""
        request = _LINK.pack(0, 0, 0, index, 0, 0)
        if index:
            self._socket.send(netlink.pack_message(netlink.RTM_GETLINK, 0, request))
            messages = netlink.iter_messages(self._socket.recv(netlink.RECEIVE_BYTES))
            payloads = [payload for kind, _, payload in messages if kind == netlink.RTM_NEWLINK]
        else:
            payloads = list(self._dump(netlink.RTM_GETLINK, netlink.RTM_NEWLINK, request))
        found = {port.number: port for port in map(_port, payloads) if not port.flags & IFF_LOOPBACK}
        for payload in self._dump(netlink.RTM_GETADDR, netlink.RTM_NEWADDR, _ADDRESS.pack(0, 0, 0, 0, index)):
            family, length, flags, scope, number = _ADDRESS.unpack_from(payload)
            fields = dict(iter_attributes(payload[_ADDRESS.size :]))
            owner = fields.get(netlink.IFA_PROTO, b"\0")[0]
            is_stable = family == socket.AF_INET or (family == socket.AF_INET6 and not flags & UNSTABLE_6)
            if number in found and not scope and is_stable and owner not in OWN_PROTOCOLS:
                local = fields.get(netlink.IFA_LOCAL) or fields[netlink.IFA_ADDRESS]
                found[number].addresses.append(f"{ip_address(local)}/{length}")
        return list(found.values())

    def routes_to(self, port: Port, destination: str) -> Iterator[_Route]:
        """Yield the system's routes to an address by this interface. The lowest rank is the best."""
        target = ip_address(destination)
        for length, protocol, fields in self._routes_by(port, family_of(destination)):
            difference = int.from_bytes(fields.get(netlink.RTA_DST, b"")) ^ int(target)
            # What the agent installs is derived from uplinks. Reading it back would keep a router that is long gone.
            if protocol not in OWN_PROTOCOLS and not difference >> (target.max_prefixlen - length):
                is_other = _number(fields, netlink.RTA_TABLE) != netlink.TABLE_MAIN
                rank = is_other, -length, _number(fields, netlink.RTA_PRIORITY)
                source = _address(fields, netlink.RTA_PREFSRC)
                yield _Route(
                    rank, self._router(port, fields), source, "other table" if is_other else "main table"
                )

    def role_router(self, port: Port, family: int) -> str:
        """Return a router that a role uses on this interface, outside the main table; empty if there is none."""
        for _, protocol, fields in self._routes_by(port, family):
            is_of_role = protocol in OWN_PROTOCOLS and protocol != PORTAL_PROTOCOL
            is_other = _number(fields, netlink.RTA_TABLE) != netlink.TABLE_MAIN
            if is_of_role and is_other and (router := self._router(port, fields)):
                return router
        return ""

    def _routes_by(self, port: Port, family: int) -> list[tuple[int, int, dict[int, bytes]]]:
        """Return prefix length, protocol and attributes of the interface's unicast routes in all tables."""
        request = _ROUTE.pack(family, 0, 0, 0, 0, 0, 0, netlink.ROUTE_UNICAST, 0)
        request += pack_attribute(netlink.RTA_OIF, struct.pack("=I", port.number))
        return [
            (payload[1], payload[5], dict(iter_attributes(payload[_ROUTE.size :])))
            for payload in self._dump(netlink.RTM_GETROUTE, netlink.RTM_NEWROUTE, request)
        ]

    def _router(self, port: Port, fields: dict[int, bytes]) -> str:
        """Return a route's router on this interface: its own, that of one of its paths, or its nexthop object's."""
        hops = fields.get(RTA_MULTIPATH, b"")
        while hops:
            size, _, _, index = _HOP.unpack_from(hops)
            if index == port.number:
                return _address(dict(iter_attributes(hops[_HOP.size : size])), netlink.RTA_GATEWAY)
            hops = hops[size:]
        if netlink.RTA_GATEWAY in fields or netlink.RTA_NH_ID not in fields:
            return _address(fields, netlink.RTA_GATEWAY)
        payloads = self._dump(netlink.RTM_GETNEXTHOP, netlink.RTM_NEWNEXTHOP, bytes(8))
        objects = [dict(iter_attributes(payload[8:])) for payload in payloads]
        by_id = {_number(one, netlink.NHA_ID): one for one in objects}
        named = by_id.get(_number(fields, netlink.RTA_NH_ID), {})
        members = [
            by_id.get(number, {}) for (number,) in struct.iter_unpack("=I4x", named.get(NHA_GROUP, b""))
        ]
        here = (one for one in (named, *members) if _number(one, netlink.NHA_OIF) == port.number)
        return _address(next(here, {}), netlink.NHA_GATEWAY)


def _port(payload: bytes) -> Port:
    _, _, hardware, index, flags, _ = _LINK.unpack_from(payload)
    fields = dict(iter_attributes(payload[_LINK.size :]))
    kind = dict(iter_attributes(fields.get(netlink.IFLA_LINKINFO, b""))).get(netlink.IFLA_INFO_KIND, b"")
    name = fields[netlink.IFLA_IFNAME].rstrip(b"\0").decode(errors="replace")
    mac = fields[netlink.IFLA_ADDRESS].hex(":") if hardware == netlink.ARPHRD_ETHER else ""
    return Port(name, index, mac, flags, kind.rstrip(b"\0") in TUNNEL_KINDS, [])


def _number(fields: dict[int, bytes], kind: int) -> int:
    return int(struct.unpack("=I", fields.get(kind, bytes(4)))[0])


def _address(fields: dict[int, bytes], kind: int) -> str:
    return str(ip_address(fields[kind])) if kind in fields else ""
