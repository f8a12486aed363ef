"""Lists, changes and deletes conntrack entries by netlink. Source: linux/netfilter/nfnetlink_conntrack.h."""

import socket
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from nfvportal.datapath.linux.netfilter import (
    CONNECTION_MARK,
    CONNECTION_MARK_MASK,
    DELETE_CONNECTION,
    NESTED,
    netfilter_socket,
)
from nfvportal.datapath.linux.netlink import (
    NLM_DUMP,
    family_of,
    iter_attributes,
    pack_attribute,
    pack_message,
)
from nfvportal.datapath.linux.nft_state import responses
from nfvportal.datapath.linux.sysctls import read_sysctl

SET_CONNECTION, GET_CONNECTION = 0x100, 0x101
ORIGINAL, REPLY, STATUS, PROTOCOL_INFO, TIMEOUT = 1, 2, 3, 4, 7
SEEN_REPLY, SOURCE_NAT, DESTINATION_NAT = 0x2, 0x10, 0x20
TCP_ESTABLISHED: Final = 3


class Flow(NamedTuple):
    """One direction of a connection. A protocol without ports has 0."""

    protocol: int
    source: str
    destination: str
    source_port: int
    destination_port: int


class Connection(NamedTuple):
    """A conntrack entry. ``tcp_state`` is 0 for other protocols; ``key`` identifies it to the kernel."""

    original: Flow
    reply: Flow
    status: int
    tcp_state: int
    expires_in_s: int
    key: bytes
    mark: int = 0


def connections(mark: int | None = None, family: int = socket.AF_INET) -> Iterator[Connection]:
    """Yield all entries, or those with a mark; none if the kernel lacks ``nf_conntrack_netlink``."""
    request = bytes([family, 0, 0, 0])
    if mark is not None:
        request += pack_attribute(CONNECTION_MARK, mark.to_bytes(4))
        request += pack_attribute(CONNECTION_MARK_MASK, b"\xff" * 4)
    with netfilter_socket() as opened:
        for _, found in responses(opened, pack_message(GET_CONNECTION, NLM_DUMP, request)):
            tcp = dict(iter_attributes(dict(iter_attributes(found.get(PROTOCOL_INFO, b""))).get(1, b"")))
            yield Connection(
                _flow(found[ORIGINAL]),
                _flow(found[REPLY]),
                int.from_bytes(found[STATUS]),
                int.from_bytes(tcp.get(1, b"")),
                int.from_bytes(found.get(TIMEOUT, b"")),
                found[ORIGINAL],
                int.from_bytes(found.get(CONNECTION_MARK, b"")),
            )


def forget(entries: Iterable[Connection]) -> None:
    """Delete entries. One that has expired meanwhile is no error."""
    _send_each(DELETE_CONNECTION, entries)


def unmark(entries: Iterable[Connection]) -> None:
    """Clear the marks of entries. They keep their direction and their NAT."""
    _send_each(SET_CONNECTION, entries, pack_attribute(CONNECTION_MARK, bytes(4)))


def _send_each(kind: int, entries: Iterable[Connection], attributes: bytes = b"") -> None:
    with netfilter_socket() as opened:
        for entry in entries:
            header = bytes([family_of(entry.original.source), 0, 0, 0])
            key = pack_attribute(ORIGINAL | NESTED, entry.key)
            opened.send(pack_message(kind, 0, header + key + attributes))


def table_fill() -> tuple[int, int]:
    """Return the number of entries and their limit; zeros without connection tracking."""
    count, most = (int(read_sysctl(f"net/netfilter/nf_conntrack_{name}") or 0) for name in ("count", "max"))
    return count, most


def _flow(attributes: bytes) -> Flow:
    parts = dict(iter_attributes(attributes))
    addresses, protocol = dict(iter_attributes(parts[1])), dict(iter_attributes(parts[2]))
    family, first = (socket.AF_INET, 1) if 1 in addresses else (socket.AF_INET6, 3)
    return Flow(
        protocol[1][0],
        socket.inet_ntop(family, addresses[first]),
        socket.inet_ntop(family, addresses[first + 1]),
        int.from_bytes(protocol.get(2, b"")),
        int.from_bytes(protocol.get(3, b"")),
    )
