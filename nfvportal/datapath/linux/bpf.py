"""The bpf(2) system call: maps and programs, without a compiler or a library.

Source: bpf(2), linux/bpf.h. Needs CAP_BPF outside user namespaces (or root): an ordinary user is refused.
"""

import ctypes
import errno
import mmap
import os
import platform
import struct
from collections.abc import Iterator, Sequence
from typing import Final

_CALL_NUMBERS: Final = {"x86_64": 321, "aarch64": 280, "riscv64": 280, "ppc64le": 361, "s390x": 351}
_MAP_CREATE, _LOOKUP, _UPDATE, _DELETE, _NEXT_KEY, _PROGRAM_LOAD = range(6)
_INFO, _LINK_CREATE = 15, 28
_TYPE_HASH, _TYPE_LRU_HASH, _NO_PREALLOCATION = 1, 9, 1
_TYPE_ARRAY, _TYPE_PROGRAM_ARRAY, _TYPE_PER_CPU_ARRAY, _SHARED = 2, 3, 6, 1 << 10
TYPE_SOCKET_FILTER: Final = 1
TYPE_CLASSIFIER: Final = 3
_INGRESS, _EGRESS, _BEFORE_OTHERS = 46, 47, 1 << 3
_INSTRUCTION: Final = struct.Struct("=BBhi")
_LOG_BYTES: Final = 1 << 16
_libc = ctypes.CDLL(None, use_errno=True)

# (code, destination register, source register, offset, immediate)
Instruction = tuple[int, int, int, int, int]


def _call(command: int, attributes: bytes) -> int:
    number = _CALL_NUMBERS.get(platform.machine())
    if number is None:
        raise OSError(38, f"the bpf(2) system call number is unknown for {platform.machine()}")
    buffer = ctypes.create_string_buffer(attributes, len(attributes))
    answer = int(_libc.syscall(number, command, buffer, len(attributes)))
    if answer < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return answer


def refusal_of(error: OSError) -> str:
    """Return for an operator why a map or program was refused."""
    reasons: dict[int | None, str] = {
        errno.EPERM: "the agent lacks CAP_BPF or CAP_NET_ADMIN; run it as root, outside a user namespace",
        errno.ENOSYS: "the kernel has no BPF support",
    }
    return reasons.get(error.errno, error.strerror or str(error))


def _address(buffer: ctypes.Array[ctypes.c_char]) -> int:
    return ctypes.addressof(buffer)


class BpfMap:
    """A hash map of fixed sizes. Changing an entry is atomic: programs see the old value or the new one."""

    def __init__(self, descriptor: int, key_bytes: int, value_bytes: int) -> None:
        self.descriptor = descriptor
        self._key_bytes = key_bytes
        self._value_bytes = value_bytes

    @classmethod
    def create(cls, name: str, key_bytes: int, value_bytes: int, entries_max: int) -> "BpfMap":
        """Make a map.

        Raises:
            OSError: the kernel refused.
        """
        attributes = struct.pack(
            "=IIIIIII16s",
            _TYPE_HASH,
            key_bytes,
            value_bytes,
            entries_max,
            # Entries of their own, freed when no program reads them any more.
            _NO_PREALLOCATION,
            0,
            0,
            name.encode(),
        )
        return cls(_call(_MAP_CREATE, attributes), key_bytes, value_bytes)

    def set(self, key: bytes, value: bytes) -> None:
        """Add or replace an entry."""
        self._element(_UPDATE, key, ctypes.create_string_buffer(value, self._value_bytes))

    def delete(self, key: bytes) -> None:
        """Remove an entry."""
        self._element(_DELETE, key, None)

    def items(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all entries; nobody else may change the map meanwhile."""
        key: bytes | None = None
        while True:
            following = ctypes.create_string_buffer(self._key_bytes)
            try:
                self._element(_NEXT_KEY, key, following)
            except FileNotFoundError:
                return
            key = following.raw
            value = ctypes.create_string_buffer(self._value_bytes)
            self._element(_LOOKUP, key, value)
            yield key, value.raw

    def _element(self, command: int, key: bytes | None, value: ctypes.Array[ctypes.c_char] | None) -> None:
        held = None if key is None else ctypes.create_string_buffer(key, self._key_bytes)
        at = 0 if held is None else _address(held)
        to = 0 if value is None else _address(value)
        _call(command, struct.pack("=IIQQQ", self.descriptor, 0, at, to, 0))

    def close(self) -> None:
        """Give the descriptor back; programs that use the map keep it alive."""
        os.close(self.descriptor)


def shared_memory(name: str, size_bytes: int, count: int = 1) -> tuple[int, mmap.mmap]:
    """Return the descriptor of an array map, and its values: programs and this process both write to them.

    Raises:
        OSError: the kernel refused.
    """
    attributes = struct.pack("=IIIIIII16s", _TYPE_ARRAY, 4, size_bytes, count, _SHARED, 0, 0, name.encode())
    descriptor = _call(_MAP_CREATE, attributes)
    return descriptor, mmap.mmap(descriptor, -(-size_bytes * count // mmap.PAGESIZE) * mmap.PAGESIZE)


def per_cpu_array(name: str, size_bytes: int, count: int) -> int:
    """Return the descriptor of an array map of which each CPU has its own copy; errors as of ``shared_memory``."""
    attributes = struct.pack("=IIIIIII16s", _TYPE_PER_CPU_ARRAY, 4, size_bytes, count, 0, 0, 0, name.encode())
    return _call(_MAP_CREATE, attributes)


def lru_table(name: str, key_bytes: int, value_bytes: int, entries_max: int) -> int:
    """Return the descriptor of a hash map that forgets its least recently used entries when it is full."""
    sizes = key_bytes, value_bytes, entries_max
    return _call(_MAP_CREATE, struct.pack("=IIIIIII16s", _TYPE_LRU_HASH, *sizes, 0, 0, 0, name.encode()))


def program_array(name: str) -> BpfMap:
    """Return a map from 0 to a program's descriptor, for a tail call; errors as of ``shared_memory``.

    The kernel empties it when it is closed, even if a program still refers to it.
    """
    attributes = struct.pack("=IIIIIII16s", _TYPE_PROGRAM_ARRAY, 4, 4, 1, 0, 0, 0, name.encode())
    return BpfMap(_call(_MAP_CREATE, attributes), 4, 4)


def load_program(kind: int, name: str, instructions: Sequence[Instruction]) -> int:
    """Load a program, ``TYPE_CLASSIFIER`` for traffic control; return its descriptor.

    Raises:
        OSError: the kernel refused; the message holds the end of what its verifier said.
    """
    code = b"".join(
        _INSTRUCTION.pack(op, source << 4 | target, offset, immediate)
        for op, target, source, offset, immediate in instructions
    )
    held = ctypes.create_string_buffer(code, len(code))
    licence = ctypes.create_string_buffer(b"")
    log = ctypes.create_string_buffer(_LOG_BYTES)
    for level in (0, 1):
        attributes = struct.pack(
            "=IIQQIIQII16s",
            kind,
            len(instructions),
            _address(held),
            _address(licence),
            level,
            _LOG_BYTES if level else 0,
            _address(log) if level else 0,
            0,
            0,
            name.encode(),
        )
        try:
            return _call(_PROGRAM_LOAD, attributes)
        except OSError as error:
            # Once more with a log, so that it says why.
            refused = error
    said = " ".join(log.value.decode(errors="replace").split())[-200:]
    raise OSError(refused.errno, f"{refused.strerror}{': ' if said else ''}{said}")


def attach_to_egress(interface: int, program: int) -> int:
    """Let a program see all that leaves by an interface; return a descriptor, with which it goes again.

    Raises:
        OSError: the kernel refused, or is older than 6.6.
    """
    return _call(_LINK_CREATE, struct.pack("=IIIIIIQ", program, interface, _EGRESS, 0, 0, 0, 0))


def attach_to_ingress(interface: int, program: int) -> int:
    """Like ``attach_to_egress``, for what arrives. The program runs before those that are already there."""
    return _call(_LINK_CREATE, struct.pack("=IIIIIIQ", program, interface, _INGRESS, _BEFORE_OTHERS, 0, 0, 0))


def is_attached(link: int) -> bool:
    """Return whether a program is still attached: interfaces go, and administrators detach programs."""
    info = ctypes.create_string_buffer(64)
    _call(_INFO, struct.pack("=IIQ", link, len(info), _address(info)))
    return bool(struct.unpack_from("=I", info, 16)[0])
