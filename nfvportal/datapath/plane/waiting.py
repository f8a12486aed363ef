"""Waiting for descriptors in compiled loops, by an epoll that Python registers them with.

    waiter   the epoll's descriptor, until when to wait, rounds without a pause, the time, clocks, when the last round
             began, how long the last wait took, how often to sleep before it stays awake again and after the next
             miss, whether it polls; then what is ready

Whatever is ready and not taken is still ready when Python polls. A round costs as much as some packets: after some
short ones without a pause, frames gather for a moment before each.

To wake a resting processor takes longer than a packet's way through a server. So after the first frame that follows a
rest the loop stays awake for a moment, for that frame to come back from its chain: at most a sixth of the time. It does
not yield meanwhile: on a busy machine it would be back only after milliseconds. Where nothing came, it tries ever more
seldom: who has to answer may have been waiting for this very processor.

A loop that *polls* stays awake for some milliseconds after every frame: with steady traffic it takes a whole processor.
So it polls only while the machine has a processor for everybody who wants one.
"""

import os
import platform
import struct
import time
from pathlib import Path
from typing import Final

from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.memory import load32, load64, store64
from nfvportal.datapath.plane.shared_memory import SharedMemory
from nfvportal.datapath.plane.system_calls import clock_gettime, epoll_wait, recv, sched_yield, usleep

_UNTIL_NS, _ROUNDS, _TIME_US, _CLOCK = range(8, 40, 8)
_BEGAN_NS, _WAITED_NS, _SLEEPS, _BACK_OFF, _IS_POLLING, _READY = range(48, 96, 8)
_READY_MAX: Final = 32
# ``struct epoll_event`` is packed on one kind of machine alone.
_EVENT_BYTES: Final = 12 if platform.machine() == "x86_64" else 16
_DESCRIPTOR_AT: Final = _EVENT_BYTES - 8
_AT_ONCE_NS, _ROUNDS_MAX, _GATHER_US = 20_000, 4, 200
_REST_NS, _AWAKE_NS, _BACK_OFF_MAX = 500_000, 100_000, 255
_POLL_NS: Final = 10_000_000
_LOAD: Final = Path("/proc/loadavg")
_REALTIME, _MONOTONIC = 0, 1
_PEEK, _DONT_WAIT = 0x02, 0x40


def running_count() -> int:
    """Return how many threads of the machine have or want a processor now, the caller included."""
    return int(_LOAD.read_text().split()[3].partition("/")[0])


class Waiter:
    """Memory for one loop that waits. ``address``: what it takes."""

    def __init__(self, epoll: int) -> None:
        self._memory = SharedMemory(_READY + _READY_MAX * _EVENT_BYTES)
        self.address = self._memory.address
        self._memory.write(0, struct.pack("=q", epoll))
        self._was_crowded = False

    def allow(self, seconds: float) -> None:
        """Let the loop go on for so long."""
        self._memory.write(_UNTIL_NS, struct.pack("=q", time.monotonic_ns() + int(seconds * 1e9)))

    def poll(self, is_wanted: bool) -> None:
        """Let the loop poll, or not; to be said several times a second. One crowded moment does not end it."""
        is_crowded = is_wanted and running_count() > (os.cpu_count() or 1)
        self._memory.write(
            _IS_POLLING, struct.pack("=q", is_wanted and not (is_crowded and self._was_crowded))
        )
        self._was_crowded = is_crowded

    def time_us(self) -> int:
        """Return the time, epoch microseconds; it never goes back, in loops neither."""
        now_us = max(int.from_bytes(self._memory.read(_TIME_US, 8), "little"), time.time_ns() // 1000)
        self._memory.write(_TIME_US, struct.pack("=q", now_us))
        return now_us


@inlined
def now_ns(room: int) -> int:
    """Return the monotonic clock; ``room``: 16 bytes."""
    clock_gettime(_MONOTONIC, room)
    return load64(room) * 1_000_000_000 + load64(room + 8)


@inlined
def time_us(waiter: int) -> int:
    """Return the time, epoch microseconds; it never goes back."""
    clock_gettime(_REALTIME, waiter + _CLOCK)
    now_us = load64(waiter + _CLOCK) * 1_000_000 + load64(waiter + _CLOCK + 8) // 1000
    store64(waiter + _TIME_US, max(load64(waiter + _TIME_US), now_us))
    return load64(waiter + _TIME_US)


@compiled
def wait(waiter: int) -> int:
    """Return how many descriptors are ready; 0 when the time is over."""
    rounds, before_ns = load64(waiter + _ROUNDS), now_ns(waiter + _CLOCK)
    if rounds > _ROUNDS_MAX and before_ns - load64(waiter + _BEGAN_NS) < 1000 * _GATHER_US:
        usleep(_GATHER_US)
        before_ns = now_ns(waiter + _CLOCK)
    if before_ns >= load64(waiter + _UNTIL_NS):
        return 0
    ready, has_rested = 0, load64(waiter + _WAITED_NS) > _REST_NS
    if load64(waiter + _IS_POLLING):
        ready = _stay_awake(waiter, min(load64(waiter + _UNTIL_NS), load64(waiter + _BEGAN_NS) + _POLL_NS))
    elif has_rested and load64(waiter + _SLEEPS):
        store64(waiter + _SLEEPS, load64(waiter + _SLEEPS) - 1)
    elif has_rested:
        ready = _stay_awake(waiter, before_ns + _AWAKE_NS)
        store64(waiter + _SLEEPS, 0 if ready else load64(waiter + _BACK_OFF))
        store64(waiter + _BACK_OFF, 0 if ready else min(2 * load64(waiter + _BACK_OFF) + 1, _BACK_OFF_MAX))
    if not ready:
        left_ns = max(0, load64(waiter + _UNTIL_NS) - now_ns(waiter + _CLOCK))
        ready = epoll_wait(load64(waiter), waiter + _READY, _READY_MAX, -(-left_ns // 1_000_000))
    if ready <= 0:
        store64(waiter + _ROUNDS, 0)
        return 0
    began_ns = now_ns(waiter + _CLOCK)
    store64(waiter + _WAITED_NS, began_ns - before_ns)
    store64(waiter + _BEGAN_NS, began_ns)
    store64(waiter + _ROUNDS, rounds + 1 if began_ns - before_ns < _AT_ONCE_NS else 0)
    return ready


@inlined
def _stay_awake(waiter: int, until_ns: int) -> int:
    """Return how many descriptors are ready, as soon as one is; 0 when none was in time."""
    ready = 0
    while not ready and now_ns(waiter + _CLOCK) < until_ns:
        if load64(waiter + _IS_POLLING):
            sched_yield()  # our own functions' processes may be next in line
        ready = epoll_wait(load64(waiter), waiter + _READY, _READY_MAX, 0)
    return ready


@inlined
def ready_at(waiter: int, number: int) -> int:
    """Return one of the descriptors that are ready."""
    return load32(waiter + _READY + number * _EVENT_BYTES + _DESCRIPTOR_AT)


@inlined
def has_bell(waiter: int, descriptor: int) -> int:
    """Whether the next message of a socket is a single byte."""
    return 1 if recv(descriptor, waiter + _CLOCK, 2, _PEEK | _DONT_WAIT) == 1 else 0


@inlined
def take_bell(waiter: int, descriptor: int) -> None:
    """Take that message."""
    recv(descriptor, waiter + _CLOCK, 2, _DONT_WAIT)
