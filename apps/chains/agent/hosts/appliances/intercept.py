"""Lets a transparent proxy end TCP connections in a namespace that knows no neighbours.

Its frames go in with the interface's MAC address and without VLAN tags. What the proxy sends gets the Ethernet header
of the client's last frame to that server, reversed if it is for the client.
"""

import struct
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network
from typing import Final

from apps.chains.engine.programs.manifest import BYPASS_MAX
from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get
from nfvportal.datapath.plane.headers import ICMP, ICMPV6, TCP
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load8, load64, net16, store8, store16, store32, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.system_calls import memcpy

PAIRS_MAX: Final = 131_072
INNER_MAC: Final = bytes.fromhex("026e66690001")
_MAC_START, _MAC_END = int.from_bytes(INNER_MAC[:4], "little"), int.from_bytes(INNER_MAC[4:], "little")
_TYPE_AT: Final = 12
# Stands for an ICMP error among the TCP flags.
ERROR: Final = 0x100


class _Prefix(Record):
    length = word()  # of an address
    network = room(16)
    mask = room(16)


class Intercept(Record):
    """Of one proxy."""

    port = word()  # 0 if the NF gets all frames as they are
    pairs = word()  # a flow table of ``_Pair``, by client and server
    bypass_count = word()
    bypass = room(BYPASS_MAX * _Prefix.BYTES)  # servers whose connections pass the proxy by
    # Of the last frame of ``find_pair``.
    key = room(KEY_BYTES)
    server = room(KEY_BYTES)
    client_port = word()
    flags = word()


class _Pair(Record):
    entry = room(VALUE)
    type_at = word()
    header = room(20)  # addresses and tags


def bypass_rows(networks: Sequence[IPv4Network | IPv6Network]) -> bytes:
    """Return the content of ``Intercept.bypass``."""
    return b"".join(
        struct.pack("=q16s16s", one.max_prefixlen // 8, one.network_address.packed, one.netmask.packed)
        for one in networks
    )


@inlined
def _transport(ip: int, end: int, is_ipv6: bool) -> tuple[int, int]:
    """Return the protocol behind an IP header and its address; protocol 0 for a fragment, or without eight bytes."""
    if end < ip + (40 if is_ipv6 else 20) or (not is_ipv6 and net16(ip + 6) & 0x3FFF):
        return 0, ip
    proto, at = (load8(ip + 6), ip + 40) if is_ipv6 else (load8(ip + 9), ip + 4 * (load8(ip) & 15))
    return (proto if at + 8 <= end else 0), at


@inlined
def _is_bypassed(intercept: int) -> bool:
    server, first = intercept + Intercept.server, intercept + Intercept.bypass
    is_listed = False
    for row in range(
        first, first + load64(intercept + Intercept.bypass_count) * _Prefix.BYTES, _Prefix.BYTES
    ):
        is_listed |= (
            load64(row + _Prefix.length) == load8(server + KEY_BYTES - 1)
            and load64(server) & load64(row + _Prefix.mask) == load64(row + _Prefix.network)
            and load64(server + 8) & load64(row + _Prefix.mask + 8) == load64(row + _Prefix.network + 8)
        )
    return is_listed


@compiled
def find_pair(intercept: int, frame: int, size: int, is_to_server: int) -> int:
    """Note a frame's keys and flags; return where its EtherType lies, or 0 if it is of no intercepted connection.

    An ICMP error is of the connection that it quotes.
    """
    at = _TYPE_AT
    while at < 20 and size >= at + 6 and net16(frame + at) in (0x8100, 0x88A8):
        at += 4
    if size < at + 2 or net16(frame + at) not in (0x0800, 0x86DD):
        return 0
    is_ipv6, ip, end, direction = net16(frame + at) == 0x86DD, frame + at + 2, frame + size, is_to_server
    proto, tcp = _transport(ip, end, is_ipv6)
    flags = load8(tcp + 13) if proto == TCP and tcp + 14 <= end else 0
    if proto == (ICMPV6 if is_ipv6 else ICMP) and (
        1 <= load8(tcp) <= 4 if is_ipv6 else load8(tcp) in (3, 11, 12)
    ):
        ip, direction, flags = tcp + 8, 1 - is_to_server, ERROR
        proto, tcp = _transport(ip, end, is_ipv6)
    if proto != TCP or net16(tcp + 2 * direction) != load64(intercept + Intercept.port):
        return 0
    source, length = (ip + 8, 16) if is_ipv6 else (ip + 12, 4)
    key, server = intercept + Intercept.key, intercept + Intercept.server
    for place in range(0, KEY_BYTES, 8):
        store64(key + place, 0)
        store64(server + place, 0)
    memcpy(key, source + (1 - direction) * length, length)
    memcpy(key + length, source + direction * length, length)
    store8(key + KEY_BYTES - 1, 2 * length)
    memcpy(server, key + length, length)
    store8(server + KEY_BYTES - 1, length)
    store64(intercept + Intercept.client_port, net16(tcp + 2 * (1 - direction)))
    store64(intercept + Intercept.flags, flags)
    return 0 if _is_bypassed(intercept) else at


@inlined
def strip_header(intercept: int, frame: int, type_at: int, is_to_server: int) -> int:
    """Address the frame of the last ``find_pair`` to the proxy; return by how many bytes its start has moved."""
    if is_to_server:
        pairs, key = load64(intercept + Intercept.pairs), intercept + Intercept.key
        pair = flow_get(0, pairs, key, 1) or flow_add(0, pairs, key)
        store64(pair + _Pair.type_at, type_at)
        memcpy(pair + _Pair.header, frame, type_at)
    start = frame + type_at - _TYPE_AT
    for at in (start, start + 6):
        store32(at, _MAC_START)
        store16(at + 4, _MAC_END + (at - start))
    return start - frame


@inlined
def restore_header(intercept: int, frame: int, size: int, is_to_server: int) -> int:
    """Give a frame from the proxy its header, which may begin before it; return the new start, or 0 to discard it."""
    if find_pair(intercept, frame, size, is_to_server) != _TYPE_AT:
        return 0
    pair = flow_get(0, load64(intercept + Intercept.pairs), intercept + Intercept.key, 1)
    if not pair:
        return 0
    start = frame + _TYPE_AT - load64(pair + _Pair.type_at)
    memcpy(start, pair + _Pair.header, load64(pair + _Pair.type_at))
    if not is_to_server:
        memcpy(start, pair + _Pair.header + 6, 6)
        memcpy(start + 6, pair + _Pair.header, 6)
    return start
