"""File descriptors of a process that may hold thousands: waiting for them, and the limit of their number."""

import ctypes
import errno
import os
import resource
import select
import time
from collections.abc import Sequence
from typing import Final, Protocol, TypeVar

# Left for commands, netlink and the connection to the portal, without which nobody would learn of the limit.
RESERVED_COUNT: Final = 100
_libc = ctypes.CDLL(None, use_errno=True)


class _HasDescriptor(Protocol):
    def fileno(self) -> int: ...


class _PollEntry(ctypes.Structure):
    _fields_ = (("fd", ctypes.c_int), ("events", ctypes.c_short), ("revents", ctypes.c_short))


_File = TypeVar("_File", bound=int | _HasDescriptor)
_Timespec = ctypes.c_long * 2


def readable(files: Sequence[_File], timeout_s: float | None = None) -> list[_File]:
    """Wait until some files can be read, and return them; none after the timeout.

    ``select.select`` rejects descriptors above 1,023, and ``select.poll`` waits for whole milliseconds only.
    """
    entries = (_PollEntry * len(files))()
    for entry, file in zip(entries, files, strict=True):
        entry.fd, entry.events = file if isinstance(file, int) else file.fileno(), select.POLLIN
    until_s = None if timeout_s is None else time.monotonic() + timeout_s
    while _libc.ppoll(entries, ctypes.c_ulong(len(files)), _left_until(until_s), None) < 0:
        if (code := ctypes.get_errno()) != errno.EINTR:
            raise OSError(code, os.strerror(code))
    return [file for entry, file in zip(entries, files, strict=True) if entry.revents]


def _left_until(until_s: float | None) -> "ctypes.Array[ctypes.c_long] | None":
    if until_s is None:
        return None
    return _Timespec(*divmod(max(0, int((until_s - time.monotonic()) * 1e9)), 10**9))


def file_limit() -> int:
    """Return how many files this process may have open."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def is_reserved(descriptor: int) -> bool:
    """Whether a new descriptor is one of the last ``RESERVED_COUNT``. The kernel hands out the lowest free one."""
    return descriptor >= file_limit() - RESERVED_COUNT
