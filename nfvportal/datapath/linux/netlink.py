"""Routes, rules, nexthops and counters by raw netlink: packed ahead, sent in one system call, no subprocess.

Only what the roles need. Messages are plain bytes: a caller may keep them and send them again.
Source: rtnetlink(7), linux/rtnetlink.h, linux/nexthop.h, linux/fib_rules.h.
"""

import contextlib
import errno
import os
import socket
import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_interface, ip_network
from typing import Final, Self

NLM_REQUEST: Final = 0x1
NLM_ACK: Final = 0x4
NLM_REPLACE: Final = 0x100
NLM_DUMP: Final = 0x300
NLM_CREATE: Final = 0x400
NLMSG_ERROR: Final = 2
NLMSG_DONE: Final = 3

RTM_NEWLINK, RTM_GETLINK = 16, 18
RTM_NEWADDR, RTM_DELADDR, RTM_GETADDR = 20, 21, 22
RTM_NEWROUTE, RTM_DELROUTE, RTM_GETROUTE = 24, 25, 26
RTM_NEWRULE, RTM_DELRULE, RTM_GETRULE = 32, 33, 34
RTM_NEWQDISC, RTM_GETQDISC, RTM_NEWTCLASS, RTM_GETTCLASS = 36, 38, 40, 42
RTM_NEWNEXTHOP, RTM_DELNEXTHOP, RTM_GETNEXTHOP = 104, 105, 106

RTA_DST, RTA_OIF, RTA_GATEWAY, RTA_PRIORITY, RTA_PREFSRC, RTA_TABLE, RTA_NH_ID = 1, 4, 5, 6, 7, 15, 30
RTA_METRICS, RTAX_MTU = 8, 2
IFA_ADDRESS, IFA_LOCAL, IFA_PROTO = 1, 2, 11
IFA_F_NODAD = 0x02
NHA_ID, NHA_OIF, NHA_GATEWAY = 1, 5, 6
FRA_SRC, FRA_IIFNAME, FRA_PRIORITY, FRA_TABLE, FRA_PROTOCOL = 2, 3, 6, 15, 21
FRA_DST, FRA_FWMARK, FRA_SUPPRESS_PREFIXLEN, FRA_FWMASK = 1, 10, 14, 16
IFLA_ADDRESS, IFLA_IFNAME, IFLA_MTU, IFLA_MASTER, IFLA_LINKINFO, IFLA_STATS64 = 1, 3, 4, 10, 18, 23
IFLA_OPERSTATE, IFLA_IFALIAS, IFLA_INFO_KIND, IFLA_INFO_SLAVE_KIND = 16, 20, 1, 4
IF_OPER_UP = b"\x06"

IFLA_STATS_LINK_64 = 1
TCA_KIND, TCA_OPTIONS = 1, 2
RTM_NEWSTATS, RTM_GETSTATS = 92, 94

SOL_NETLINK, NETLINK_GET_STRICT_CHK = 270, 12

TABLE_MAIN: Final = 254
PROTOCOL_KERNEL, PROTOCOL_BOOT, PROTOCOL_STATIC, PROTOCOL_DHCP, PROTOCOL_OSPF = 2, 3, 4, 16, 188
ROUTE_UNICAST, ROUTE_LOCAL, ROUTE_BLACK_HOLE, ROUTE_UNREACHABLE, ROUTE_THROW = 1, 2, 6, 7, 9
SCOPE_HOST, SCOPE_ANY = 254, 255
ALL_BITS: Final = 0xFFFF_FFFF
ACTION_TO_TABLE: Final = 1
NEXTHOP_ON_LINK: Final = 4
IFF_UP, IFF_PROMISC, IFF_LOWER_UP = 0x1, 0x100, 0x10000
ARPHRD_ETHER, ETHERNET_BYTES = 1, 14
# The kernel sends at most this much at once; a larger buffer would be taken from the system anew for every call.
RECEIVE_BYTES: Final = 1 << 15
BATCH_COUNT: Final = 64
# Family -> the address that is left out of messages.
_ANY: Final[dict[int, bytes]] = {socket.AF_INET: bytes(4), socket.AF_INET6: bytes(16)}
# What a route of IPv6 gets that was set without a metric.
_METRIC_6: Final = 1024
_HEADER: Final = struct.Struct("=IHHII")
_ROUTE: Final = struct.Struct("=BBBBBBBBI")
_NEXTHOP: Final = struct.Struct("=BBBBI")
_ADDRESS: Final = struct.Struct("=BBBBI")
_QUEUE: Final = struct.Struct("=BxxxiIII")
_STATISTICS: Final = struct.Struct("=B3xII")
_ATTRIBUTE: Final = struct.Struct("=HH")


@dataclass(frozen=True, slots=True, order=True)
class Nexthop:
    """A kernel nexthop object: ``id`` sends to ``gateway`` out of interface number ``oif``."""

    id: int
    gateway: str
    oif: int
    protocol: int


@dataclass(frozen=True, slots=True, order=True)
class Route:
    """A route of one table to a prefix: by a nexthop object or a gateway, or ``kind`` says what happens to the packet.

    Args:
        metric: among routes of a table to the same prefix, the lowest counts.
        kind: ``ROUTE_BLACK_HOLE`` drops packets, ``ROUTE_THROW`` goes on with the next rule; both have no nexthop (0).
        oif: interface by which it leaves, as the kernel tells; to set a route it is needed without a nexthop object.
        gateway: neighbour on that interface, for routes without a nexthop object.
        source: address that packets get which the device itself sends; empty: the kernel chooses.
        mtu_bytes: largest packet that goes this way, where that is less than the interface takes; else 0.
    """

    prefix: str
    table: int
    nexthop_id: int
    protocol: int
    metric: int = 0
    kind: int = ROUTE_UNICAST
    oif: int = field(default=0, compare=False)
    gateway: str = ""
    source: str = ""
    mtu_bytes: int = 0

    @property
    def place(self) -> tuple[str, int, int]:
        """What only one route can have: a route that is set replaces the one before at its place."""
        return self.prefix, self.table, self.metric


@dataclass(frozen=True, slots=True, order=True)
class Rule:
    """``from source iif interface lookup table`` at a priority; ``iif`` is empty for packets from anywhere.

    Args:
        mark: the packet mark to match, in the bits of ``mark_mask``; 0: any packet.
        target: the destination prefix to match; empty: any.
        suppress_length: routes with a prefix of at most this length are ignored; -1: none.
    """

    source: str
    table: int
    priority: int
    protocol: int
    iif: str = ""
    mark: int = 0
    mark_mask: int = ALL_BITS
    target: str = ""
    suppress_length: int = -1


@dataclass(frozen=True, slots=True, order=True)
class Address:
    """An address like ``10.1.1.10/24`` of interface number ``oif``."""

    address: str
    oif: int
    protocol: int


@dataclass(frozen=True, slots=True)
class Link:
    """An interface.

    Args:
        is_promiscuous: by its flag; packet sockets do not count.
        master: index of the bridge, bond or VRF that it is a port of, else 0; ``master_kind``: e.g. ``bridge``.
        kind: the driver of a virtual interface, e.g. ``wireguard``.
        is_operational: its queues have started. ``IFF_RUNNING`` is set earlier, in a new veth's state *unknown*.
    """

    name: str
    index: int
    mac: str
    mtu_bytes: int
    is_ethernet: bool
    is_up: bool
    has_carrier: bool
    is_promiscuous: bool
    master: int
    master_kind: str
    kind: str = ""
    alias: str = ""
    is_operational: bool = field(default=False, compare=False)


@dataclass(frozen=True, slots=True)
class QueueNode:
    """A qdisc or class of interface number ``oif``, with its raw options. A root has the parent ``ALL_BITS``."""

    oif: int
    handle: int
    parent: int
    kind: str
    options: bytes


@dataclass(frozen=True, slots=True)
class InterfaceCounters:
    """Bytes that an interface carried since it exists."""

    rx_bytes: int
    tx_bytes: int


class NetlinkError(OSError):
    """The kernel refused a message; ``errno`` says why."""


def pack_attribute(kind: int, value: bytes) -> bytes:
    """Return one attribute, padded."""
    padding = -len(value) % 4
    return _ATTRIBUTE.pack(4 + len(value), kind) + value + b"\0" * padding


def family_of(text: str) -> int:
    """Return the kernel's number for the version of an address or prefix."""
    return socket.AF_INET6 if ":" in text else socket.AF_INET


def _u32(kind: int, value: int) -> bytes:
    return pack_attribute(kind, struct.pack("=I", value))


def pack_message(kind: int, flags: int, payload: bytes) -> bytes:
    """Return one request."""
    return _HEADER.pack(_HEADER.size + len(payload), kind, NLM_REQUEST | flags, 0, 0) + payload


def pack_nexthop_replace(nexthop: Nexthop) -> bytes:
    """Return the message that creates or redirects a nexthop object."""
    payload = _NEXTHOP.pack(family_of(nexthop.gateway), 0, nexthop.protocol, 0, 0)
    payload += _u32(NHA_ID, nexthop.id) + _u32(NHA_OIF, nexthop.oif)
    payload += pack_attribute(NHA_GATEWAY, ip_address(nexthop.gateway).packed)
    return pack_message(RTM_NEWNEXTHOP, NLM_ACK | NLM_CREATE | NLM_REPLACE, payload)


def pack_nexthop_delete(nexthop_id: int) -> bytes:
    """Return the message that removes a nexthop object, and the routes over it."""
    return pack_message(RTM_DELNEXTHOP, NLM_ACK, _NEXTHOP.pack(0, 0, 0, 0, 0) + _u32(NHA_ID, nexthop_id))


def pack_route_replace(route: Route, *, is_limit_news: bool = False) -> bytes:
    """Return the message that creates a route or sets it right.

    Args:
        is_limit_news: needed to take a limit off again. A message without one leaves it there (Linux 6.18,
            ``fib_find_info_nh``), but is carried out faster.
    """
    hop = _u32(RTA_NH_ID, route.nexthop_id) if route.nexthop_id else b""
    if route.gateway:
        hop = pack_attribute(RTA_GATEWAY, ip_address(route.gateway).packed) + _u32(RTA_OIF, route.oif)
    elif route.oif and not route.nexthop_id:
        hop = _u32(RTA_OIF, route.oif)
    if route.source:
        hop += pack_attribute(RTA_PREFSRC, ip_address(route.source).packed)
    if route.mtu_bytes or is_limit_news:
        hop += pack_attribute(RTA_METRICS, _u32(RTAX_MTU, route.mtu_bytes))
    payload = _route_payload(route, SCOPE_HOST if route.kind == ROUTE_LOCAL else 0)
    return pack_message(RTM_NEWROUTE, NLM_ACK | NLM_CREATE | NLM_REPLACE, payload + hop)


def pack_route_delete(route: Route) -> bytes:
    """Return the message that removes a route."""
    return pack_message(RTM_DELROUTE, NLM_ACK, _route_payload(route, SCOPE_ANY))


def _route_payload(route: Route, scope: int) -> bytes:
    network = ip_network(route.prefix)
    table = route.table if route.table < 256 else 0
    family = family_of(route.prefix)
    flags = NEXTHOP_ON_LINK if route.gateway else 0
    header = _ROUTE.pack(family, network.prefixlen, 0, 0, table, route.protocol, scope, route.kind, flags)
    metric = _u32(RTA_PRIORITY, route.metric) if route.metric else b""
    target = pack_attribute(RTA_DST, network.network_address.packed)
    return header + target + _u32(RTA_TABLE, route.table) + metric


def pack_address_add(address: Address) -> bytes:
    """Return the message that adds an address; adding it again is refused with EEXIST.

    An IPv6 address skips duplicate address detection. During it no socket can bind to the address, and Multipath TCP
    never retries a subflow that failed that way.
    """
    flags = IFA_F_NODAD if family_of(address.address) == socket.AF_INET6 else 0
    payload = _address_payload(address, flags) + pack_attribute(IFA_PROTO, bytes([address.protocol]))
    return pack_message(RTM_NEWADDR, NLM_ACK | NLM_CREATE | 0x200, payload)


def pack_address_delete(address: Address) -> bytes:
    """Return the message that removes an address, and what hangs on it."""
    return pack_message(RTM_DELADDR, NLM_ACK, _address_payload(address))


def _address_payload(address: Address, flags: int = 0) -> bytes:
    interface = ip_interface(address.address)
    header = _ADDRESS.pack(family_of(address.address), interface.network.prefixlen, flags, 0, address.oif)
    packed = interface.ip.packed
    return header + pack_attribute(IFA_LOCAL, packed) + pack_attribute(IFA_ADDRESS, packed)


def pack_rule_add(rule: Rule) -> bytes:
    """Return the message that adds a rule; adding it again is refused with EEXIST."""
    # Without NLM_F_EXCL the kernel would happily hold the same rule twice.
    return pack_message(RTM_NEWRULE, NLM_ACK | NLM_CREATE | 0x200, _rule_payload(rule))


def pack_rule_delete(rule: Rule) -> bytes:
    """Return the message that removes a rule."""
    return pack_message(RTM_DELRULE, NLM_ACK, _rule_payload(rule))


def _rule_payload(rule: Rule) -> bytes:
    network = ip_network(rule.source)
    target = ip_network(rule.target or "0.0.0.0/0")
    header = _ROUTE.pack(
        family_of(rule.source), target.prefixlen, network.prefixlen, 0, 0, 0, 0, ACTION_TO_TABLE, 0
    )
    source = pack_attribute(FRA_SRC, network.network_address.packed) if network.prefixlen else b""
    return (
        header
        + source
        + (pack_attribute(FRA_DST, target.network_address.packed) if target.prefixlen else b"")
        + (_u32(FRA_FWMARK, rule.mark) + _u32(FRA_FWMASK, rule.mark_mask) if rule.mark else b"")
        + (_u32(FRA_SUPPRESS_PREFIXLEN, rule.suppress_length) if rule.suppress_length >= 0 else b"")
        + (pack_attribute(FRA_IIFNAME, rule.iif.encode() + b"\0") if rule.iif else b"")
        + _u32(FRA_PRIORITY, rule.priority)
        + _u32(FRA_TABLE, rule.table)
        + pack_attribute(FRA_PROTOCOL, bytes([rule.protocol]))
    )


class Netlink:
    """One rtnetlink socket. Not thread-safe: each thread has its own.

    ``send`` takes any number of packed messages, ``BATCH_COUNT`` in one system call: the kernel answers all of a call
    before it returns, and the answers must fit into the socket's buffer.
    """

    def __init__(self) -> None:
        self._socket = socket.socket(
            socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.NETLINK_ROUTE
        )
        with contextlib.suppress(
            OSError
        ):  # before 4.20 the kernel sends all routes, and we leave out those of others
            self._socket.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)
        self._socket.bind((0, 0))
        self._socket.settimeout(5.0)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, messages: Sequence[bytes]) -> list[int]:
        """Send messages and return the kernel's answer to each: 0, or the errno.

        The kernel works through them in order, each on its own: one that fails does not stop the next.
        """
        answers: list[int] = []
        for first in range(0, len(messages), BATCH_COUNT):
            batch = messages[first : first + BATCH_COUNT]
            self._socket.send(b"".join(batch))
            while len(answers) < first + len(batch):
                for kind, _, payload in iter_messages(self._socket.recv(RECEIVE_BYTES)):
                    if kind == NLMSG_ERROR:
                        answers.append(-struct.unpack_from("=i", payload)[0])
        return answers

    def send_all(self, messages: Sequence[bytes], *, ignore: frozenset[int] = frozenset()) -> None:
        """Send messages, all of which must succeed or fail with an errno in ``ignore``.

        Raises:
            NetlinkError: the first refusal.
        """
        for code in self.send(messages):
            if code and code not in ignore:
                raise NetlinkError(code, os.strerror(code))

    def nexthops(self, protocol: int) -> list[Nexthop]:
        """Return the nexthop objects of a protocol number."""
        found = []
        for payload in self._dump(
            RTM_GETNEXTHOP, RTM_NEWNEXTHOP, _NEXTHOP.pack(socket.AF_UNSPEC, 0, 0, 0, 0)
        ):
            attributes = dict(iter_attributes(payload[_NEXTHOP.size :]))
            owner = payload[2]
            if owner == protocol and NHA_GATEWAY in attributes and NHA_OIF in attributes:
                gateway = str(ip_address(attributes[NHA_GATEWAY]))
                found.append(Nexthop(_int(attributes[NHA_ID]), gateway, _int(attributes[NHA_OIF]), owner))
        return found

    def routes(self, protocol: int) -> list[Route]:
        """Return the routes of a protocol number, of all tables; ``nexthop_id`` 0 for those without an object."""
        found = []
        asked = _ROUTE.pack(socket.AF_UNSPEC, 0, 0, 0, 0, protocol, 0, 0, 0)
        for payload in self._dump(RTM_GETROUTE, RTM_NEWROUTE, asked):
            family, length, _, _, table, owner, _, kind, _ = _ROUTE.unpack_from(payload)
            if owner != protocol or family not in _ANY:
                continue
            attributes = dict(iter_attributes(payload[_ROUTE.size :]))
            address = ip_address(attributes.get(RTA_DST, _ANY[family]))
            table = _int(attributes[RTA_TABLE]) if RTA_TABLE in attributes else table
            nexthop = _int(attributes[RTA_NH_ID]) if RTA_NH_ID in attributes else 0
            metric = _int(attributes[RTA_PRIORITY]) if RTA_PRIORITY in attributes else 0
            metric = 0 if (family, metric) == (socket.AF_INET6, _METRIC_6) else metric
            oif = _int(attributes[RTA_OIF]) if RTA_OIF in attributes else 0
            gateway = "" if nexthop else _address(attributes.get(RTA_GATEWAY))
            source = _address(attributes.get(RTA_PREFSRC))
            metrics = dict(iter_attributes(attributes.get(RTA_METRICS, b"")))
            mtu_bytes = _int(metrics[RTAX_MTU]) if RTAX_MTU in metrics else 0
            prefix = f"{address}/{length}"
            found.append(Route(prefix, table, nexthop, owner, metric, kind, oif, gateway, source, mtu_bytes))
        return found

    def rules(self, protocol: int) -> list[Rule]:
        """Return the rules of a protocol number."""
        found = []
        for payload in self._dump(
            RTM_GETRULE, RTM_NEWRULE, _ROUTE.pack(socket.AF_UNSPEC, 0, 0, 0, 0, 0, 0, 0, 0)
        ):
            attributes = dict(iter_attributes(payload[_ROUTE.size :]))
            owner = attributes.get(FRA_PROTOCOL, b"\0")[0]
            if owner != protocol or payload[0] not in _ANY:
                continue
            source = f"{ip_address(attributes.get(FRA_SRC, _ANY[payload[0]]))}/{payload[2]}"
            table = _int(attributes[FRA_TABLE]) if FRA_TABLE in attributes else payload[4]
            suppressed = attributes.get(FRA_SUPPRESS_PREFIXLEN)
            rule = Rule(
                source,
                table,
                priority=_int(attributes.get(FRA_PRIORITY, b"")),
                protocol=owner,
                iif=_text(attributes.get(FRA_IIFNAME, b"")),
                mark=_int(attributes.get(FRA_FWMARK, b"")),
                mark_mask=_int(attributes.get(FRA_FWMASK, b"")) or ALL_BITS,
                target=f"{_address(attributes[FRA_DST])}/{payload[1]}" if payload[1] else "",
                suppress_length=struct.unpack("=i", suppressed)[0] if suppressed else -1,
            )
            found.append(rule)
        return found

    def addresses(self, protocol: int) -> list[Address]:
        """Return the addresses of a protocol number; kernels before 5.18 do not know whose an address is."""
        found = []
        for payload in self._dump(RTM_GETADDR, RTM_NEWADDR, _ADDRESS.pack(socket.AF_UNSPEC, 0, 0, 0, 0)):
            _, length, _, _, number = _ADDRESS.unpack_from(payload)
            attributes = dict(iter_attributes(payload[_ADDRESS.size :]))
            owner = attributes.get(IFA_PROTO, b"\0")[0]
            if owner == protocol and payload[0] in _ANY:
                local = attributes.get(IFA_LOCAL) or attributes[IFA_ADDRESS]
                found.append(Address(f"{ip_address(local)}/{length}", number, owner))
        return found

    def counters(self) -> dict[str, InterfaceCounters]:
        """Return the byte counters of every interface."""
        found = {}
        for payload in self._dump(RTM_GETLINK, RTM_NEWLINK, struct.pack("=BBHiII", 0, 0, 0, 0, 0, 0)):
            attributes = dict(iter_attributes(payload[16:]))
            if IFLA_IFNAME in attributes and IFLA_STATS64 in attributes:
                name = attributes[IFLA_IFNAME].rstrip(b"\0").decode(errors="replace")
                _, _, rx_bytes, tx_bytes = struct.unpack_from("=QQQQ", attributes[IFLA_STATS64])
                found[name] = InterfaceCounters(rx_bytes, tx_bytes)
        return found

    def link(self, name: str) -> Link | None:
        """Return the interface of a name; ``None`` if it does not exist."""
        asked = bytes(16) + pack_attribute(IFLA_IFNAME, name.encode() + b"\0")
        self._socket.send(pack_message(RTM_GETLINK, 0, asked))
        kind, _, payload = next(iter_messages(self._socket.recv(RECEIVE_BYTES)))
        return _link(payload) if kind == RTM_NEWLINK else None

    def links(self) -> dict[str, Link]:
        """Return all interfaces by name."""
        return {link.name: link for link in map(_link, self._dump(RTM_GETLINK, RTM_NEWLINK, bytes(16)))}

    def qdiscs(self) -> list[QueueNode]:
        """Return the qdiscs of all interfaces."""
        return list(map(_queue_node, self._dump(RTM_GETQDISC, RTM_NEWQDISC, bytes(_QUEUE.size))))

    def queue_classes(self, oif: int) -> list[QueueNode]:
        """Return the classes of an interface's qdiscs."""
        return list(map(_queue_node, self._dump(RTM_GETTCLASS, RTM_NEWTCLASS, _QUEUE.pack(0, oif, 0, 0, 0))))

    def has_carrier(self, oif: int) -> bool:
        """Return whether an interface is up with a carrier at this moment; one that does not exist has none.

        The kernel's own messages, and its routes, may hear of a lost carrier up to a second later.
        """
        self._socket.send(pack_message(RTM_GETLINK, 0, struct.pack("=BBHiII", 0, 0, 0, oif, 0, 0)))
        kind, _, payload = next(iter_messages(self._socket.recv(RECEIVE_BYTES)))
        return kind == RTM_NEWLINK and bool(struct.unpack_from("=BBHiI", payload)[4] & IFF_LOWER_UP)

    def carried_bytes(self, oif: int) -> tuple[int, int]:
        """Return the bytes that one interface has received and sent. Complexity: one system call each way.

        Raises:
            NetlinkError: there is no such interface.
        """
        self._socket.send(
            pack_message(RTM_GETSTATS, 0, _STATISTICS.pack(0, oif, 1 << (IFLA_STATS_LINK_64 - 1)))
        )
        kind, _, payload = next(iter_messages(self._socket.recv(RECEIVE_BYTES)))
        if kind != RTM_NEWSTATS:
            code = -struct.unpack_from("=i", payload)[0]
            raise NetlinkError(code, os.strerror(code))
        counters = dict(iter_attributes(payload[_STATISTICS.size :]))[IFLA_STATS_LINK_64]
        _, _, received, sent = struct.unpack_from("=QQQQ", counters)
        return received, sent

    def _dump(self, request: int, answer: int, payload: bytes) -> Iterator[bytes]:
        self._socket.send(pack_message(request, NLM_DUMP, payload))
        while True:
            for kind, _, body in iter_messages(self._socket.recv(RECEIVE_BYTES)):
                if kind == NLMSG_DONE:
                    return
                if kind == NLMSG_ERROR:
                    code = -struct.unpack_from("=i", body)[0]
                    raise NetlinkError(code, os.strerror(code))
                if kind == answer:
                    yield body


def iter_messages(data: bytes) -> Iterator[tuple[int, int, bytes]]:
    """Yield (type, flags, payload) of each message; stops at the first that is malformed."""
    offset = 0
    while offset + _HEADER.size <= len(data):
        length, kind, flags, _, _ = _HEADER.unpack_from(data, offset)
        if length < _HEADER.size or offset + length > len(data):
            return
        yield kind, flags, data[offset + _HEADER.size : offset + length]
        offset += length + (-length % 4)


def iter_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (type, value) of each attribute; stops at the first that is malformed."""
    offset = 0
    while offset + _ATTRIBUTE.size <= len(data):
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        if length < _ATTRIBUTE.size or offset + length > len(data):
            return
        yield kind & 0x3FFF, data[offset + _ATTRIBUTE.size : offset + length]
        offset += length + (-length % 4)


def _link(payload: bytes) -> Link:
    _, _, hardware, index, flags = struct.unpack_from("=BBHiI", payload)
    attributes = dict(iter_attributes(payload[16:]))
    details = dict(iter_attributes(attributes.get(IFLA_LINKINFO, b"")))
    return Link(
        name=_text(attributes[IFLA_IFNAME]),
        index=index,
        mac=attributes.get(IFLA_ADDRESS, b"").hex(":"),
        mtu_bytes=_int(attributes[IFLA_MTU]),
        is_ethernet=hardware == ARPHRD_ETHER,
        is_up=bool(flags & IFF_UP),
        has_carrier=bool(flags & IFF_LOWER_UP),
        is_promiscuous=bool(flags & IFF_PROMISC),
        master=_int(attributes.get(IFLA_MASTER, b"")),
        master_kind=_text(details.get(IFLA_INFO_SLAVE_KIND, b"")),
        kind=_text(details.get(IFLA_INFO_KIND, b"")),
        alias=_text(attributes.get(IFLA_IFALIAS, b"")),
        is_operational=attributes.get(IFLA_OPERSTATE) == IF_OPER_UP,
    )


def _queue_node(payload: bytes) -> QueueNode:
    _, oif, handle, parent, _ = _QUEUE.unpack_from(payload)
    attributes = dict(iter_attributes(payload[_QUEUE.size :]))
    return QueueNode(oif, handle, parent, _text(attributes[TCA_KIND]), attributes.get(TCA_OPTIONS, b""))


def _text(value: bytes) -> str:
    return value.rstrip(b"\0").decode(errors="replace")


def _address(value: bytes | None) -> str:
    return str(ip_address(value)) if value else ""


def _int(value: bytes) -> int:
    return int.from_bytes(value[:4], "little" if struct.pack("=H", 1)[0] else "big")


GONE: Final = frozenset({errno.ENOENT, errno.ESRCH})
"""What the kernel answers when something to delete is not there (any more)."""

EXISTS: Final = frozenset({errno.EEXIST})
"""What the kernel answers when something to add is there already."""
