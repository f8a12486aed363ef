"""Programs of classic BPF, by which the kernel decides what a ring gets: an assembler with places to jump to by name.

They run on what the ring's packets start with: the IP header, or the Ethernet header.
Source: the kernel's Documentation/networking/filter.rst.
"""

import ctypes
import socket
import struct
from collections.abc import Mapping, Sequence
from typing import NamedTuple

_INSTRUCTION = struct.Struct("=HBBI")
_SO_ATTACH_FILTER = 26


class Op:
    """What an instruction does; then numbers that some of them take."""

    LOAD, LOAD_HALF, LOAD_BYTE = 0x20, 0x28, 0x30
    LOAD_BYTE_X, LOAD_X_NUMBER, LOAD_MEMORY, STORE = 0x50, 0x01, 0x60, 0x02
    AND, SHIFT_LEFT, SHIFT_RIGHT, ADD, ADD_X, TO_X, FROM_X = 0x54, 0x64, 0x74, 0x04, 0x0C, 0x07, 0x87
    GO, IF_EQUAL, IF_AT_LEAST, IF_ABOVE_X, IF_ANY, RETURN = 0x05, 0x15, 0x35, 0x2D, 0x45, 0x06
    RANDOM = 0xFFFFF000 + 56  # to load: a new 32-bit number for each packet
    PACKET_TYPE, OUTGOING = 0xFFFFF000 + 4, 4  # to load, and to compare with


class Step(NamedTuple):
    """One instruction; jumps name labels, ``""`` is the next instruction."""

    code: int
    number: int = 0
    yes: str = ""
    no: str = ""
    label: str = ""


def assembled(steps: Sequence[Step]) -> bytes:
    """Return a program as the kernel takes it."""
    places = {step.label: at for at, step in enumerate(steps) if step.label}
    return b"".join(_packed(step, at, places) for at, step in enumerate(steps))


def attach(opened: socket.socket, program: bytes) -> None:
    """Let a socket get only what passes a program."""
    code = ctypes.create_string_buffer(program, len(program))
    place = struct.pack("@HP", len(program) // _INSTRUCTION.size, ctypes.addressof(code))
    opened.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, place)


def _packed(step: Step, at: int, places: Mapping[str, int]) -> bytes:
    def distance(label: str) -> int:
        return places[label] - at - 1 if label else 0

    if step.code == Op.GO:
        return _INSTRUCTION.pack(Op.GO, 0, 0, distance(step.yes))
    return _INSTRUCTION.pack(step.code, distance(step.yes), distance(step.no), step.number)
