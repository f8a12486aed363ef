"""Evaluates the expressions of ``nft --json --numeric list ruleset`` for one packet. Source: libnftables-json(5).

Addresses and symbolic constants become integers, interfaces are their names, and concatenations are tuples.
"""

import operator
import re
import socket
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from functools import reduce
from ipaddress import ip_address, ip_network
from typing import Any, Final, Protocol

from nfvportal.datapath.linux.trace_records import Packet

CT_INVALID, CT_ESTABLISHED, CT_NEW, CT_UNTRACKED = 1, 2, 8, 64
CT_SEEN_REPLY, CT_CONFIRMED, CT_SNAT, CT_DNAT = 2, 8, 16, 32
_OPERATORS: Final = {
    "&": operator.and_, "|": operator.or_, "^": operator.xor, "<<": operator.lshift, ">>": operator.rshift,
}  # fmt: skip
_ORDER: Final = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
_CLASS_ID: Final = re.compile("([0-9a-f]{1,4}):([0-9a-f]{1,4})")
_VERSIONS: Final = {"ip": 4, "ip6": 6}


class NoMatchError(Exception):
    """The rule ends here: the packet lacks a header, or a map lacks the key."""


class UnknownError(Exception):
    """The value is not known without the real packet, or the expression is not implemented. Its text names it."""


class Host(Protocol):
    """What rules ask the device about."""

    now_s: float

    def fib(self, state: "PacketState", result: str, flags: Iterable[str]) -> int | str:
        """Return the value of a ``fib`` expression."""

    def sender_mac(self, packet: Packet) -> str:
        """Return the source MAC address of an arriving packet. Raises ``UnknownError``."""

    def is_listening(self, protocol: str, address: str, port: int) -> bool:
        """Whether a socket accepts new connections there."""

    def address_of(self, interface: str, towards: str) -> str:
        """Return the address that the kernel selects on an interface for a neighbour; empty if it has none."""


@dataclass(slots=True)
class PacketState:
    """A packet on its way, with the kernel's metadata. It has no conntrack entry while ``ct_state`` is invalid."""

    original: Packet
    packet: Packet
    oif: str = ""
    next_hop: str = ""
    mark: int = 0
    priority: int = 0
    ct_state: int = CT_INVALID
    ct_status: int = 0
    ct_mark: int = 0
    is_intercepted: bool = False
    is_reply: bool = False  # to ``original``
    translated_at: set[str] = field(default_factory=set)


class Expressions:
    """The expressions of one table. Methods raise ``NoMatchError`` or ``UnknownError``.

    Args:
        sets: name -> elements, of its sets and maps.
    """

    def __init__(self, state: PacketState, host: Host, sets: Mapping[str, list[Any]]) -> None:
        self._state, self._host, self._sets = state, host, sets

    def matches(self, match: Mapping[str, Any]) -> bool:
        """Return the result of a comparison."""
        op, left, right = str(match["op"]), match["left"], match["right"]
        if isinstance(right, bool):
            exists = "tcp option" not in left and bool(self.value(left))
            return (exists == right) == (op != "!=")
        value = self.value(left)
        if op in _ORDER:
            return bool(_ORDER[op](value, self.value(right)))
        if (elements := self._elements(right)) is not None:
            if _is_address(left):
                elements = self._candidates(elements, value)
            return any(_covers(_key_of(each), value) for each in elements) == (op != "!=")
        if op in ("in", "!") and isinstance(value, int):
            return bool(value & self.value(right)) == (op == "in")
        if op not in ("==", "!=", "in"):
            raise UnknownError(f"the operator {op}")
        return _covers(right, value) == (op != "!=")

    def lookup(self, mapping: Mapping[str, Any]) -> Any:
        """Return the JSON that a map holds for the packet."""
        key, default = self.value(mapping["key"]), None
        for pattern, data in self._elements(mapping["data"]) or ():
            if _key_of(pattern) == "*":
                default = data
            elif _covers(_key_of(pattern), key):
                return data
        self._require(default is not None)
        return default

    def value(self, expression: Any) -> Any:
        """Return the value of an expression."""
        if not isinstance(expression, dict):
            return _number(expression)
        ((kind, body),) = expression.items()
        if kind in _OPERATORS:
            return reduce(_OPERATORS[kind], map(self.value, body))
        match kind:
            case "concat":
                return tuple(map(self.value, body))
            case "map":
                return self.value(self.lookup(body))
            case "payload" if (body.get("protocol"), body.get("field")) == ("ether", "saddr"):
                return self._host.sender_mac(self._state.packet)
            case "payload":
                return self._header(
                    self._state.packet, body.get("protocol", "raw"), body.get("field", "payload")
                )
            case "meta":
                return self._meta(body["key"])
            case "ct":
                return self._conntrack(body)
            case "fib":
                flags = body.get("flags", ())
                return self._host.fib(
                    self._state, body["result"], [flags] if isinstance(flags, str) else flags
                )
            case "rt" if body["key"] == "nexthop":
                self.require_family(body.get("family"))
                self._require(bool(self._state.next_hop))
                return _number(self._state.next_hop)
            case "rt" if body["key"] == "ipsec":
                return 0  # a trace ends at the tunnel's interface, and knows no IPsec policies
            case "socket" if body["key"] == "transparent":
                self._require(self._state.is_intercepted)
                return 1
            case "tcp option":
                raise NoMatchError
        raise UnknownError(kind)

    def require_family(self, family: str | None) -> None:
        """End the rule if it is for the other IP version."""
        version = self._state.packet.version
        self._require(_VERSIONS.get(family or "", version) == version)

    def _require(self, condition: bool) -> None:
        if not condition:
            raise NoMatchError

    def _elements(self, expression: Any) -> list[Any] | None:
        if isinstance(expression, str) and expression.startswith("@"):
            return self._sets[expression[1:]]
        if isinstance(expression, dict) and "set" in expression:
            return expression["set"] if isinstance(expression["set"], list) else [expression["set"]]
        return None

    def _candidates(self, elements: list[Any], address: int) -> list[Any]:
        """Leave out the other single addresses by their text: a block list has too many to parse."""
        family, size = (socket.AF_INET, 4) if self._state.packet.version == 4 else (socket.AF_INET6, 16)
        text = socket.inet_ntop(family, address.to_bytes(size))
        return [each for each in elements if not isinstance(each, str) or each in (text, "*")]

    def _header(self, packet: Packet, protocol: str, name: str) -> int:
        """nft leaves out the protocol check that a header field implies, so it is made here."""
        ports = {"sport": packet.source_port, "dport": packet.destination_port}
        fields: dict[str, int] = {}
        if protocol in _VERSIONS:
            self.require_family(protocol)
            fields = {
                "saddr": _number(packet.source), "daddr": _number(packet.destination), "dscp": packet.dscp, "ecn": 0,
                "protocol": packet.protocol_number, "nexthdr": packet.protocol_number, "version": packet.version,
                "hdrlength": 5, "id": 0, "frag-off": 0,
            }  # fmt: skip
        elif protocol in ("tcp", "udp"):
            self._require(packet.protocol == protocol)
            fields = ports | {"flags": 0x12 if self._state.is_reply else 0x02}
        elif protocol in ("icmp", "icmpv6"):
            self._require(packet.protocol_number == (1 if protocol == "icmp" else 58))
            request, reply = (8, 0) if protocol == "icmp" else (128, 129)
            fields = {"type": reply if self._state.is_reply else request, "code": 0}
        elif protocol == "th" and packet.protocol != "icmp":
            fields = ports
        elif protocol in ("arp", "sctp", "dccp", "udplite", "esp", "ah", "comp", "igmp", "gre"):
            raise NoMatchError
        if name not in fields:
            raise UnknownError(f"{protocol} {name}")
        return fields[name]

    def _meta(self, key: str) -> int | str:
        state, packet = self._state, self._state.packet
        values: dict[str, int | str] = {
            "mark": state.mark, "priority": state.priority, "l4proto": packet.protocol_number,
            "iif": packet.interface, "iifname": packet.interface, "oif": state.oif, "oifname": state.oif,
            "nfproto": 2 if packet.version == 4 else 10, "protocol": 0x0800 if packet.version == 4 else 0x86DD,
            "time": int(self._host.now_s),
        }  # fmt: skip
        if key == "pkttype" and not ip_address(packet.destination).is_multicast:
            return 0
        if key not in values:
            raise UnknownError(f"meta {key}")
        return values[key]

    def _conntrack(self, body: Mapping[str, Any]) -> int:
        state, key = self._state, body["key"]
        if key == "state":
            return state.ct_state
        self._require(state.ct_state in (CT_NEW, CT_ESTABLISHED))
        values = {"status": state.ct_status, "mark": state.ct_mark, "direction": int(state.is_reply)}
        if key in values:
            return values[key]
        if body.get("dir") == "original" and key.endswith(("ip saddr", "ip daddr", "ip6 saddr", "ip6 daddr")):
            return self._header(state.original, *key.split())
        if body.get("dir") == "original" and key in ("proto-src", "proto-dst"):
            return self._header(state.original, "th", "sport" if key == "proto-src" else "dport")
        raise UnknownError(f"ct {key}")


def _is_address(expression: Mapping[str, Any]) -> bool:
    """Whether an expression is one of the packet's IP addresses, or a masked one."""
    masked = expression.get("&", [expression])[0]
    header = masked.get("payload", {}) if isinstance(masked, dict) else {}
    return header.get("protocol") in _VERSIONS and header.get("field") in ("saddr", "daddr")


def _key_of(element: Any) -> Any:
    """Return the key of a set's or map's element, without its timeout, counter or data."""
    element = element[0] if isinstance(element, list) else element
    return element["elem"]["val"] if isinstance(element, dict) and "elem" in element else element


def _covers(pattern: Any, value: Any) -> bool:
    """Whether a constant, prefix, range or concatenation of them contains a value."""
    if pattern == "*":
        return True
    if isinstance(value, tuple):
        return all(_covers(*each) for each in zip(pattern["concat"], value, strict=True))
    if isinstance(value, str):
        if isinstance(pattern, int) or pattern == "0":  # the index of an interface that does not exist
            return not int(pattern) and not value
        if pattern.endswith("*") and not pattern.endswith("\\*"):
            return value.startswith(pattern[:-1])
        return bool(value == pattern.replace("\\*", "*"))
    if isinstance(pattern, dict) and "prefix" in pattern:
        network = ip_network((pattern["prefix"]["addr"], pattern["prefix"]["len"]), strict=False)
        return bool(value & int(network.netmask) == int(network.network_address))
    if isinstance(pattern, dict) and "range" in pattern:
        return bool(_number(pattern["range"][0]) <= value <= _number(pattern["range"][1]))
    return bool(value == _number(pattern))


def _number(constant: Any) -> int:
    """Return a number, a list of flags, a class ID, a local time or an address as an integer."""
    if isinstance(constant, int):
        return constant
    if isinstance(constant, list):
        return reduce(operator.or_, map(_number, constant))
    if isinstance(constant, dict) and "|" in constant:
        return _number(constant["|"])
    if not isinstance(constant, str):
        raise UnknownError("a constant")
    if constant in ("none", "root"):
        return 0 if constant == "none" else 0xFFFF_FFFF
    if found := _CLASS_ID.fullmatch(constant):
        return int(found[1], 16) << 16 | int(found[2], 16)
    try:
        if " " in constant:
            return int(time.mktime(time.strptime(constant, "%Y-%m-%d %H:%M:%S")))
        return int(constant) if constant.isdigit() else int(ip_address(constant))
    except ValueError:
        raise UnknownError(f"the constant {constant}") from None
