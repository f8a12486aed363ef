"""Functions of the C library, for kernels and for the same code when it runs as Python.

Arguments are numbers, and memory is passed by address. A negative result is a failure; ``errno`` is not available.
"""

import ctypes
import select
import struct
from collections.abc import Callable
from typing import Any

from nfvportal.datapath.plane.jit.kernels import external

_libc = ctypes.CDLL(None)
_int, _long = ctypes.c_int, ctypes.c_long


def _call(name: str, result: Any, *arguments: Any) -> Callable[..., int]:
    function = _libc[name]
    function.restype, function.argtypes = result, arguments
    return external(function)


recv = _call("recv", _long, _int, _long, _long, _int)
recvmsg = _call("recvmsg", _long, _int, _long, _int)
send = _call("send", _long, _int, _long, _long, _int)
# Descriptor, messages, their number, flags.
sendmmsg = _call("sendmmsg", _int, _int, _long, _int, _int)
memcpy = _call("memcpy", _long, _long, _long, _long)
memcmp = _call("memcmp", _int, _long, _long, _long)
# Descriptor of an epoll, events, how many at most, milliseconds.
epoll_wait = _call("epoll_wait", _int, _int, _long, _int, _int)
# Descriptors, their number, a timespec or 0 for "forever", 0.
ppoll = _call("ppoll", _int, _long, _long, _long, _long)
usleep = _call("usleep", _int, _int)
sched_yield = _call("sched_yield", _int)
clock_gettime = _call("clock_gettime", _int, _int, _long)
# Of ``struct pollfd``: its size, and where the kernel reports events.
POLL_BYTES, POLL_EVENTS_AT = 8, 6


def poll_entries(*descriptors: int) -> bytes:
    """Return the array with which ``ppoll`` waits until one of these is readable. It ignores negative ones."""
    return b"".join(struct.pack("=ihh", descriptor, select.POLLIN, 0) for descriptor in descriptors)
