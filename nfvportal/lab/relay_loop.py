"""The loop of an emulated link: it takes frames in, and sends them when the model says so.

The kernel stamps each frame as it comes, so nobody has to be awake then: the loop sleeps until the next frame is due,
or until one could be that has come meanwhile. Only a link on which nothing is under way wakes up for a frame.

Runs as Python and as machine code: see ``plane.jit``.
"""

import time
from ctypes import Array, Structure, addressof, c_int32, c_int64, c_uint8
from select import POLLIN
from socket import MSG_DONTWAIT
from typing import Any, Final

from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.system_calls import clock_gettime, ppoll, recvmsg, send
from nfvportal.lab.link_model import (
    NEVER_S,
    NONE,
    Direction,
    Slot,
    arrived,
    next_at_s,
    offer,
    put_free,
    take_free,
)

# Frames taken from one side before the other gets its turn: 64 full frames are 15 ms of a 50 Mbit/s link.
BATCH_FRAMES: Final = 64
# Under load, frames wait for company until the next round: half the wake-ups. A few rounds may follow each other at
# once, so single frames are not delayed. Sending times come from the model, so rates and their order stay exact.
PACE_S: Final = 0.000_5
SPARED_S: Final = 4 * PACE_S
# The kernel keeps what comes meanwhile: 3000 full frames.
SLEEP_MAX_S: Final = 0.01
FRAME_MAX_BYTES: Final = 2_048
_DSCP_CS6: Final = 48
_DONT_WAIT: Final = int(MSG_DONTWAIT)
_ANSWER_BIT: Final = 48  # where ppoll's answer begins in a struct pollfd
_MONOTONIC, _REALTIME = int(time.CLOCK_MONOTONIC), int(time.CLOCK_REALTIME)


class Exchange(Structure):
    """Memory by which the loop speaks with the kernel."""

    _fields_ = (
        # struct msghdr
        ("name_at", c_int64),
        ("name_bytes", c_int64),
        ("part_at", c_int64),
        ("part_count", c_int64),
        ("stamp_at", c_int64),
        ("stamp_bytes", c_int64),
        ("flags", c_int64),
        # struct iovec
        ("frame_at", c_int64),
        ("frame_bytes_max", c_int64),
        # struct cmsghdr, struct timespec
        ("stamp", c_int64 * 4),
        # struct timespec
        ("clock", c_int64 * 2),
        # struct pollfd of the orders and of each interface
        ("polled", c_int64 * 3),
        ("frames_at", c_int64),
        ("sources", c_int64 * 2),
    )


PART_OFFSET: Final = Exchange.frame_at.offset
STAMP_OFFSET: Final = Exchange.stamp.offset
STAMP_BYTES: Final = Exchange.stamp.size
CLOCK_OFFSET: Final = Exchange.clock.offset
POLLED_OFFSET: Final = Exchange.polled.offset


def new_exchange(frames_at: int, orders: int, a: int, b: int) -> Any:
    """Return an array of one ``Exchange``, filled in.

    Args:
        frames_at: address of the memory of all slots.
        orders: descriptor that becomes readable when the loop shall come back.
        a, b: descriptors of the interfaces' sockets.
    """
    exchange = (Exchange * 1)()
    io, at = exchange[0], addressof(exchange)
    io.part_at, io.part_count = at + PART_OFFSET, 1
    io.stamp_at, io.frame_bytes_max = at + STAMP_OFFSET, FRAME_MAX_BYTES
    io.polled[:] = [source | POLLIN << 32 for source in (orders, a, b)]
    io.frames_at, io.sources[:] = frames_at, (a, b)
    return exchange


@inlined
def clock_s(exchange: Any, at: int, which: int) -> Any:
    """Return the time of a clock."""
    clock_gettime(which, at + CLOCK_OFFSET)
    return exchange.clock[0] + exchange.clock[1] * 1e-9


@inlined
def is_priority(frames: Any, at: int, size_bytes: int) -> Any:
    """Whether a frame belongs in the priority lane: IPv4 with DSCP CS6, which probes carry."""
    return (
        size_bytes > 15
        and frames[at + 12] == 8
        and frames[at + 13] == 0
        and frames[at + 15] >> 2 == _DSCP_CS6
    )


@inlined
def take_in(
    link: Any, slots: Any, times_ms: Any, frames: Any, exchange: Any, at: int, source: int, before_s: float
) -> Any:
    """Offer waiting frames to the model, at most a batch; return whether there may be more.

    Args:
        before_s: the model knows everything until then.
    """
    ahead_s = clock_s(exchange, at, _REALTIME) - clock_s(exchange, at, _MONOTONIC)
    for _ in range(BATCH_FRAMES):
        slot = take_free(link, slots)
        if slot == NONE:
            return False
        exchange.frame_at = exchange.frames_at + slot * FRAME_MAX_BYTES
        exchange.stamp_bytes = STAMP_BYTES
        size_bytes = recvmsg(source, at, _DONT_WAIT)
        if size_bytes < 0:
            put_free(link, slots, slot)
            return False
        slots[slot].size_bytes = size_bytes
        # Somebody may set the clock of the stamps: a frame never came before the last one, nor in the future.
        came_s = exchange.stamp[2] + exchange.stamp[3] * 1e-9 - ahead_s
        before_s = max(before_s, min(came_s, clock_s(exchange, at, _MONOTONIC)))
        offer(link, slots, times_ms, before_s, slot, is_priority(frames, slot * FRAME_MAX_BYTES, size_bytes))
    return True


@inlined
def send_due(link: Any, slots: Any, times_ms: Any, exchange: Any, out: int, now_s: float) -> None:
    """Send the frames whose time has come."""
    slot = arrived(link, slots, times_ms, now_s)
    while slot != NONE:
        # A full device queue or an interface that is down loses the frame, as a wire would.
        send(out, exchange.frames_at + slot * FRAME_MAX_BYTES, slots[slot].size_bytes, _DONT_WAIT)
        put_free(link, slots, slot)
        slot = arrived(link, slots, times_ms, now_s)


@inlined
def wait(exchange: Any, at: int, polled_count: int, until_s: float) -> None:
    """Sleep until a time, an order, or a frame if the interfaces are polled too."""
    if until_s == NEVER_S:
        ppoll(at + POLLED_OFFSET, polled_count, 0, 0)
        return
    # A microsecond late, never early: the frame would wait for the next round.
    wait_ns = int(max(0.0, until_s - clock_s(exchange, at, _MONOTONIC)) * 1e9) + 1_000
    exchange.clock[0], exchange.clock[1] = wait_ns // 1_000_000_000, wait_ns % 1_000_000_000
    ppoll(at + POLLED_OFFSET, polled_count, at + CLOCK_OFFSET, 0)


@compiled
def move_frames(
    links: Array[Direction],
    slots: Array[Slot],
    times_ab: Array[c_int32],
    times_ba: Array[c_int32],
    frames: Array[c_uint8],
    exchange: Array[Exchange],
    at: int,
) -> int:
    """Move frames until an order waits.

    Args:
        links, slots: of both directions.
        times_ab, times_ba: their recordings.
        frames: the memory of all slots.
        exchange, at: an array of one ``Exchange``, and its address.
    """
    io, ab, ba = exchange[0], links[0], links[1]
    now_s, next_round_s = clock_s(io, at, _MONOTONIC), 0.0
    while True:
        has_more_ab = take_in(ab, slots, times_ab, frames, io, at, io.sources[0], now_s)
        has_more_ba = take_in(ba, slots, times_ba, frames, io, at, io.sources[1], now_s)
        now_s = clock_s(io, at, _MONOTONIC)
        send_due(ab, slots, times_ab, io, io.sources[1], now_s)
        send_due(ba, slots, times_ba, io, io.sources[0], now_s)
        if io.polled[0] >> _ANSWER_BIT != 0:
            io.polled[0] &= (1 << _ANSWER_BIT) - 1
            return 0
        next_round_s = max(next_round_s, now_s - SPARED_S) + PACE_S
        due_s = min(next_at_s(ab, slots), next_at_s(ba, slots))
        # What comes from now on is not due before.
        unknown_s = now_s + min(ab.delay_s, ba.delay_s, SLEEP_MAX_S)
        if has_more_ab or has_more_ba:
            wait(io, at, 1, 0.0)
        elif due_s != NEVER_S and unknown_s > next_round_s:
            wait(io, at, 1, max(next_round_s, min(due_s, unknown_s)))
        else:
            wait(io, at, 3, due_s)
            if next_round_s > clock_s(io, at, _MONOTONIC):
                wait(io, at, 1, next_round_s)
