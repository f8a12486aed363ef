"""The two BPF programs of each side.

A packet socket gets its copy before tc runs. So the socket's filter looks the flow up and, on a hit, rejects the packet
and leaves the entry's number in a per-CPU word. The tc program runs next on that CPU, and rewrites and redirects just
those packets. With two lookups, a packet could be duplicated or lost while an entry changes.
"""

import socket
import struct
from typing import Final, NamedTuple

from apps.chains.agent.classifier.fast.kernel_entries import KernelEntry
from apps.chains.agent.classifier.matching import FIRST_PORT
from apps.chains.agent.classifier.offload.segmenter import Segmenter
from apps.chains.engine.packets.protocols import TCP, UDP
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import Instruction
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.linux.numbers import ATTACHMENT_MARK

# Ethernet header without a tag, protocol, side, VLAN tag, then addresses and ports.
KEY: Final = struct.Struct("=14sBB4s36s")
_KEY_PROTO, _KEY_SIDE, _KEY_TAG, _KEY_FLOW = 14, 15, 16, 20

# linux/bpf.h: helpers, their flags, and fields of __sk_buff.
_LOOKUP, _NOW, _STORE_BYTES, _L3_SUM, _L4_SUM, _REDIRECT, _LOAD_BYTES = 1, 5, 9, 10, 11, 23, 26
_RECOMPUTE_SUM, _PSEUDO_HEADER = 1, 0x10
_LENGTH, _PACKET_TYPE, _MARK, _PROTOCOL, _HAS_TAG, _TAG, _TAG_TYPE, _GSO_SIZE = 0, 4, 8, 16, 20, 24, 28, 176
_NEXT_PROGRAM, _DROP, _WHOLE_PACKET = -1, 2, -1
_IPV4, _IPV6 = socket.htons(0x0800), socket.htons(0x86DD)
# Registers that calls keep, and places on the stack.
_SKB, _ENTRY, _IP_BYTES, _HEADER_BYTES, _STACK = 6, 7, 8, 9, 10
_KEY, _IP, _INDEX, _CHOICE, _NOW_NS, _CLOCK = -56, -72, -80, -88, -96, -104
_TCP_FLAGS, _FIN_SYN_RST = _IP + 1, 7


class Maps(NamedTuple):
    """Descriptors. ``flows``: key -> number of an entry. ``choices``: side -> that number per CPU, 0 for none.

    For ``entries`` and ``clocks``, see ``fast/kernel_entries``.
    """

    flows: int
    entries: int
    choices: int
    clocks: int


def lookup_program(maps: Maps, side: int, segmenter: Segmenter | None) -> list[Instruction]:
    """Return the socket filter."""
    code = Code()
    _find_choice(code, maps, side)
    code.do(op.PUT_32, 0, value=0)
    code.do(op.STORE_64, _STACK, 0, _CHOICE)
    # The machine's own stack must still get what is addressed to it.
    code.do(op.LOAD_32, 1, _SKB, _PACKET_TYPE)
    code.jump_if(op.IF_UNLIKE, 1, "miss", value=socket.PACKET_OTHERHOST)
    _read_link(code, side)
    _read_ip(code)
    _read_transport(code)
    _look_up(code, maps.flows, _KEY)
    code.do(op.LOAD_32, 1, 0)
    _find_entry(code, maps)
    _punt_unless_active(code, maps, side)
    _count(code)
    code.do(op.LOAD_64, 1, _STACK, _CHOICE)
    code.do(op.LOAD_32, 2, _STACK, _INDEX)
    code.do(op.STORE_32, 1, 2)
    code.leave(0)
    code.place("punt")
    code.do(op.LOAD_64, 1, _STACK, _NOW_NS)
    code.do(op.STORE_64, _ENTRY, 1, KernelEntry.punted_ns)
    code.place("miss")
    if segmenter is not None:
        segmenter.add_to_filter(code, side)
    code.leave(_WHOLE_PACKET)
    return code.instructions()


def forward_program(maps: Maps, side: int, segmenter: Segmenter | None) -> list[Instruction]:
    """Return the tc program. Nothing from the port of a stage reaches the machine's own stack."""
    code = Code()
    _find_choice(code, maps, side)
    code.do(op.LOAD_32, 1, 0)
    code.jump_if(op.IF_EQUAL, 1, "miss", value=0)
    code.do(op.PUT_32, 0, value=0)
    _find_entry(code, maps)
    code.do(op.LOAD_32, 1, _ENTRY, KernelEntry.sum_at)
    code.jump_if(op.IF_EQUAL, 1, "rewritten", value=0)
    _store(code, 0, KernelEntry.new_mac, 6)
    code.do(op.LOAD_32, 1, _SKB, _PROTOCOL)
    code.jump_if(op.IF_EQUAL, 1, "ipv6", value=_IPV6)
    _store(code, 26, KernelEntry.new_flow, 12)
    code.do(op.SET, 2, value=24)
    code.do(op.SET, 5, value=0)
    _add_to_checksum(code, _L3_SUM, KernelEntry.address_sum)
    code.jump("transport")
    code.place("ipv6")
    # No IP checksum cancels this change in the sum that the NIC computed.
    _store(code, 22, KernelEntry.new_flow, 32, _RECOMPUTE_SUM)
    _store(code, 54, KernelEntry.new_flow + 32, 4)
    code.place("transport")
    for change, flags in ((KernelEntry.address_sum, _PSEUDO_HEADER), (KernelEntry.port_sum, 0)):
        code.do(op.LOAD_32, 2, _ENTRY, KernelEntry.sum_at)
        code.do(op.LOAD_32, 5, _ENTRY, KernelEntry.sum_flags)
        code.do(op.ADD, 5, value=flags)
        _add_to_checksum(code, _L4_SUM, change)
    code.place("rewritten")
    # An open bypass drops unmarked frames from the forwarder, and never sees the original of this one.
    code.do(op.SET, 1, value=ATTACHMENT_MARK)
    code.do(op.STORE_32, _SKB, 1, _MARK)
    code.do(op.LOAD_64, 1, _ENTRY, KernelEntry.target)
    code.do(op.SET, 2, value=0)
    code.call(_REDIRECT)
    code.leave(None)
    code.place("drop")
    code.leave(_DROP)
    code.place("miss")
    if segmenter is not None:
        segmenter.add_to_tc_program(code, side)
    code.leave(_DROP if side >= FIRST_PORT else _NEXT_PROGRAM)
    return code.instructions()


def _look_up(code: Code, descriptor: int, key_at: int) -> None:
    code.load_map(1, descriptor)
    code.point(2, _STACK, key_at)
    code.call(_LOOKUP)
    code.jump_if(op.IF_EQUAL, 0, "miss", value=0)


def _find_choice(code: Code, maps: Maps, side: int) -> None:
    """Begin a program: keep the packet, and point register 0 to this CPU's word."""
    code.do(op.COPY, _SKB, 1)
    code.do(op.PUT_32, _STACK, offset=_INDEX, value=side)
    _look_up(code, maps.choices, _INDEX)


def _find_entry(code: Code, maps: Maps) -> None:
    """Point ``_ENTRY`` to the entry whose number is in register 1."""
    code.do(op.STORE_32, _STACK, 1, _INDEX)
    _look_up(code, maps.entries, _INDEX)
    code.do(op.COPY, _ENTRY, 0)


def _punt_unless_active(code: Code, maps: Maps, side: int) -> None:
    """Fall through if the kernel may forward the packet; see ``fast/handover``."""
    code.call(_NOW)
    code.do(op.STORE_64, _STACK, 0, _NOW_NS)
    code.do(op.LOAD_8, 1, _STACK, _TCP_FLAGS)
    code.jump_if(op.IF_ANY_BIT, 1, "punt", value=_FIN_SYN_RST)
    # Before ``IS_ACTIVE``, because the classifier writes them in the opposite order.
    code.do(op.PUT_32, _STACK, offset=_CLOCK, value=side)
    _look_up(code, maps.clocks, _CLOCK)
    code.load_shared(1, 0)
    code.do(op.LOAD_64, 2, _ENTRY, KernelEntry.punted_ns)
    code.jump_if(op.IF_AT_MOST_THAT, 1, "punt", 2)
    code.load_shared(1, _ENTRY, KernelEntry.is_active)  # before the action
    code.jump_if(op.IF_EQUAL, 1, "punt", value=0)
    code.do(op.LOAD_64, 1, _ENTRY, KernelEntry.lease)
    code.do(op.STORE_32, _STACK, 1, _CLOCK)
    _look_up(code, maps.clocks, _CLOCK)
    code.do(op.LOAD_64, 1, 0)
    code.do(op.LOAD_64, 2, _STACK, _NOW_NS)
    code.jump_if(op.IF_ABOVE_THAT, 2, "punt", 1)


def _load(code: Code, at: int | None, to: int, size: int) -> None:
    """Copy bytes of the packet to the stack; with ``at`` None, the offset is in register 2."""
    code.do(op.COPY, 1, _SKB)
    if at is not None:
        code.do(op.SET, 2, value=at)
    code.point(3, _STACK, to)
    code.do(op.SET, 4, value=size)
    code.call(_LOAD_BYTES)
    code.jump_if(op.IF_UNLIKE, 0, "miss", value=0)


def _read_link(code: Code, side: int) -> None:
    for at in range(0, KEY.size, 8):
        code.do(op.PUT_64, _STACK, offset=_KEY + at)
    _load(code, 0, _KEY, 14)
    code.do(op.PUT_8, _STACK, offset=_KEY + _KEY_SIDE, value=side)
    code.do(op.LOAD_32, 1, _SKB, _HAS_TAG)
    code.jump_if(op.IF_EQUAL, 1, "untagged", value=0)
    code.do(op.LOAD_32, 1, _SKB, _TAG_TYPE)
    code.do(op.STORE_16, _STACK, 1, _KEY + _KEY_TAG)
    code.do(op.LOAD_32, 1, _SKB, _TAG)
    code.do(op.NETWORK_ORDER, 1, value=16)
    code.do(op.STORE_16, _STACK, 1, _KEY + _KEY_TAG + 2)
    code.place("untagged")


def _read_ip(code: Code) -> None:
    """Complete the key, and leave the protocol in register 1. IP options and fragments miss."""
    _load(code, 14, _IP, 16)
    code.do(op.LOAD_16, 1, _STACK, _KEY + 12)
    code.do(op.LOAD_8, 2, _STACK, _IP)
    code.jump_if(op.IF_EQUAL, 1, "ipv6", value=_IPV6)
    code.jump_if(op.IF_UNLIKE, 1, "miss", value=_IPV4)
    code.jump_if(op.IF_UNLIKE, 2, "miss", value=0x45)
    code.do(op.LOAD_16, 1, _STACK, _IP + 6)
    code.jump_if(op.IF_ANY_BIT, 1, "miss", value=socket.htons(0x3FFF))
    _load(code, 26, _KEY + _KEY_FLOW, 12)
    code.do(op.LOAD_16, _IP_BYTES, _STACK, _IP + 2)
    code.do(op.NETWORK_ORDER, _IP_BYTES, value=16)
    code.do(op.SET, _HEADER_BYTES, value=20)
    code.do(op.LOAD_8, 1, _STACK, _IP + 9)
    code.jump("protocol")
    code.place("ipv6")
    code.do(op.SHIFT_RIGHT_32, 2, value=4)
    code.jump_if(op.IF_UNLIKE, 2, "miss", value=6)
    _load(code, 22, _KEY + _KEY_FLOW, 36)
    code.do(op.LOAD_16, _IP_BYTES, _STACK, _IP + 4)
    code.do(op.NETWORK_ORDER, _IP_BYTES, value=16)
    code.do(op.ADD, _IP_BYTES, value=40)
    code.do(op.SET, _HEADER_BYTES, value=40)
    code.do(op.LOAD_8, 1, _STACK, _IP + 6)
    code.place("protocol")
    code.do(op.STORE_8, _STACK, 1, _KEY + _KEY_PROTO)


def _read_transport(code: Code) -> None:
    """Add the transport header's length. A truncated packet misses, because the NFs may treat it differently."""
    code.do(op.SET, 2, value=8)
    code.do(op.PUT_8, _STACK, offset=_TCP_FLAGS)
    code.jump_if(op.IF_EQUAL, 1, "measured", value=UDP)
    code.jump_if(op.IF_UNLIKE, 1, "miss", value=TCP)
    code.point(2, _HEADER_BYTES, 14 + 12)
    _load(code, None, _IP, 2)
    code.do(op.LOAD_8, 2, _STACK, _IP)
    code.do(op.SHIFT_RIGHT_32, 2, value=4)
    code.do(op.SHIFT_LEFT_32, 2, value=2)
    code.jump_if(op.IF_LESS, 2, "miss", value=20)
    code.place("measured")
    code.do(op.ADD_32, _HEADER_BYTES, 2)
    code.jump_if(op.IF_ABOVE_THAT, _HEADER_BYTES, "miss", _IP_BYTES)
    code.do(op.LOAD_32, 1, _SKB, _LENGTH)
    code.point(2, _IP_BYTES, 14)
    code.jump_if(op.IF_ABOVE_THAT, 2, "miss", 1)


def _count(code: Code) -> None:
    """Count the packets and IP bytes that the frame has on the wire."""
    code.do(op.SUBTRACT_32, _IP_BYTES, _HEADER_BYTES)
    code.do(op.SET, 1, value=1)
    code.do(op.LOAD_32, 2, _SKB, _GSO_SIZE)
    code.jump_if(op.IF_EQUAL, 2, "counted", value=0)
    code.point(1, _IP_BYTES, -1)
    code.do(op.ADD_32, 1, 2)
    code.do(op.DIVIDE_32, 1, 2)
    code.place("counted")
    code.do(op.ATOMIC_ADD, _ENTRY, 1, KernelEntry.packets)
    code.do(op.MULTIPLY_32, 1, _HEADER_BYTES)
    code.do(op.ADD_32, 1, _IP_BYTES)
    code.do(op.ATOMIC_ADD, _ENTRY, 1, KernelEntry.ip_bytes)


def _store(code: Code, at: int, source: int, size: int, flags: int = 0) -> None:
    code.do(op.COPY, 1, _SKB)
    code.do(op.SET, 2, value=at)
    code.point(3, _ENTRY, source)
    code.do(op.SET, 4, value=size)
    code.do(op.SET, 5, value=flags)
    code.call(_STORE_BYTES)
    code.jump_if(op.IF_UNLIKE, 0, "drop", value=0)


def _add_to_checksum(code: Code, helper: int, change: int) -> None:
    """Register 2 has the checksum's offset, and register 5 the flags."""
    code.do(op.COPY, 1, _SKB)
    code.do(op.SET, 3, value=0)
    code.do(op.LOAD_32, 4, _ENTRY, change)
    code.call(helper)
    code.jump_if(op.IF_UNLIKE, 0, "drop", value=0)
