"""Write BPF instructions by name, with places to jump to: an assembler without a compiler.

Calls lose registers 0 to 5 and keep 6 to 9; 10 is the end of 512 bytes of stack; 1 to 5 are a call's arguments.

Source: Linux Documentation/bpf/standardization/instruction-set.rst.
"""

import platform
from typing import Final

from nfvportal.datapath.linux.bpf import Instruction

# To register from memory at (register, offset); to memory from a register; to memory a number.
LOAD_8, LOAD_16, LOAD_32, LOAD_64 = 0x71, 0x69, 0x61, 0x79
STORE_8, STORE_16, STORE_32, STORE_64 = 0x73, 0x6B, 0x63, 0x7B
PUT_8, PUT_16, PUT_32, PUT_64 = 0x72, 0x6A, 0x62, 0x7A
# With a number; with a register. Those with 32 clear the upper half.
SET, SET_32, ADD, SHIFT_LEFT_32, SHIFT_RIGHT_32 = 0xB7, 0xB4, 0x07, 0x64, 0x74
COPY, COPY_32, ADD_32, XOR_32, OR_32 = 0xBF, 0xBC, 0x0C, 0xAC, 0x4C
SUBTRACT_32, MULTIPLY_32, DIVIDE_32 = 0x1C, 0x2C, 0x3C
# All 64 bits: with a number; with a register.
AND, SHIFT_LEFT, SHIFT_RIGHT = 0x57, 0x67, 0x77
ADD_THAT, SUBTRACT_THAT, MULTIPLY_THAT, AND_THAT, OR_THAT, XOR_THAT = 0x0F, 0x1F, 0x2F, 0x5F, 0x4F, 0xAF
ATOMIC_ADD: Final = 0xDB  # a register to memory
NETWORK_ORDER: Final = 0xDC  # the value: bits to swap
EXCHANGE, IS_EXCHANGE = 0xDB, 0xE1  # of a register and memory, atomic; it needs this value
# The same for 32 bits, and other values: add, and return the old value; store if register 0 has the old value.
EXCHANGE_32, IS_FETCH_ADD, IS_COMPARE_EXCHANGE = 0xC3, 0x01, 0xF1
# Jumps: with a number; with a register.
IF_EQUAL, IF_ANY_BIT, IF_UNLIKE, IF_UNLIKE_32, IF_LESS = 0x15, 0x45, 0x55, 0x56, 0xA5
IF_ABOVE_THAT, IF_UNLIKE_THAT, IF_LESS_THAT, IF_AT_MOST_THAT = 0x2D, 0x5D, 0xAD, 0xBD
IF_ABOVE, IF_AT_MOST, IF_EQUAL_THAT = 0x25, 0xB5, 0x1D
_JUMP, _CALL, _EXIT, _LOAD_ADDRESS, _MAP, _MAP_VALUE, _OWN_FUNCTION = 0x05, 0x85, 0x95, 0x18, 1, 2, 1
_STACK, _LAST_WORD = 10, -512
_REORDERS_LOADS: Final = platform.machine() != "x86_64"


class Code:
    """A program in the making."""

    def __init__(self) -> None:
        self._rows: list[Instruction] = []
        self._jumps: dict[int, str] = {}
        self._places: dict[str, int] = {}

    def do(self, code: int, target: int, source: int = 0, offset: int = 0, value: int = 0) -> None:
        """Add an instruction; ``value`` is taken as 32 bits."""
        self._rows.append((code, target, source, offset, (value & 0xFFFFFFFF ^ 1 << 31) - (1 << 31)))

    def load_shared(self, target: int, base: int, offset: int = 0, size: int = LOAD_64) -> None:
        """Load a number that another CPU writes, before all later loads. This may overwrite the stack's last word.

        x86-64 keeps loads in order. Elsewhere an exchange is the barrier: BPF has no load-acquire before Linux 6.15.
        """
        self.do(size, target, base, offset)
        if _REORDERS_LOADS:
            self.do(STORE_64, _STACK, target, _LAST_WORD)
            self.do(EXCHANGE, _STACK, target, _LAST_WORD, IS_EXCHANGE)

    def set_64(self, target: int, value: int) -> None:
        """Set a register to a number of 64 bits."""
        self.do(_LOAD_ADDRESS, target, value=value)
        self.do(0, 0, value=value >> 32)

    def point(self, target: int, base: int, offset: int) -> None:
        """Set a register to another one plus a number."""
        self.do(COPY, target, base)
        self.do(ADD, target, value=offset)

    def jump_if(self, code: int, left: int, place: str, right: int = 0, value: int = 0) -> None:
        """Go on at a place further down if a register compares so with another one, or with a number."""
        self._jumps[len(self._rows)] = place
        self.do(code, left, right, 0, value)

    def jump(self, place: str) -> None:
        """Go on at a place further down."""
        self.jump_if(_JUMP, 0, place)

    def place(self, name: str) -> None:
        """Name what follows."""
        self._places[name] = len(self._rows)

    def call(self, helper: int) -> None:
        """Call a function of the kernel; register 0 gets its answer."""
        self.do(_CALL, 0, value=helper)

    def call_own(self, place: str) -> None:
        """Call a function of this program: what stands at a place behind its end, up to a ``leave``."""
        self._jumps[len(self._rows)] = place
        self.do(_CALL, 0, _OWN_FUNCTION)

    def leave(self, answer: int | None = 0) -> None:
        """End the program, or the function; with ``None``, register 0 is the result."""
        if answer is not None:
            self.do(SET_32, 0, value=answer)
        self.do(_EXIT, 0)

    def load_map(self, target: int, descriptor: int) -> None:
        """Put a map into a register, as an argument of a call."""
        self.do(_LOAD_ADDRESS, target, _MAP, value=descriptor)
        self.do(0, 0)

    def load_memory(self, target: int, descriptor: int, at: int = 0) -> None:
        """Let a register point into what ``shared_memory`` made."""
        self.do(_LOAD_ADDRESS, target, _MAP_VALUE, value=descriptor)
        self.do(0, 0, value=at)

    def instructions(self) -> list[Instruction]:
        """Return the program."""
        rows = self._rows.copy()
        for at, name in self._jumps.items():
            code, target, source, _, value = rows[at]
            distance = self._places[name] - at - 1
            rows[at] = (
                (code, 0, source, 0, distance) if code == _CALL else (code, target, source, distance, value)
            )
        return rows
