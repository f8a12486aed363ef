"""Calls of the C library from compiled loops: by name, so that machine code with them can be kept.

Arguments are numbers, memory is given by its address. A negative answer is a failure; why is not told.
"""

from collections.abc import Callable
from typing import cast

from nfvportal.plane.loops import IS_MAKING

_int, _long = "int32", "int64"


def _call(name: str, answer: str, *arguments: str) -> Callable[..., int]:
    if not IS_MAKING:
        return cast(Callable[..., int], None)  # nobody calls it here
    from numba import types

    kinds = [getattr(types, kind) for kind in arguments]
    return cast(Callable[..., int], types.ExternalFunction(name, getattr(types, answer)(*kinds)))


recv = _call("recv", _long, _int, _long, _long, _int)
send = _call("send", _long, _int, _long, _long, _int)
# Descriptor, messages, their number, flags; for the first also a time-out or 0.
recvmmsg = _call("recvmmsg", _int, _int, _long, _int, _int, _long)
sendmmsg = _call("sendmmsg", _int, _int, _long, _int, _int)
memcpy = _call("memcpy", _long, _long, _long, _long)
memcmp = _call("memcmp", _int, _long, _long, _long)
# Descriptor of an epoll, events, how many at most, milliseconds.
epoll_wait = _call("epoll_wait", _int, _int, _long, _int, _int)
usleep = _call("usleep", _int, _int)
sched_yield = _call("sched_yield", _int)
clock_gettime = _call("clock_gettime", _int, _int, _long)
