"""Reads what nftables holds by netlink, in a form that changes with its configuration but not with traffic.

Source: linux/netfilter/nf_tables.h.
"""

import contextlib
import socket
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

from nfvportal.datapath.linux.netfilter import ELEMENTS, SET_NAME, TABLE_NAME, netfilter_socket
from nfvportal.datapath.linux.netlink import (
    NLM_DUMP,
    NLMSG_DONE,
    NLMSG_ERROR,
    RECEIVE_BYTES,
    iter_attributes,
    iter_messages,
    pack_attribute,
    pack_message,
)

GET_TABLE, GET_CHAIN, GET_RULE, GET_SET, GET_ELEMENT, GET_GENERATION = (
    0xA01,
    0xA04,
    0xA07,
    0xA0A,
    0xA0D,
    0xA10,
)
GENERATION_ID, TABLE_FLAGS, CHAIN_NAME, CHAIN_HOOK, CHAIN_POLICY = 1, 2, 3, 4, 5
RULE_CHAIN, RULE_EXPRESSIONS, EXPRESSION_NAME, SET_FLAGS = 2, 4, 1, 3
SET_ANONYMOUS, SET_TIMEOUT, SET_DYNAMIC = 0x1, 0x10, 0x20
TABLE_DORMANT: Final = 0x1
ELEMENT_KEY, ELEMENT_EXPRESSION, EXPRESSION_DATA, COUNTER_BYTES, COUNTER_PACKETS = 1, 7, 2, 1, 2
GET_OBJECT, OBJECT_NAME, OBJECT_TYPE, OBJECT_DATA, OBJECT_COUNTER = 0xA13, 2, 3, 4, 1
STATEFUL: Final = (b"counter\0", b"quota\0", b"last\0")
FAMILY_NAMES: Final = {1: "inet", 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}


def generation() -> int:
    """Return the number that the kernel increments with every nftables transaction; 0 without nftables."""
    with contextlib.suppress(OSError), netfilter_socket() as opened:
        for _, found in responses(opened, pack_message(GET_GENERATION, 0, bytes(4))):
            return int.from_bytes(found[GENERATION_ID])
    return 0


def fingerprints(table: str, volatile: Collection[str] = ()) -> dict[str, int]:
    """Return family -> hash of the contents, for each table of this name.

    Args:
        volatile: sets whose elements do not count. Those of dynamic sets and sets with timeouts never do.
    """
    with netfilter_socket() as opened:
        return {
            FAMILY_NAMES[family]: hash((found[TABLE_FLAGS], *_contents(opened, family, table, volatile)))
            for family, found in dump_objects(opened, GET_TABLE, socket.AF_UNSPEC, table)
        }


def contents(table: str) -> dict[int, list[object]]:
    """Return family -> chains, rules and sets of the tables of this name, in a form that leaves out name and flags."""
    with netfilter_socket() as opened:
        return {
            family: list(_contents(opened, family, table, ()))
            for family, _ in dump_objects(opened, GET_TABLE, socket.AF_UNSPEC, table)
        }


def table_dormancy() -> dict[tuple[str, str], bool]:
    """Return family and name of every table -> whether it is dormant."""
    if not generation():
        return {}
    with netfilter_socket() as opened:
        return {
            (FAMILY_NAMES[family], found[TABLE_NAME].rstrip(b"\0").decode(errors="replace")): bool(
                int.from_bytes(found[TABLE_FLAGS]) & TABLE_DORMANT
            )
            for family, found in responses(opened, pack_message(GET_TABLE, NLM_DUMP, bytes(4)))
        }


def element_count(table: str, name: str) -> int:
    """Return how many elements the IPv4 and IPv6 sets of this name hold together."""
    with netfilter_socket() as opened:
        return sum(
            len(dump_elements(opened, family, table, name)) for family in (socket.AF_INET, socket.AF_INET6)
        )


def counted_bytes(table: str, name: str) -> dict[str, int]:
    """Return address -> byte counter, of the IPv4 and IPv6 sets of this name."""
    return {
        socket.inet_ntop(family, key): counts[1] for family, key, counts in _element_counters(table, name)
    }


def counted_packets(table: str, name: str) -> dict[bytes, int]:
    """Return key -> packet counter, of the same sets. Each field of a key is padded to a multiple of four bytes."""
    return {key: counts[0] for _, key, counts in _element_counters(table, name)}


def counted_traffic(table: str, name: str) -> dict[bytes, tuple[int, int]]:
    """Return key -> packets and bytes, of the same sets."""
    return {key: counts for _, key, counts in _element_counters(table, name)}


def named_counters(table: str) -> Counter[str]:
    """Return name -> packets, summed over the tables of this name."""
    packets = Counter[str]()
    with netfilter_socket() as opened:
        for _, found in dump_objects(opened, GET_OBJECT, socket.AF_UNSPEC, table):
            if int.from_bytes(found[OBJECT_TYPE]) == OBJECT_COUNTER:
                value = dict(iter_attributes(found[OBJECT_DATA]))[COUNTER_PACKETS]
                packets[found[OBJECT_NAME].rstrip(b"\0").decode()] += int.from_bytes(value)
    return packets


def _element_counters(table: str, name: str) -> Iterator[tuple[int, bytes, tuple[int, int]]]:
    with netfilter_socket() as opened:
        for family in (socket.AF_INET, socket.AF_INET6):
            for element in dump_elements(opened, family, table, name):
                found = dict(iter_attributes(element))
                ((_, key),) = iter_attributes(found[ELEMENT_KEY])
                counter = dict(iter_attributes(found[ELEMENT_EXPRESSION]))[EXPRESSION_DATA]
                counts = dict(iter_attributes(counter))
                yield (
                    family,
                    key,
                    (int.from_bytes(counts[COUNTER_PACKETS]), int.from_bytes(counts[COUNTER_BYTES])),
                )


def _contents(opened: socket.socket, family: int, table: str, volatile: Collection[str]) -> Iterator[object]:
    for _, chain in dump_objects(opened, GET_CHAIN, family, table):
        yield chain[CHAIN_NAME], chain.get(CHAIN_HOOK), chain.get(CHAIN_POLICY)
    for _, rule in dump_objects(opened, GET_RULE, family, table):
        yield rule[RULE_CHAIN], _without_state(rule.get(RULE_EXPRESSIONS, b""))
    for _, found in dump_objects(opened, GET_SET, family, table):
        name, flags = found[SET_NAME].rstrip(b"\0").decode(), int.from_bytes(found.get(SET_FLAGS, b""))
        yield name
        if name not in volatile and not flags & (SET_ANONYMOUS | SET_TIMEOUT | SET_DYNAMIC):
            yield dump_elements(opened, family, table, name)


def _without_state(expressions: bytes) -> bytes:
    if not any(name in expressions for name in STATEFUL):
        return expressions
    items = (item for _, item in iter_attributes(expressions))
    return b"".join(item for item in items if dict(iter_attributes(item))[EXPRESSION_NAME] not in STATEFUL)


def dump_elements(opened: socket.socket, family: int, table: str, name: str) -> frozenset[bytes]:
    """Return the attributes of each element of a set."""
    parts = dump_objects(opened, GET_ELEMENT, family, table, pack_attribute(SET_NAME, name.encode() + b"\0"))
    return frozenset(item for _, part in parts for _, item in iter_attributes(part.get(ELEMENTS, b"")))


def dump_objects(
    opened: socket.socket, kind: int, family: int, table: str, more: bytes = b""
) -> list[tuple[int, dict[int, bytes]]]:
    """Return family and attributes of a table's objects. The kernel filters only some kinds by table."""
    name = table.encode() + b"\0"
    request = pack_message(kind, NLM_DUMP, bytes([family, 0, 0, 0]) + pack_attribute(TABLE_NAME, name) + more)
    return [each for each in responses(opened, request) if each[1].get(TABLE_NAME) == name]


def responses(opened: socket.socket, request: bytes) -> Iterator[tuple[int, dict[int, bytes]]]:
    """Send a netfilter request, and yield family and attributes of each response."""
    opened.send(request)
    while True:
        for kind, _, payload in iter_messages(opened.recv(RECEIVE_BYTES)):
            if kind in (NLMSG_DONE, NLMSG_ERROR):  # an error means that the object does not exist
                return
            yield payload[0], dict(iter_attributes(payload[4:]))
