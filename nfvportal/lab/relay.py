"""The process that is an emulated link: it moves frames between two interfaces when the model says so.

A thin shell around a loop. Orders come and answers go over a socket pair as JSON.
"""

import contextlib
import ctypes
import gc
import json
import mmap
import os
import signal
import socket
import struct
import sys
import time
import traceback
from collections.abc import Callable
from typing import Any, Final
from zlib import crc32

from nfvportal.datapath.linux.syscalls import (
    die_with_parent,
    schedule_realtime,
    set_interface_up,
    wait_precisely,
)
from nfvportal.datapath.plane.jit.kernels import kernel_of
from nfvportal.lab import relay_loop
from nfvportal.lab.bring_up import LinkPorts
from nfvportal.lab.faults import Fault, blocked_directions, shape_under_fault
from nfvportal.lab.link_model import COUNTERS, Direction, Slot, open_direction, reshape
from nfvportal.lab.relay_loop import FRAME_MAX_BYTES, new_exchange
from nfvportal.lab.topology import LinkShape

Loop = Callable[..., int]
ORDER_MAX_BYTES: Final = 4_096
REALTIME_PRIORITY: Final = 20
# Frames of a direction that can be queued and under way.
SLOTS: Final = 65_536
_SOL_PACKET, _PACKET_STATISTICS, _PACKET_QDISC_BYPASS, _PACKET_IGNORE_OUTGOING = 263, 6, 20, 23
_SO_TIMESTAMPNS, _SO_SNDBUFFORCE, _SO_RCVBUFFORCE = 35, 32, 33
_ETH_P_ALL = 0x0003
_BUFFER_BYTES = 8 * 1024 * 1024


class Relay:
    """One emulated link: its memory, a fault or none, and the orders of the lab.

    Args:
        move_frames: the loop, as Python or machine code.
    """

    def __init__(
        self, name: str, shape: LinkShape, ports: LinkPorts, orders: socket.socket, move_frames: Loop
    ) -> None:
        self._shape = shape
        self._orders = orders
        self._fault: Fault | None = None
        self._move_frames = move_frames
        self._ports = (ports.a, ports.b)
        self._sources = [_open_port(port) for port in self._ports]
        self._lost_late = [0, 0]
        self._links = (Direction * 2)()
        # Untouched memory takes no room.
        self._slots = (Slot * (2 * SLOTS)).from_buffer(_memory(2 * SLOTS * ctypes.sizeof(Slot)))
        self._frames = (ctypes.c_uint8 * (2 * SLOTS * FRAME_MAX_BYTES)).from_buffer(
            _memory(2 * SLOTS * FRAME_MAX_BYTES)
        )
        self._times_ms = [(ctypes.c_int32 * len(times))(*times) for times in shape.trace or ((0,), (0,))]
        self._exchange = new_exchange(
            ctypes.addressof(self._frames), orders.fileno(), *(source.fileno() for source in self._sources)
        )
        now_s, self._began_at_s = time.monotonic(), time.time()
        for side, link in enumerate(self._links):
            open_direction(link, side * SLOTS, SLOTS, crc32(f"{name} {side}".encode()), now_s)
        self._reshape()

    def run(self) -> None:
        """Move frames until the lab closes the order socket."""
        is_wanted = True
        while is_wanted:
            self._move_frames(
                self._links, self._slots, *self._times_ms, self._frames, self._exchange,
                ctypes.addressof(self._exchange),
            )  # fmt: skip
            is_wanted = self._take_order()

    def _take_order(self) -> bool:
        data = self._orders.recv(ORDER_MAX_BYTES)
        if not data:
            return False
        order: dict[str, Any] = json.loads(data)
        answer: dict[str, Any] = {}
        if order["op"] == "set":
            answer["at_s"] = self._set_fault(Fault(**order["fault"]) if order["fault"] else None)
        elif order["op"] == "load":
            self._move_frames = kernel_of(relay_loop.move_frames).entry
        else:
            answer = {"ab": self._counters(0), "ba": self._counters(1), "began_at_s": self._began_at_s}
        self._orders.send(json.dumps(answer).encode())
        return True

    def _counters(self, side: int) -> dict[str, int]:
        """Return the model's counters, and how many frames the kernel dropped because this process came too late."""
        # Reading the kernel's statistics sets them back to zero.
        statistics = self._sources[side].getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8)
        self._lost_late[side] += struct.unpack("II", statistics)[1]
        counters = {name: getattr(self._links[side], name) for name in COUNTERS}
        return counters | {"lost_late": self._lost_late[side]}

    def _reshape(self) -> None:
        shape, now_s = shape_under_fault(self._shape, self._fault), time.monotonic()
        for link, times_ms, is_blocked in zip(
            self._links, self._times_ms, blocked_directions(self._fault), strict=True
        ):
            reshape(link, self._slots, times_ms, shape, is_blocked, now_s)

    def _set_fault(self, fault: Fault | None) -> float:
        """Switch to a fault (or none) and return the epoch time at which frames were first treated by it."""
        had_carrier = self._fault is None or self._fault.kind != "carrier"
        self._fault = fault
        has_carrier = fault is None or fault.kind != "carrier"
        if has_carrier and not had_carrier:
            # Before the link heals: frames need both interfaces.
            self._set_carrier(True)
        self._reshape()
        if fault is not None and fault.seed is not None:
            for side, link in enumerate(self._links):
                link.random = fault.seed * 2 + side
        at_s = time.time()
        if had_carrier and not has_carrier:
            # Takes milliseconds in the kernel; the link is blocked already.
            self._set_carrier(False)
        return at_s

    def _set_carrier(self, is_up: bool) -> None:
        for port in self._ports:
            set_interface_up(port, is_up)


def start_relay(name: str, shape: LinkShape, ports: LinkPorts, loop: Loop) -> tuple[int, socket.socket]:
    """Fork the process of one link; returns its pid and the socket that takes orders."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    parent_pid = os.getpid()
    pid = os.fork()
    if pid:
        theirs.close()
        return pid, ours
    ours.close()
    try:
        die_with_parent(signal.SIGKILL, parent_pid)
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, signal.SIG_DFL)
        wait_precisely()
        schedule_realtime(REALTIME_PRIORITY)
        relay = Relay(name, shape, ports, theirs, loop)
        # Nothing here makes cycles; a collection would only make a frame late.
        gc.freeze()
        gc.disable()
        theirs.send(b"{}")
        relay.run()
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stderr.flush()
        os._exit(1)


def _memory(size_bytes: int) -> mmap.mmap:
    return mmap.mmap(-1, size_bytes, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)


def _open_port(port: str) -> socket.socket:
    source = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    source.setsockopt(_SOL_PACKET, _PACKET_IGNORE_OUTGOING, 1)
    source.setsockopt(_SOL_PACKET, _PACKET_QDISC_BYPASS, 1)
    source.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    for buffer, forced in ((socket.SO_RCVBUF, _SO_RCVBUFFORCE), (socket.SO_SNDBUF, _SO_SNDBUFFORCE)):
        try:
            source.setsockopt(socket.SOL_SOCKET, forced, _BUFFER_BYTES)
        except PermissionError:
            with contextlib.suppress(OSError):
                source.setsockopt(socket.SOL_SOCKET, buffer, _BUFFER_BYTES)
    source.setblocking(False)
    # Bound last: nothing arrives before the options hold.
    source.bind((port, _ETH_P_ALL))
    return source
