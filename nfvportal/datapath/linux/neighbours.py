"""ARP and NDP tables: the entries and size of the kernel's, and updates for those of neighbours."""

import contextlib
import os
import socket
import struct
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from nfvportal.datapath.linux.netlink import (
    NLM_ACK,
    NLM_CREATE,
    Netlink,
    family_of,
    iter_attributes,
    pack_attribute,
    pack_message,
)
from nfvportal.datapath.linux.sysctls import ensure_sysctl, read_sysctl

# By default the kernel evicts entries early above the first number, and refuses new ones above the second.
DEFAULT_LIMITS: Final = {"gc_thresh2": 512, "gc_thresh3": 1024}
STEP_COUNT: Final = 256
# From linux/neighbour.h. The states are REACHABLE, STALE, DELAY and PROBE: the neighbour has responded.
RTM_NEWNEIGH, RTM_GETNEIGH, NDA_DST, NDA_LLADDR, NDA_CACHEINFO = 28, 30, 1, 2, 3
_RESOLVED: Final = 0x02 | 0x04 | 0x08 | 0x10
NTF_USE: Final = 0x01
_NEIGHBOUR: Final = struct.Struct("=B3xiHBB")


class Neighbour(NamedTuple):
    """An Ethernet neighbour. ``age_s`` is the time since its last sign of life, to about a minute."""

    interface: str
    address: str
    mac: str
    age_s: float


class NeighbourTables(Netlink):
    """An rtnetlink socket that also reads the ARP and NDP tables."""

    def neighbours(self) -> Iterator[Neighbour]:
        """Yield the resolved entries."""
        names = dict(socket.if_nameindex())
        for payload in self._dump(RTM_GETNEIGH, RTM_NEWNEIGH, bytes(_NEIGHBOUR.size)):
            family, index, state, _, _ = _NEIGHBOUR.unpack_from(payload)
            if family in (socket.AF_INET, socket.AF_INET6) and state & _RESOLVED and index in names:
                found = dict(iter_attributes(payload[_NEIGHBOUR.size :]))
                if len(mac := found.get(NDA_LLADDR, b"")) == 6:
                    confirmed, _, updated = struct.unpack_from("=III", found[NDA_CACHEINFO])
                    age_s = min(confirmed, updated) / os.sysconf("SC_CLK_TCK")
                    yield Neighbour(
                        names[index], socket.inet_ntop(family, found[NDA_DST]), mac.hex(":"), age_s
                    )

    def refresh(self, places: Iterable[tuple[str, str]]) -> None:
        """Have the kernel resolve these addresses on these interfaces, as if it had a packet for each."""
        indexes = {name: index for index, name in socket.if_nameindex()}
        requests = []
        for interface, address in places:
            if interface in indexes:
                family = family_of(address)
                header = _NEIGHBOUR.pack(family, indexes[interface], 0, NTF_USE, 0)
                target = pack_attribute(NDA_DST, socket.inet_pton(family, address))
                requests.append(pack_message(RTM_NEWNEIGH, NLM_ACK | NLM_CREATE, header + target))
        self.send(requests)


def neighbour_macs() -> dict[tuple[str, str], str]:
    """Return interface and IP address -> MAC address."""
    with NeighbourTables() as tables:
        return {(each.interface, each.address): each.mac for each in tables.neighbours()}


def make_room_for_neighbours(count: int) -> None:
    """Raise the limits so that about so many neighbours fit in addition to the usual ones; never lower them.

    All network namespaces share the tables, and only the first one has the settings.

    Raises:
        OSError: the kernel rejected a value.
    """
    if more := count - count % STEP_COUNT:
        for family in ("ipv4", "ipv6"):
            for limit, default in DEFAULT_LIMITS.items():
                name = f"net/{family}/neigh/default/{limit}"
                if int(read_sysctl(name) or 0) < default + more:
                    ensure_sysctl(name, str(default + more))


def announce_address(interface: str, address: str) -> None:
    """Make neighbours forget an address's former holder; for IPv4, with a gratuitous ARP request (RFC 5227)."""
    if ":" in address:
        with contextlib.suppress(OSError):
            _advertise(interface, address)
        return
    with contextlib.suppress(OSError), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as opened:
        opened.bind((interface, 0))
        mac, packed = opened.getsockname()[4], socket.inet_aton(address)
        request = struct.pack("!HHBBH6s4s6x4s", 1, 0x0800, 6, 4, 1, mac, packed, packed)
        opened.sendto(request, (interface, 0x0806, 0, 0, b"\xff" * 6))


def _advertise(interface: str, address: str) -> None:
    """Send an unsolicited neighbour advertisement with the flags Router and Override (RFC 4861, 7.2.6)."""
    with (
        Netlink() as kernel,
        socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as opened,
    ):
        if (link := kernel.link(interface)) and link.is_ethernet:
            target, mac = socket.inet_pton(socket.AF_INET6, address), bytes.fromhex(link.mac.replace(":", ""))
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 0)
            opened.sendto(
                struct.pack("!B3xB3x16sBB6s", 136, 0xA0, target, 2, 1, mac), ("ff02::1", 0, 0, link.index)
            )
