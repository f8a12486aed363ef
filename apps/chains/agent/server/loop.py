"""A server's packet loop: a child of the forwarder, without root, files or new sockets.

The forwarder needs root to start NFs, so it reads no packet. All that the loop knows lies in shared memory, or in the
forwarder's objects as they were at the fork. The forwarder therefore stops the loop before it changes these, and then
forks another; frames wait in the ring meanwhile.
"""

import contextlib
import json
import os
import signal
import socket
import time
from array import array
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from apps.chains.agent.fast.arrivals import carry
from apps.chains.agent.hosts.base import MESSAGE_BYTES, Host
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.shared.plane import BUSY_TICK_S, IDLE_TICK_S, Poller
from apps.chains.agent.shared.worker_process import fork_worker
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.packet_socket import PacketSocket
from nfvportal.datapath.plane.waiting import Waiter

CONFINEMENT: Final = Confinement("chains.packet-loop", None, reads=("/proc/loadavg",), loads_code=False)
STOP_WITHIN_S: Final = 2.0
# Enough for a shim, or a neighbour's hello.
STRAY_BYTES: Final = 48


class LoopProcess:
    """The forwarder's side of one loop. ``end`` becomes readable when it has a message."""

    def __init__(self, plane: ServerPlane, fabric: PacketSocket, *, keeps_awake: bool) -> None:
        kept = [fabric.fileno(), *(host.bell.fileno() for host in plane.hosts.values() if host.pid)]
        self._pid, self.end = fork_worker(
            lambda end: _Loop(plane, fabric, end).run(keeps_awake), kept, "packet-loop"
        )
        self.has_ended = False

    def messages(self) -> Iterator[list[Any]]:
        """Yield those that wait: ``["event", name, data]``, ``["stray", hex]`` or ``["answer", host, hex]``."""
        with contextlib.suppress(BlockingIOError):
            for _ in range(64):
                if not (message := self.end.recv(MESSAGE_BYTES)):
                    self.has_ended = True
                    return
                yield json.loads(message)

    def stop(self) -> list[list[Any]]:
        """Let it finish its burst; return its last messages."""
        self.end.shutdown(socket.SHUT_WR)
        last: list[list[Any]] = []
        deadline_s = time.monotonic() + STOP_WITHIN_S
        while not self.has_ended and readable([self.end], deadline_s - time.monotonic()):
            last += self.messages()
        os.kill(self._pid, signal.SIGKILL)
        self.end.close()
        return last

    def reap(self) -> None:
        """Wait for the stopped process. Its exit takes milliseconds, so the next loop starts first."""
        os.waitpid(self._pid, 0)


class _Loop:
    def __init__(self, plane: ServerPlane, fabric: PacketSocket, end: socket.socket) -> None:
        self._plane, self._fabric, self._end = plane, fabric, end
        self._poller, self._is_running = Poller(), True
        self._poller.watch(end.fileno(), self._stop)
        self._poller.watch(fabric.fileno(), self._read_fabric)
        for host in plane.hosts.values():
            if host.pid:
                self._poller.watch(host.bell.fileno(), partial(self._read_bell, host))

    def run(self, keeps_awake: bool) -> None:
        CONFINEMENT.apply()
        plane, fabric, waiter = self._plane, self._fabric, Waiter(self._poller.fileno())
        controls = array("q", (host.control.address for host in plane.hosts.values()))
        for host in plane.hosts.values():
            self._take_out(host)
        next_tick_s = 0.0
        while self._is_running:
            if (now_s := time.monotonic()) >= next_tick_s:
                waiter.poll(keeps_awake)
                fabric.clear_error()
                next_tick_s = now_s + (BUSY_TICK_S if plane.expire() else IDLE_TICK_S)
            plane.finish(self._emit)
            for host in plane.hosts.values():
                host.flush()
            waiter.allow(next_tick_s - now_s)
            carry(waiter.address, plane.outbox.address, fabric.ring, fabric.fileno(), *controls.buffer_info())
            self._poller.poll(0.0)
        plane.finish(self._emit)
        self._end.close()

    def _stop(self) -> None:
        self._is_running = False

    def _send(self, *message: object) -> None:
        self._end.send(json.dumps(message).encode())

    def _emit(self, event: str, data: dict[str, object]) -> None:
        self._send("event", event, data)

    def _read_fabric(self) -> None:
        for frame in self._plane.frames(self._fabric.ring, time.time_ns() // 1000):
            self._send("stray", frame[:STRAY_BYTES].hex())

    def _read_bell(self, host: Host) -> None:
        try:
            is_open = bool(host.bell.recv(8))
        except OSError as error:
            is_open = isinstance(error, BlockingIOError)
        if not is_open:  # the forwarder will notice the death, or the silence
            self._poller.unwatch(host.bell.fileno())
        self._take_out(host)

    def _take_out(self, host: Host) -> None:
        for answer in self._plane.take_out(host):
            self._send("answer", host.name, answer.hex())
