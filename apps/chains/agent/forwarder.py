"""The process that moves packets on a device: ``python -m apps.chains.agent.forwarder KIND NAME FD``.

The role in the agent tells it what to do and hears what happened, as lines of JSON over one socket:

    to it    {"spec": {...}, "number": n}
    from it  {"applied": n, "error": null | [field, limit]}   {"event": name, "data": {...}}
             {"samples": {...}}   {"state": {...}}

Single-threaded. Compiled loops carry packets as long as there is nothing else to do; then whatever is ready is read in
bursts, executed, and what came of it is sent.
"""

import contextlib
import gc
import json
import select
import signal
import socket
import sys
import time
from collections.abc import Callable
from typing import Any, Final

from apps.chains.agent.classifier.loop import IDLE_TICK_S, ClassifierLoop
from apps.chains.agent.hosts.base import FunctionHost
from apps.chains.agent.hosts.programs.third_party import foreign_params_check, is_foreign
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.server.reports import server_columns
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.plane.shim import ETHER_TYPE, PROTOCOL_VERSION, Malformed, shim_decode
from apps.chains.formats.device_spec import (
    FABRIC_MTU,
    ClassifierSpec,
    NfSpec,
    ServerSpec,
    differs_only_in_views,
    parse_classifier_spec,
    parse_server_spec,
)
from nfvportal.lib.errors import InvalidInputError
from nfvportal.linux.mapped_files import release_startup_memory
from nfvportal.linux.realtime import use_precedence
from nfvportal.linux.syscalls import die_with_parent, wait_precisely
from nfvportal.plane.bundles import Neighbours, hello, is_bundle
from nfvportal.plane.frame_ring import RingSocket
from nfvportal.plane.jit.builds import wait_until_ready
from nfvportal.plane.jit.kernels import load_all
from nfvportal.plane.packet_socket import PacketSocket, mtu_ensure
from nfvportal.plane.waiting import Waiter

BUSY_TICK_S: Final = 0.005
REPORT_EVERY_S: Final = 1.0
SLOW_READS_MAX: Final = 16_000_000


class Forwarder:
    """One device's share of all paths.

    Args:
        kind: ``server`` or ``classifier``.
        name: this device in operator tables.
        control: connected to the role.
    """

    def __init__(self, kind: str, name: str, control: socket.socket) -> None:
        self._control = control
        self._buffer = b""
        self._poll = select.epoll()
        self._handlers: dict[int, Callable[[], None]] = {}
        self._device = Device(name)
        made = ClassifierLoop if kind == "classifier" else ServerPlane
        self._waiter = Waiter(self._poll.fileno())
        self._plane = plane = made(self._device, self._fabric_now, self._emit, self._waiter)
        self._classifier = plane if isinstance(plane, ClassifierLoop) else None
        self._server = plane if isinstance(plane, ServerPlane) else None
        # Host -> its process and socket.
        self._watched: dict[str, tuple[int, int]] = {}
        self._fabric: PacketSocket | None = None
        self._neighbours = Neighbours()
        self._state_nonce = ""
        self._applied: dict[str, Any] | None = None
        self._is_running = True
        self._watch(control.fileno(), self._read_control)

    def run(self) -> None:
        """Work until the role closes the socket."""
        next_tick_s = next_report_s = time.monotonic()
        while self._is_running:
            now_s = time.monotonic()
            if now_s >= next_tick_s:
                self._tick(now_s)
                next_tick_s = now_s + (BUSY_TICK_S if self._plane.is_busy else IDLE_TICK_S)
            if now_s >= next_report_s:
                self._report()
                next_report_s = now_s + REPORT_EVERY_S
            pause_s = max(0.0, min(next_tick_s, next_report_s) - now_s)
            self._waiter.allow(pause_s)
            is_over = self._fabric is not None and self._plane.carry()
            for descriptor, _ in self._poll.poll(0.0 if is_over else pause_s, 64):
                handler = self._handlers.get(descriptor)
                if handler is not None:
                    handler()
            for host in self._hosts():
                host.flush()
        for host in self._hosts():
            host.close()

    def _hosts(self) -> list[FunctionHost]:
        """Return the processes of network functions."""
        return list(self._server.hosts.values()) if self._server is not None else []

    def _tick(self, now_s: float) -> None:
        self._waiter.poll(any(run.spec.keeps_awake for run in self._device.runs.values()))
        if self._fabric is not None:
            self._fabric.clear_error()
            self._plane.tick()
        for host in self._hosts():
            host.check(now_s)
            self._watch_host(host)

    def _watch(self, descriptor: int, handler: Callable[[], None]) -> None:
        self._handlers[descriptor] = handler
        self._poll.register(descriptor, select.EPOLLIN)

    def _unwatch(self, descriptor: int) -> None:
        self._handlers.pop(descriptor, None)
        try:
            self._poll.unregister(descriptor)
        except (OSError, ValueError):
            return  # closed, so it left by itself

    def _watch_host(self, host: FunctionHost) -> None:
        """Poll the socket of the newest process, which may have the number of the one before."""
        newest = (host.pid, host.end.fileno()) if host.pid else (0, -1)
        if self._watched.get(host.name) != newest:
            self._unwatch_host(host.name)
            self._watched[host.name] = newest
            if host.pid:
                self._watch(newest[1], lambda: self._read_host(host))

    def _unwatch_host(self, name: str) -> None:
        self._unwatch(self._watched.pop(name, (0, -1))[1])

    def _read_host(self, host: FunctionHost) -> None:
        assert self._server is not None
        self._server.read(host)
        self._watch_host(host)

    def _read_fabric(self) -> None:
        now_us = time.time_ns() // 1000
        for frame in self._plane.frames(now_us):
            if is_bundle(frame):
                if self._neighbours.hear(frame, time.monotonic()):
                    self._greet()
                continue
            decoded = shim_decode(frame, now_us)
            if isinstance(decoded, Malformed):
                self._device.counters[f"malformed_{decoded.kind}"] += 1
            elif (decoded[0].path, decoded[0].epoch) not in self._device.runs:
                self._device.counters["unknown_path"] += 1
            else:
                self._device.counters["unknown_operator"] += 1

    def _read_control(self) -> None:
        try:
            data = self._control.recv(1 << 20)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data or len(self._buffer) > SLOW_READS_MAX:
            self._is_running = False
            return
        *lines, self._buffer = (self._buffer + data).split(b"\n")
        for line in lines:
            message = json.loads(line)
            error: list[str] | None = None
            try:
                self._apply(message["spec"])
            except InvalidInputError as problem:
                error = [problem.field, problem.limit]
            except OSError as problem:
                names = (message["spec"].get(key) for key in ("ingress", "egress"))
                error = ["", f"cannot use one of the interfaces {', '.join(filter(None, names))}: {problem}"]
            self._tell({"state": self._state()})
            self._tell({"applied": message["number"], "error": error})

    def _apply(self, raw: dict[str, Any]) -> None:
        if self._server is not None:
            self._server.use_views(raw.get("views", {}))
            if differs_only_in_views(raw, self._applied):
                self._applied = raw
                return
        spec = parse_server_spec(raw) if self._classifier is None else parse_classifier_spec(raw)
        for nf in spec.nfs if isinstance(spec, ServerSpec) else ():
            check_nf(nf)
        if self._classifier is not None:
            self._classifier.offload.revoke()
        self._open_fabric(spec.fabric)
        self._device.install(spec.paths)
        if self._classifier is not None and isinstance(spec, ClassifierSpec):
            for opened, closed in self._classifier.apply(spec):
                if closed >= 0:
                    self._unwatch(closed)
                self._watch(opened.fileno(), self._classifier.reader(opened))
        if self._server is not None and isinstance(spec, ServerSpec):
            self._apply_server(self._server, spec)
        self._applied = raw
        self._greet()

    def _follow_fabric(self) -> None:
        """Open the fabric again if it was recreated or got another MAC address or MTU; likewise outgrown rings."""
        is_outgrown = self._classifier is not None and self._classifier.is_outgrown
        if self._applied is not None and self._fabric and (is_outgrown or not self._fabric.is_current):
            with contextlib.suppress(InvalidInputError, OSError):  # still missing; the portal sees the losses
                self._apply(self._applied)

    def _apply_server(self, server: ServerPlane, spec: ServerSpec) -> None:
        """Run a server's network functions; ask each once per nonce what its state is."""
        server.apply(spec.nfs)
        pids = {host.name: host.pid for host in self._hosts()}
        for name in [name for name, (pid, _) in self._watched.items() if pids.get(name) != pid]:
            self._unwatch_host(name)
        for host in self._hosts():
            self._watch_host(host)
        nonce = spec.state.nonce if spec.state else ""
        if nonce and nonce != self._state_nonce:
            for instance in server.instances.values():
                instance.ask_state(nonce)
        self._state_nonce = nonce

    def _open_fabric(self, interface: str) -> None:
        if self._fabric is not None and self._fabric.interface == interface and self._fabric.is_current:
            return
        try:
            mtu_ensure(interface, FABRIC_MTU)
            opened = RingSocket(interface, ETHER_TYPE)
        except OSError as error:
            raise InvalidInputError("", f"cannot use the interface {interface}: {error.strerror}") from error
        if self._fabric is not None:
            self._unwatch(self._fabric.fileno())
            self._fabric.close()
        self._fabric = opened
        self._device.own_mac = opened.mac
        self._watch(opened.fileno(), self._read_fabric)

    def _fabric_now(self) -> PacketSocket:
        assert self._fabric is not None
        return self._fabric

    def _emit(self, event: str, data: dict[str, object]) -> None:
        self._tell({"event": event, "data": data})

    def _greet(self) -> None:
        """Let the other devices of our paths know that we read bundles; send such to those who do."""
        if self._fabric is None:
            return
        own_mac, limit = self._fabric.mac, self._fabric.frame_max
        readers = self._neighbours.readers(time.monotonic())
        for mac in {mac for run in self._device.runs.values() for mac in run.spec.peers.values()} - {own_mac}:
            self._fabric.send(hello(mac, own_mac, ETHER_TYPE, limit, PROTOCOL_VERSION))
        if self._classifier is not None:
            self._classifier.use_current(self._neighbours.with_version(PROTOCOL_VERSION))
        self._plane.use_readers({mac: min(size_max, limit) for mac, size_max in readers.items()})

    def _report(self) -> None:
        self._follow_fabric()
        self._greet()
        if self._fabric is not None:
            self._device.counters["fabric_overflow"] += self._fabric.overflow_count()
        if self._device.runs:
            if self._server is not None:
                self._server.count()
                columns = server_columns(self._device, self._server.instances.values())
            if self._classifier is not None:
                columns = self._classifier.columns()
            if columns:
                self._tell({"samples": columns})
        self._tell({"state": self._state()})

    def _state(self) -> dict[str, Any]:
        has_groups = any(run.spec.groups for run in self._device.runs.values())
        state: dict[str, Any] = {
            "epochs": sorted([path, epoch] for path, epoch in self._device.runs),
            "counters": dict(self._device.counters),
            "mirror": "groups of the fabric" if has_groups else "user space",
            "fabric_dropped": self._fabric.dropped if self._fabric is not None else 0,
            "fabric": self._fabric.interface if self._fabric is not None else "",
            "mac": self._device.own_mac.hex(":"),
        }
        if self._server is not None:
            state["nfs"] = {
                one.spec.instance: {
                    "pid": one.host.pid,
                    "queue": one.host.depth,
                    **one.status(),
                }
                for one in self._server.instances.values()
            }
        if self._classifier is not None:
            state |= self._classifier.state()
        return state

    def _tell(self, message: dict[str, Any]) -> None:
        try:
            self._control.sendall(json.dumps(message).encode() + b"\n")
        except OSError:
            self._is_running = False


def check_nf(spec: NfSpec) -> None:
    """Make sure that a network function can be started.

    Raises:
        InvalidInputError: its type is unknown or a parameter breaks its limit.
    """
    if is_foreign(spec.type, spec.code):
        foreign_params_check(spec.type, spec.params, spec.code)
    elif not spec.is_plugin:  # a missing plugin fails alone, in its own process
        make_nf(spec.type, spec.params)


def main() -> None:
    """Serve until the role goes away."""
    kind, name, descriptor = sys.argv[1], sys.argv[2], int(sys.argv[3])
    die_with_parent(signal.SIGKILL)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    wait_precisely()
    control = socket.socket(fileno=descriptor)
    control.setblocking(True)
    wait_until_ready("apps.chains.agent.fast.warming")
    load_all()
    release_startup_memory()
    forwarder = Forwarder(kind, name, control)
    gc.freeze()
    # Traffic can keep this loop busy, and commands must still run. ``match_tunnel_priority`` is the one exception.
    use_precedence()
    forwarder.run()


if __name__ == "__main__":
    main()
