"""The BPF programs between a wire and the instances of an appliance.

With several active instances, a table remembers each connection's instance, as AWS's Gateway Load Balancer does. Its
key has the LAN side's address and port first, so both directions share an entry. An ICMP error takes the instance of
the packet that it quotes, and a fragment that of its datagram's first one. A new connection, or one whose instance has
failed, gets the instance of its hash bucket.
"""

import socket
from collections.abc import Sequence
from typing import Final, NamedTuple

from apps.chains.agent.hosts.appliances.probes import PROBE_PREFIX
from apps.chains.agent.hosts.stages import tc_code as tc
from apps.chains.agent.hosts.stages.tc_code import SKB, STACK
from apps.chains.engine.nfs.connections import UDP_US
from apps.chains.engine.packets.protocols import ACK, ICMP, SYN, TCP, UDP
from apps.chains.formats.device_spec import INSTANCES_MAX
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import Instruction
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.plane.records import Record, room, word, words

BUCKET_COUNT, NO_INSTANCE = 256, 0xFF
KEY_BYTES, VALUE_BYTES = 40, 16
_FRAGMENT_HEADER, _ICMPV6, _SCTP = 44, 58, 132
_ICMP_ERRORS: Final = (3, 11, 12)
# Registers that calls keep.
_AT, _PROTO, _INSTANCE = 7, 8, 9
# The stack. A key has two addresses, two ports, the protocol, and whether a fragment's ID replaces the ports.
_KEY = -KEY_BYTES
_PORTS, _KEY_PROTO, _IS_ID = _KEY + 32, _KEY + 36, _KEY + 37
# A value has an instance's identity, or a datagram's ports; and a time.
_VALUE, _NOW_NS, _HEADER, _FRAGMENT, _ID, _IS_NEW = -56, -48, -80, -88, -96, -104
_FIRST, _LATER = 1, 2


class Port(Record):
    """One instance."""

    is_usable = word()
    interfaces = words(2)
    connections = word()  # that it was given so far


class Settings(Record):
    """One switch. The counters are by the side at which packets enter."""

    packets = words(2)
    blocked = words(2)
    is_bypassed = word()
    ports = room(INSTANCES_MAX * Port.BYTES)
    buckets = room(BUCKET_COUNT)


class Maps(NamedTuple):
    """Descriptors. Without ``connections``, the first bucket's instance gets everything."""

    settings: int
    connections: int


def entry_program(maps: Maps, side: int, identities: Sequence[int], bypass: int) -> list[Instruction]:
    """Return the program for what enters at a side. ``bypass``: the interface by which the other side is left."""
    code = Code()
    code.do(op.COPY, SKB, 1)
    _count_segments(code, maps, Settings.packets + 8 * side)
    if maps.connections:
        _read_key(code, maps, side)
        _find_instance(code, maps, identities)
        _hash_key(code)
    else:
        code.do(op.SET, 1, value=0)
    code.load_memory(2, maps.settings, Settings.buckets)
    code.do(op.ADD_THAT, 2, 1)
    code.do(op.LOAD_8, _INSTANCE, 2)
    code.jump_if(op.IF_ABOVE, _INSTANCE, "none", value=len(identities) - 1)
    for number, identity in enumerate(identities) if maps.connections else ():
        code.jump_if(op.IF_UNLIKE, _INSTANCE, f"not {number}", value=number)
        _remember(code, maps, identity)
        tc.count(code, maps.settings, Settings.ports + number * Port.BYTES + Port.connections)
        code.place(f"not {number}")
    code.place("chosen")
    _point_to_port(code, maps)
    code.do(op.LOAD_64, 1, 1, Port.interfaces + 8 * side)
    code.do(op.SET, 2, value=0)
    code.call(tc.REDIRECT)
    code.leave(None)
    code.place("none")
    code.load_memory(1, maps.settings, Settings.is_bypassed)
    code.do(op.LOAD_64, 1, 1)
    code.jump_if(op.IF_EQUAL, 1, "blocked", value=0)
    tc.redirect(code, bypass)
    code.place("blocked")
    _count_segments(code, maps, Settings.blocked + 8 * side)
    code.leave(tc.DROP)
    return code.instructions()


def exit_program(maps: Maps, side: int, number: int, identity: int, target: int) -> list[Instruction]:
    """Return the program for what an instance puts out at a side. The switch of another epoch may want it too."""
    code = Code()
    code.do(op.COPY, SKB, 1)
    code.load_memory(1, maps.settings, Settings.ports + number * Port.BYTES + Port.is_usable)
    code.do(op.LOAD_64, 1, 1)
    code.jump_if(op.IF_EQUAL, 1, "done", value=0)
    code.do(op.SET, _AT, value=0)
    for at in (0, 6):
        _load(code, at, _HEADER, 4, "done")
        code.do(op.LOAD_32, 1, STACK, _HEADER)
        code.jump_if(op.IF_EQUAL, 1, "done", value=socket.htonl(int.from_bytes(PROBE_PREFIX)))
    if maps.connections:  # the instance may have opened the connection itself
        _read_key(code, maps, 1 - side)
        tc.look_up(code, maps.connections, _KEY)
        code.jump_if(op.IF_UNLIKE, 0, "known", value=0)
        _remember(code, maps, identity)
        code.place("known")
    tc.send_copy(code, target)
    code.place("done")
    code.leave(tc.NEXT_PROGRAM)
    return code.instructions()


def _count_segments(code: Code, maps: Maps, at: int) -> None:
    code.do(op.LOAD_32, 2, SKB, tc.GSO_SEGMENTS)
    code.jump_if(op.IF_UNLIKE, 2, f"count {at}", value=0)
    code.do(op.SET, 2, value=1)
    code.place(f"count {at}")
    code.load_memory(1, maps.settings, at)
    code.do(op.ATOMIC_ADD, 1, 2)


def _point_to_port(code: Code, maps: Maps) -> None:
    code.do(op.SET, 2, value=Port.BYTES)
    code.do(op.MULTIPLY_THAT, 2, _INSTANCE)
    code.load_memory(1, maps.settings, Settings.ports)
    code.do(op.ADD_THAT, 1, 2)


def _find_instance(code: Code, maps: Maps, identities: Sequence[int]) -> None:
    """Go to ``chosen`` if the connection has an instance that it can keep. Only TCP's never expires."""
    code.do(op.LOAD_64, 1, STACK, _IS_NEW)
    code.jump_if(op.IF_UNLIKE, 1, "new", value=0)
    tc.look_up(code, maps.connections, _KEY)
    code.jump_if(op.IF_EQUAL, 0, "new", value=0)
    code.do(op.LOAD_64, 3, STACK, _NOW_NS)
    code.do(op.LOAD_8, 1, STACK, _KEY_PROTO)
    code.jump_if(op.IF_EQUAL, 1, "current", value=TCP)
    code.set_64(1, 1000 * UDP_US)
    code.do(op.LOAD_64, 2, 0, _NOW_NS - _VALUE)
    code.do(op.ADD_THAT, 1, 2)
    code.jump_if(op.IF_LESS_THAT, 1, "new", 3)
    code.do(op.STORE_64, 0, 3, _NOW_NS - _VALUE)
    code.place("current")
    code.do(op.LOAD_64, 3, 0)
    for number, identity in enumerate(identities):
        code.do(op.SET, _INSTANCE, value=number)
        code.jump_if(op.IF_EQUAL, 3, "listed", value=identity)
    code.jump("new")
    code.place("listed")
    _point_to_port(code, maps)
    code.load_shared(1, 1, Port.is_usable)  # before its interfaces
    code.jump_if(op.IF_UNLIKE, 1, "chosen", value=0)
    code.place("new")


def _hash_key(code: Code) -> None:
    """Leave the key's bucket in register 1."""
    code.do(op.SET, 1, value=0)
    code.set_64(3, tc.MIXING_FACTOR)
    for at in range(_KEY, 0, 8):
        code.do(op.LOAD_64, 2, STACK, at)
        code.do(op.ADD_THAT, 1, 2)
        code.do(op.MULTIPLY_THAT, 1, 3)
        code.do(op.COPY, 2, 1)
        code.do(op.SHIFT_RIGHT, 2, value=32)
        code.do(op.XOR_THAT, 1, 2)
    code.do(op.MULTIPLY_THAT, 1, 3)
    code.do(op.SHIFT_RIGHT, 1, value=65 - BUCKET_COUNT.bit_length())


def _remember(code: Code, maps: Maps, identity: int | None) -> None:
    """Store the key with an instance's identity; without one, with the value on the stack."""
    if identity is not None:
        code.do(op.PUT_64, STACK, offset=_VALUE, value=identity)
    code.load_map(1, maps.connections)
    code.point(2, STACK, _KEY)
    code.point(3, STACK, _VALUE)
    code.do(op.SET, 4, value=0)
    code.call(tc.UPDATE)


def _load(code: Code, at: int, to: int, size: int, failed: str) -> None:
    """Copy bytes to the stack, from an offset behind ``_AT``."""
    code.do(op.COPY, 1, SKB)
    code.point(2, _AT, at)
    code.point(3, STACK, to)
    code.do(op.SET, 4, value=size)
    code.call(tc.LOAD_BYTES)
    code.jump_if(op.IF_UNLIKE, 0, failed, value=0)


def _read_key(code: Code, maps: Maps, side: int) -> None:
    """Write the key of a packet that comes from a side, as far as it can be read; and ``_IS_NEW``, for a SYN."""
    code.call(tc.NOW)
    code.do(op.STORE_64, STACK, 0, _NOW_NS)
    for at in (*range(_KEY, 0, 8), _VALUE, _IS_NEW):
        code.do(op.PUT_64, STACK, offset=at)
    code.do(op.SET, _AT, value=14)
    code.do(op.LOAD_32, 1, SKB, tc.PROTOCOL)
    code.jump_if(op.IF_EQUAL, 1, "is ip", value=socket.htons(0x0800))
    code.jump_if(op.IF_UNLIKE, 1, "read", value=socket.htons(0x86DD))
    code.place("is ip")
    _read_ip(code, side, "outer")
    code.do(op.LOAD_64, 1, STACK, _FRAGMENT)
    code.jump_if(op.IF_EQUAL, 1, "later fragment", value=_LATER)
    code.jump_if(op.IF_EQUAL, _PROTO, "icmp", value=ICMP)
    code.jump_if(op.IF_EQUAL, _PROTO, "icmp", value=_ICMPV6)
    _read_ports(code, side, "outer")
    code.do(op.LOAD_64, 1, STACK, _FRAGMENT)
    code.jump_if(op.IF_EQUAL, 1, "first fragment", value=_FIRST)
    code.jump_if(op.IF_UNLIKE, _PROTO, "read", value=TCP)
    _load(code, 13, _HEADER, 1, "read")
    code.do(op.LOAD_8, 1, STACK, _HEADER)
    code.do(op.AND, 1, value=SYN | ACK)
    code.jump_if(op.IF_UNLIKE, 1, "read", value=SYN)
    code.do(op.PUT_64, STACK, offset=_IS_NEW, value=1)
    code.jump("read")
    code.place("icmp")
    _read_quoted(code, side)
    code.jump("read")
    _read_fragments(code, maps)
    code.place("read")


def _read_quoted(code: Code, side: int) -> None:
    """If an ICMP message is an error, read the key of the packet that it quotes, which came from the other side."""
    _load(code, 0, _HEADER, 1, "read")
    code.do(op.LOAD_8, 1, STACK, _HEADER)
    code.jump_if(op.IF_EQUAL, _PROTO, "icmpv4", value=ICMP)
    code.jump_if(op.IF_LESS, 1, "error", value=128)
    code.jump("read")
    code.place("icmpv4")
    for kind in _ICMP_ERRORS:
        code.jump_if(op.IF_EQUAL, 1, "error", value=kind)
    code.jump("read")
    code.place("error")
    code.do(op.ADD, _AT, value=8)
    _read_ip(code, 1 - side, "quoted")
    _read_ports(code, 1 - side, "quoted")


def _read_fragments(code: Code, maps: Maps) -> None:
    """A first fragment leaves its ports under its ID, where the later ones find them."""
    for name in ("first fragment", "later fragment"):
        code.place(name)
        code.do(op.LOAD_32, 1, STACK, _PORTS)
        code.do(op.STORE_32, STACK, 1, _VALUE)
        code.do(op.LOAD_32, 1, STACK, _ID)
        code.do(op.STORE_32, STACK, 1, _PORTS)
        code.do(op.PUT_8, STACK, offset=_IS_ID, value=1)
        if name == "first fragment":
            _remember(code, maps, None)
            code.jump("has ports")
    tc.look_up(code, maps.connections, _KEY)
    code.jump_if(op.IF_EQUAL, 0, "has ports", value=0)
    code.do(op.LOAD_32, 1, 0)
    code.do(op.STORE_32, STACK, 1, _VALUE)
    code.place("has ports")
    code.do(op.LOAD_32, 1, STACK, _VALUE)
    code.do(op.STORE_32, STACK, 1, _PORTS)
    code.do(op.PUT_8, STACK, offset=_IS_ID, value=0)


def _read_ip(code: Code, side: int, name: str) -> None:
    """Read the header at ``_AT`` into the key, ``_PROTO``, ``_FRAGMENT`` and ``_ID``, and move ``_AT`` behind it."""
    source, destination = _KEY + 16 * side, _KEY + 16 * (1 - side)
    code.do(op.PUT_64, STACK, offset=_FRAGMENT)
    code.do(op.PUT_64, STACK, offset=_ID)
    _load(code, 0, _HEADER, 16, "read")
    code.do(op.LOAD_8, 1, STACK, _HEADER)
    code.jump_if(op.IF_ABOVE, 1, f"{name} ipv6", value=0x4F)
    _load(code, 12, source, 4, "read")
    _load(code, 16, destination, 4, "read")
    code.do(op.LOAD_8, _PROTO, STACK, _HEADER + 9)
    code.do(op.LOAD_8, 1, STACK, _HEADER)
    code.do(op.AND, 1, value=0xF)
    code.do(op.SHIFT_LEFT, 1, value=2)
    code.do(op.ADD_THAT, _AT, 1)
    code.do(op.LOAD_16, 1, STACK, _HEADER + 4)
    _note_fragment(code, _HEADER + 6, more=0x2000, offset=0x1FFF, done=f"{name} protocol")
    code.jump(f"{name} protocol")
    code.place(f"{name} ipv6")
    _load(code, 8, source, 16, "read")
    _load(code, 24, destination, 16, "read")
    code.do(op.LOAD_8, _PROTO, STACK, _HEADER + 6)
    code.do(op.ADD, _AT, value=40)
    code.jump_if(op.IF_UNLIKE, _PROTO, f"{name} protocol", value=_FRAGMENT_HEADER)
    _load(code, 0, _HEADER, 8, "read")
    code.do(op.LOAD_8, _PROTO, STACK, _HEADER)
    code.do(op.ADD, _AT, value=8)
    code.do(op.LOAD_32, 1, STACK, _HEADER + 4)
    _note_fragment(code, _HEADER + 2, more=0x0001, offset=0xFFF8, done=f"{name} protocol")
    code.place(f"{name} protocol")
    code.do(op.STORE_8, STACK, _PROTO, _KEY_PROTO)


def _note_fragment(code: Code, at: int, *, more: int, offset: int, done: str) -> None:
    """Register 1 has the datagram's ID. ``more`` and ``offset`` are masks of the field on the stack."""
    code.do(op.STORE_32, STACK, 1, _ID)
    code.do(op.LOAD_16, 1, STACK, at)
    code.do(op.PUT_64, STACK, offset=_FRAGMENT, value=_LATER)
    code.jump_if(op.IF_ANY_BIT, 1, done, value=socket.htons(offset))
    code.do(op.PUT_64, STACK, offset=_FRAGMENT, value=_FIRST)
    code.jump_if(op.IF_ANY_BIT, 1, done, value=socket.htons(more))
    code.do(op.PUT_64, STACK, offset=_FRAGMENT)


def _read_ports(code: Code, side: int, name: str) -> None:
    for protocol in (TCP, UDP, _SCTP):
        code.jump_if(op.IF_EQUAL, _PROTO, f"{name} ports", value=protocol)
    code.jump("read")
    code.place(f"{name} ports")
    _load(code, 0, _PORTS + 2 * side, 2, "read")
    _load(code, 2, _PORTS + 2 * (1 - side), 2, "read")
