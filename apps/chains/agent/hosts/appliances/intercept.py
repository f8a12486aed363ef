"""Lets a transparent proxy end TCP connections in a namespace that knows no neighbours.

Its frames go in with the interface's MAC address and without VLAN tags. What the proxy sends gets the Ethernet header
of the client's last frame to that server, reversed if it is for the client.
"""

from typing import Final

from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_get
from nfvportal.datapath.plane.headers import TCP
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load8, load64, net16, store8, store16, store32, store64
from nfvportal.datapath.plane.records import Record, room, word
from nfvportal.datapath.plane.system_calls import memcpy

PAIRS_MAX: Final = 131_072
INNER_MAC: Final = bytes.fromhex("026e66690001")
_MAC_START, _MAC_END = int.from_bytes(INNER_MAC[:4], "little"), int.from_bytes(INNER_MAC[4:], "little")
_TYPE_AT: Final = 12


class Intercept(Record):
    """Of one proxy."""

    port = word()  # 0 if the NF gets all frames as they are
    pairs = word()  # a flow table of ``_Pair``, by client and server
    key = room(KEY_BYTES)


class _Pair(Record):
    entry = room(VALUE)
    type_at = word()
    header = room(20)  # addresses and tags


@compiled
def find_pair(intercept: int, frame: int, size: int, is_to_server: int) -> int:
    """Write the key of a frame; return where its EtherType lies, or 0 if it is of no intercepted connection."""
    at = _TYPE_AT
    while at < 20 and size >= at + 6 and net16(frame + at) in (0x8100, 0x88A8):
        at += 4
    ip = frame + at + 2
    if (
        size >= at + 22
        and net16(frame + at) == 0x0800
        and load8(ip + 9) == TCP
        and not net16(ip + 6) & 0x3FFF
    ):
        source, length, tcp = ip + 12, 4, ip + 4 * (load8(ip) & 15)
    elif size >= at + 42 and net16(frame + at) == 0x86DD and load8(ip + 6) == TCP:
        source, length, tcp = ip + 8, 16, ip + 40
    else:
        return 0
    if frame + size < tcp + 4 or net16(tcp + 2 * is_to_server) != load64(intercept + Intercept.port):
        return 0
    key = intercept + Intercept.key
    for place in range(key, key + KEY_BYTES, 8):
        store64(place, 0)
    memcpy(key, source + (1 - is_to_server) * length, length)
    memcpy(key + length, source + is_to_server * length, length)
    store8(key + KEY_BYTES - 1, 2 * length)
    return at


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
