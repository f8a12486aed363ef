"""Step ``copies`` of the kernel's help: a leader sends entries once, a program makes a copy for each other follower.

The program stands where datagrams leave the leader's device. It knows a datagram that is for several by its kind and
its addressee, who is the first of them; the copies differ only in addressee and checksums. Without the program the
first one still gets it, and heartbeats, which are never copied, show the others what they lack.
"""

import os
import socket
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from apps.cluster.agent.raft.wire import Kind, address_of, packed_address
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf import (
    TYPE_CLASSIFIER,
    Instruction,
    attach_to_egress,
    is_attached,
    load_program,
)

_PASS_ON: Final = -1
_STORE, _REPLACE_HEAD_SUM, _REPLACE_SUM, _CLONE_REDIRECT = 9, 10, 11, 13  # functions of the kernel
_PSEUDO_HEADER, _KEEP_NO_SUM = 0x10, 0x20
_DATA, _DATA_END = 76, 80  # in struct __sk_buff
# Places in an Ethernet frame with an IPv4 header without options.
_TYPE, _SIZES, _PROTOCOL, _HEAD_SUM, _SOURCE, _TARGET, _PORTS, _TARGET_PORT = 12, 14, 23, 24, 26, 30, 34, 36
_SUM, _KIND, _END = 40, 45, 46


class Way(NamedTuple):
    """How a member is reached: number of the interface, and the Ethernet address behind it."""

    interface: int
    ethernet: bytes


def ways_to(name: str, members: Sequence[str]) -> list[Way] | None:
    """Return how the kernel reaches each member; ``None``: not all by one interface, without a router, or not yet."""
    own, found = address_of(name)[0], {}
    for line in Path("/proc/net/arp").read_text().splitlines()[1:]:
        host, _, flags, ethernet, _, interface = line.split()
        if int(flags, 16) & 2:
            found[host] = Way(socket.if_nametoindex(interface), bytes.fromhex(ethernet.replace(":", "")))
    ways = []
    for member in members:
        host = address_of(member)[0]
        if host == own or host.startswith("127."):
            ways.append(Way(socket.if_nametoindex("lo"), bytes(6)))
        elif host in found:
            ways.append(found[host])
        else:
            return None
    return ways if len({way.interface for way in ways}) == 1 else None


def copying_program(name: str, members: Sequence[str], ways: Sequence[Way]) -> list[Instruction]:
    """Return the program that copies what ``name`` sends to the first member, if it is for several, for the others."""
    code, own = op.Code(), packed_address(name)
    targets = [packed_address(member) for member in members]
    code.do(op.COPY, 6, 1)
    code.do(op.LOAD_32, 2, 1, _DATA)
    code.do(op.LOAD_32, 3, 1, _DATA_END)
    code.do(op.COPY, 4, 2)
    code.do(op.ADD, 4, value=_END)
    code.jump_if(op.IF_ABOVE_THAT, 4, "pass on", 3)
    for load, at, wanted in (
        (op.LOAD_16, _TYPE, b"\x08\x00"),
        (op.LOAD_8, _SIZES, b"\x45"),
        (op.LOAD_8, _PROTOCOL, bytes([socket.IPPROTO_UDP])),
        (op.LOAD_8, _KIND, bytes([Kind.ENTRIES])),
        (op.LOAD_32, _SOURCE, own[:4]),
        (op.LOAD_32, _TARGET, targets[0][:4]),
        (op.LOAD_32, _PORTS, own[4:] + targets[0][4:]),
    ):
        code.do(load, 4, 2, at)
        code.jump_if(op.IF_UNLIKE_32, 4, "pass on", value=_number(wanted))
    before = targets[0]
    for target, way in zip((*targets[1:], targets[0]), (*ways[1:], ways[0]), strict=True):
        _redirect(code, before, target, way.ethernet)
        if target != targets[0]:
            code.do(op.COPY, 1, 6)
            code.do(op.SET_32, 2, value=way.interface)
            code.do(op.SET_32, 3)
            code.call(_CLONE_REDIRECT)
        before = target
    code.place("pass on")
    code.leave(_PASS_ON)
    return code.instructions()


def _redirect(code: op.Code, before: bytes, target: bytes, ethernet: bytes) -> None:
    """Let the frame go to another address, with right checksums."""
    for at, value in ((0, ethernet), (_TARGET, target[:4]), (_TARGET_PORT, target[4:])):
        for place in range(0, len(value), 2):
            code.do(op.PUT_16, 10, 0, place - 8, _number(value[place : place + 2]))
        code.do(op.COPY, 1, 6)
        code.do(op.SET_32, 2, value=at)
        code.do(op.COPY, 3, 10)
        code.do(op.ADD, 3, value=-8)
        code.do(op.SET_32, 4, value=len(value))
        code.do(op.SET_32, 5)
        code.call(_STORE)
    for function, at, part, flags in (
        (_REPLACE_HEAD_SUM, _HEAD_SUM, slice(4), 4),
        (_REPLACE_SUM, _SUM, slice(4), 4 | _PSEUDO_HEADER | _KEEP_NO_SUM),
        (_REPLACE_SUM, _SUM, slice(4, 6), 2 | _KEEP_NO_SUM),
    ):
        code.do(op.COPY, 1, 6)
        code.do(op.SET_32, 2, value=at)
        code.do(op.SET_32, 3, value=_number(before[part]))
        code.do(op.SET_32, 4, value=_number(target[part]))
        code.do(op.SET_32, 5, value=flags)
        code.call(function)


def _number(field: bytes) -> int:
    """Return a field of a packet as the kernel's programs load it."""
    return int.from_bytes(field, sys.byteorder)


class Copies:
    """The program of one leader, for the followers that it sends to."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._wanted: Sequence[str] = ()
        self._made: tuple[Sequence[str], Sequence[Way]] | None = None
        self._link = -1

    def reach(self, members: Sequence[str]) -> bool:
        """Return whether a datagram to the first of these members reaches all; if not, it may after ``renew``."""
        self._wanted = members
        return self._made is not None and self._made[0] == members

    def renew(self) -> None:
        """Have the right program in place: members and their addresses change, and interfaces go and come again.

        Raises:
            OSError: the kernel refused.
        """
        if not self._wanted:
            return
        ways = ways_to(self._name, self._wanted)
        if self._made == (self._wanted, ways) and is_attached(self._link):
            return
        self.close()
        if ways is not None:
            rows = copying_program(self._name, self._wanted, ways)
            program = load_program(TYPE_CLASSIFIER, "nfv_raft_copies", rows)
            try:
                self._link = attach_to_egress(ways[0].interface, program)
            finally:
                os.close(program)
            self._made = self._wanted, ways

    def close(self) -> None:
        """Take the program away, as the kernel itself does when this process ends."""
        if self._made is not None:
            os.close(self._link)
            self._made = None
