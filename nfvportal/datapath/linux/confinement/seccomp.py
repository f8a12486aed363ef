"""Denies a process the system calls that lead around its other limits, and the sockets that it does not need."""

import ctypes
import errno
import platform
import socket
import struct
import sys
from collections.abc import Container, Iterable, Iterator
from typing import Final

from nfvportal.datapath.linux.syscalls import CLONE_NEWUSER, libc_call

_FAMILY, _TYPE, _PROTOCOL = 16, 24, 32  # where the filter finds the first three arguments
_NETLINK_NETFILTER: Final = 12
# Name -> the kinds of socket; each is what its arguments must be. Unix sockets would reach the system's services.
SOCKETS: Final[dict[str, list[dict[int, int]]]] = {
    "inet": [
        {_FAMILY: family, _TYPE: kind}
        for family in (socket.AF_INET, socket.AF_INET6)
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM)
    ],
    "packet": [{_FAMILY: socket.AF_PACKET}],
    "route": [{_FAMILY: socket.AF_NETLINK, _PROTOCOL: socket.NETLINK_ROUTE}],
    "netfilter": [{_FAMILY: socket.AF_NETLINK, _PROTOCOL: _NETLINK_NETFILTER}],
}
# CPU -> its column in the tables below, and its number in linux/audit.h.
_CPUS: Final = {"x86_64": (0, 0xC000003E), "aarch64": (1, 0xC00000B7)}
_SOCKET, _CLONE, _SECCOMP, _CLONE3 = (41, 198), (56, 220), (317, 277), 435
_SOCKETPAIR: Final = (53, 199)
_DENIED: Final = {
    "add_key": (248, 217), "bpf": (321, 280), "io_uring_setup": (425, 425), "keyctl": (250, 219),
    "open_by_handle_at": (304, 265), "perf_event_open": (298, 241), "process_vm_readv": (310, 270),
    "process_vm_writev": (311, 271), "ptrace": (101, 117), "setns": (308, 268), "shmget": (29, 194),
    "unshare": (272, 97), "userfaultfd": (323, 282),
}  # fmt: skip
_LOAD, _AND, _IF_EQUAL, _IF_ANY_BIT, _RETURN = 0x20, 0x54, 0x15, 0x45, 0x06
_ALLOW, _ERROR, _X32 = 0x7FFF0000, 0x50000, 0x40000000
_SET_FILTER = _ALL_THREADS = 1
# Operation, instructions to skip if a comparison is true, and if it is false, operand.
Instruction = tuple[int, int, int, int]


def restrict(sockets: Iterable[str], allowed: Container[str] = ()) -> bool:
    """Install the filter, after ``no_new_privs`` is set; return false where that is not possible."""
    if platform.machine() not in _CPUS or sys.maxsize < 2**32:
        return False
    column, architecture = _CPUS[platform.machine()]
    denied = [numbers[column] for name, numbers in _DENIED.items() if name not in allowed]
    program = list(
        _program(column, architecture, denied, [kind for name in sockets for kind in SOCKETS[name]])
    )
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *one) for one in program))
    try:
        described = struct.pack("HP", len(program), ctypes.addressof(code))
        return libc_call("syscall", _SECCOMP[column], _SET_FILTER, _ALL_THREADS, described) == 0
    except OSError:
        return False


def _program(
    column: int, architecture: int, denied: list[int], sockets: list[dict[int, int]]
) -> Iterator[Instruction]:
    allow, deny = (_RETURN, 0, 0, _ALLOW), (_RETURN, 0, 0, _ERROR | errno.EPERM)
    yield from ((_LOAD, 0, 0, 4), (_IF_EQUAL, 1, 0, architecture), deny)
    yield from ((_LOAD, 0, 0, 0), (_IF_ANY_BIT, 0, 1, _X32), deny)
    for number in denied:
        yield from ((_IF_EQUAL, 0, 1, number), deny)
    # Its flags are out of the filter's reach, and the C library falls back to clone.
    yield from ((_IF_EQUAL, 0, 1, _CLONE3), (_RETURN, 0, 0, _ERROR | errno.ENOSYS))
    yield from (
        (_IF_EQUAL, 0, 4, _CLONE[column]),
        (_LOAD, 0, 0, _FAMILY),
        (_IF_ANY_BIT, 0, 1, CLONE_NEWUSER),
        deny,
        allow,
    )
    # An end of a datagram pair could send to any Unix socket.
    yield from ((_IF_EQUAL, 0, 6, _SOCKETPAIR[column]), (_LOAD, 0, 0, _TYPE), (_AND, 0, 0, 0xF))
    yield from ((_IF_EQUAL, 2, 0, socket.SOCK_STREAM), (_IF_EQUAL, 1, 0, socket.SOCK_SEQPACKET), deny, allow)
    yield from ((_IF_EQUAL, 1, 0, _SOCKET[column]), allow)
    for kind in sockets:
        for index, (at, value) in enumerate(kind.items()):
            mask = 0xF if at == _TYPE else 0xFFFFFFFF  # the type carries flags
            yield from (
                (_LOAD, 0, 0, at),
                (_AND, 0, 0, mask),
                (_IF_EQUAL, 0, 3 * (len(kind) - index) - 2, value),
            )
        yield allow
    # As if the kernel lacked it: libraries then try another family.
    yield (_RETURN, 0, 0, _ERROR | errno.EAFNOSUPPORT)
