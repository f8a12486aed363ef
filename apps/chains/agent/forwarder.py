"""The process that moves packets on a device.

    python -m apps.chains.agent.forwarder KIND NAME FD LISTENER TABLES FOLDER

The role in the agent tells it what to do and hears what happened, see ``shared/control``:

    to it    {"spec": {...}, "number": n, "is_rehearsal": bool}   {"linger_s": seconds}
    from it  {"applied": n, "error": null | [field, limit]}   {"event": name, "data": {...}}
             {"samples": {...}}   {"state": {...}}

The agent of the next version reads these too. It is single-threaded, and drives its role through the interface
``Plane``.
"""

import contextlib
import gc
import os
import signal
import socket
import sys
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, BinaryIO, Final

from apps.chains.agent.classifier.attachment.lease_keeper import LeaseKeeper
from apps.chains.agent.classifier.loop import ClassifierLoop
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.server.forwarding import ServerForwarding
from apps.chains.agent.shared.control import Control
from apps.chains.agent.shared.plane import BUSY_TICK_S, IDLE_TICK_S, Plane, PlaneContext, Poller
from apps.chains.agent.shared.runs import Device
from apps.chains.agent.shared.saved_tables import tables_save, tables_take
from apps.chains.engine.plane.shim import ETHER_TYPE, PROTOCOL_VERSION, Malformed, shim_decode
from apps.chains.formats.device_spec import FABRIC_MTU
from nfvportal.agent.log_spool import LogSpool
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.mapped_files import release_startup_memory
from nfvportal.datapath.linux.realtime import use_precedence
from nfvportal.datapath.linux.syscalls import wait_precisely
from nfvportal.datapath.plane.bundles import Neighbours, hello, is_bundle
from nfvportal.datapath.plane.frame_ring import RingSocket
from nfvportal.datapath.plane.jit.builds import wait_until_ready
from nfvportal.datapath.plane.jit.kernels import load_all
from nfvportal.datapath.plane.packet_socket import PacketSocket, mtu_ensure

REPORT_EVERY_S: Final = 1.0
PLANES: Final[Mapping[str, Callable[[PlaneContext], Plane[Any]]]] = {
    "classifier": ClassifierLoop,
    "server": ServerForwarding,
}


class Forwarder:
    """One device's share of all paths.

    Args:
        kind: ``server`` or ``classifier``.
        name: this device in operator tables.
        control, listener: connected to the role, and for the next agent.
        tables: see ``saved_tables``.
        folder: the role's state folder.
    """

    def __init__(
        self,
        kind: str,
        name: str,
        control: socket.socket,
        listener: socket.socket,
        tables: BinaryIO,
        folder: Path,
    ) -> None:
        self._tables = tables
        self._lease_keeper = LeaseKeeper(folder) if kind == "classifier" else None
        # From the end of one agent until the next one sends a spec, which shows that it renews the lease.
        self._is_alone = False
        self._poller, self._device = Poller(), Device(name)
        self._plane = PLANES[kind](
            PlaneContext(self._device, self._poller, self._emit, self._take_stray, LogSpool(folder).append)
        )
        self._fabric: PacketSocket | None = None
        self._neighbours = Neighbours()
        self._applied: dict[str, Any] | None = None
        self._is_running = True
        self._control = Control(
            control, listener, self._poller, self._take_message, self._on_connect, self._on_leave
        )
        self._tell = self._control.tell
        self._rehearsal: int | None = None

    def stop(self, *_: object) -> None:
        """End ``run``."""
        self._is_running = False

    def run(self) -> None:
        """Work until it is stopped or its agent stays away; then save the tables."""
        confine(self._plane.confinement)
        next_tick_s = next_report_s = time.monotonic()
        while self._is_running and not self._control.is_abandoned:
            now_s = time.monotonic()
            if now_s >= next_tick_s:
                self._plane.tick(now_s)
                if self._rehearsal is not None and self._plane.is_rehearsed:
                    self._tell({"applied": self._rehearsal, "error": None})
                    self._rehearsal = None
                next_tick_s = now_s + (BUSY_TICK_S if self._plane.is_busy else IDLE_TICK_S)
            if now_s >= next_report_s:
                self._report()
                next_report_s = now_s + REPORT_EVERY_S
            pause_s = max(0.0, min(next_tick_s, next_report_s) - now_s)
            self._poller.poll(0.0 if self._plane.carry(pause_s) else pause_s)
        self._plane.close()
        if self._applied is not None:
            tables_save(self._tables, self._plane.tables())

    def _on_connect(self) -> None:
        self._tell({"state": self._state()})

    def _on_leave(self) -> None:
        self._is_alone = True
        self._keep_lease()

    def _keep_lease(self) -> None:
        if self._lease_keeper and self._is_alone and self._applied is not None:
            self._lease_keeper.renew()

    def _take_stray(self, frame: bytes) -> None:
        if is_bundle(frame):
            if self._neighbours.hear(frame, time.monotonic()):
                self._greet()
            return
        decoded = shim_decode(frame, 0)
        if isinstance(decoded, Malformed):
            self._device.counters[f"malformed_{decoded.kind}"] += 1
        elif (decoded[0].path, decoded[0].epoch) not in self._device.runs:
            self._device.counters["unknown_path"] += 1
        else:
            self._device.counters["unknown_operator"] += 1

    def _take_message(self, message: dict[str, Any]) -> None:
        error: list[str] | None = None
        self._is_alone = False
        try:
            if message["is_rehearsal"]:
                self._plane.rehearse(message["spec"])
                self._rehearsal = message["number"]
                return
            self._apply(message["spec"])
        except InvalidInputError as problem:
            error = [problem.field, problem.limit]
        except OSError as problem:
            names = (message["spec"].get(key) for key in ("ingress", "egress"))
            error = ["", f"cannot use one of the interfaces {', '.join(filter(None, names))}: {problem}"]
        self._tell({"state": self._state()})
        self._tell({"applied": message["number"], "error": error})

    def _apply(self, raw: dict[str, Any]) -> None:
        if (spec := self._plane.prepare(raw, self._applied)) is not None:
            fabric = self._open_fabric(spec.fabric)
            self._device.install(spec.paths)
            if self._applied is None:
                self._plane.restore(tables_take(self._tables))
            self._plane.apply(spec, fabric)
            self._greet()
        self._applied = raw

    def _follow_fabric(self) -> None:
        """Open the fabric again if it was recreated or got another MAC address or MTU; likewise outgrown rings."""
        if (
            self._applied is not None
            and self._fabric
            and (self._plane.is_outgrown or not self._fabric.is_current)
        ):
            with contextlib.suppress(InvalidInputError, OSError):  # still missing; the portal sees the losses
                self._apply(self._applied)

    def _open_fabric(self, interface: str) -> PacketSocket:
        if self._fabric is not None and self._fabric.interface == interface and self._fabric.is_current:
            return self._fabric
        try:
            mtu_ensure(interface, FABRIC_MTU)
            opened = RingSocket(interface, ETHER_TYPE)
        except OSError as error:
            raise InvalidInputError("", f"cannot use the interface {interface}: {error.strerror}") from error
        if self._fabric is not None:
            self._poller.unwatch(self._fabric.fileno())
            self._fabric.close()
        self._fabric, self._device.own_mac = opened, opened.mac
        return opened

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
        sizes = {mac: min(size_max, limit) for mac, size_max in readers.items()}
        self._plane.use_neighbours(sizes, self._neighbours.with_version(PROTOCOL_VERSION))

    def _report(self) -> None:
        self._keep_lease()
        self._follow_fabric()
        self._greet()
        if self._fabric is not None:
            self._device.counters["fabric_overflow"] += self._fabric.overflow_count()
        if self._device.runs and (columns := self._plane.columns()):
            self._tell({"samples": columns})
        self._tell({"state": self._state()})

    def _state(self) -> dict[str, Any]:
        has_groups = any(run.spec.groups for run in self._device.runs.values())
        return {
            "epochs": sorted([run.spec.path, run.spec.epoch] for run in self._device.planned_runs),
            "counters": dict(self._device.counters),
            "mirror": "groups of the fabric" if has_groups else "user space",
            "fabric_dropped": self._fabric.dropped if self._fabric is not None else 0,
            "fabric": self._fabric.interface if self._fabric is not None else "",
            "mac": self._device.own_mac.hex(":"),
            **self._plane.state(),
        }


def main() -> None:
    """Serve until the role goes away."""
    kind, name, control, listener, tables, folder = sys.argv[1:]
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    wait_precisely()
    wait_until_ready("apps.chains.agent.fast.warming")
    load_all()
    release_startup_memory()
    sockets = socket.socket(fileno=int(control)), socket.socket(fileno=int(listener))
    forwarder = Forwarder(kind, name, *sockets, os.fdopen(int(tables), "a+b", buffering=0), Path(folder))
    signal.signal(signal.SIGTERM, forwarder.stop)
    gc.freeze()
    # Traffic can keep this loop busy, and commands must still run. ``match_tunnel_priority`` is the one exception.
    use_precedence()
    forwarder.run()
    os._exit(0)  # its successor waits, and the interpreter's own exit is slow


if __name__ == "__main__":
    main()
