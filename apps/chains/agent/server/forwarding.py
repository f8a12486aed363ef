"""What a server's forwarder does: it runs the NFs' processes and the packet loop, and reports their counters."""

import socket
import time
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from apps.chains.agent.fast.exits import Out
from apps.chains.agent.hosts.base import Fabric, HostContext
from apps.chains.agent.hosts.kinds import check_nf
from apps.chains.agent.hosts.programs.third_party import start_timeout_s
from apps.chains.agent.server.cores import ProgramCores
from apps.chains.agent.server.flow_export import FlowExports
from apps.chains.agent.server.loop import LoopProcess
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.server.reports import server_columns
from apps.chains.agent.server.stages import ServerStages
from apps.chains.agent.shared.plane import PlaneContext
from apps.chains.agent.shared.saved_tables import Tables
from apps.chains.formats.device_spec import ServerSpec, differs_only_in_views, parse_server_spec
from nfvportal.datapath.plane.packet_socket import PacketSocket


class ServerForwarding:
    """See ``Plane``."""

    is_busy = is_outgrown = False
    confinement = None

    def __init__(self, context: PlaneContext) -> None:
        self._context, self._poller = context, context.poller
        self._plane = ServerPlane(context.device, HostContext(context.emit, self._pause, context.log))
        self._stages = ServerStages(context.device, self._plane)
        self._cores = ProgramCores(context.device, self._plane)
        self._fabric: PacketSocket | None = None
        self._loop: LoopProcess | None = None
        self._stopped: LoopProcess | None = None
        self._watched: list[int] = []
        self._readers: Mapping[bytes, int] = {}
        self._state_nonce = ""
        self._exports, self._rehearse_until_s = FlowExports(), 0.0

    def rehearse(self, raw: Mapping[str, Any]) -> None:
        """Start the programs."""
        spec = parse_server_spec(raw)
        for nf in spec.nfs:
            check_nf(nf)
        self._plane.start_programs(spec.nfs)
        self._rehearse_until_s = time.monotonic() + start_timeout_s(spec.nfs)

    @property
    def is_rehearsed(self) -> bool:
        """Whether each program takes packets or has failed."""
        for host in self._plane.hosts.values():
            if host.pid:
                host.read()
        return time.monotonic() > self._rehearse_until_s or all(
            one.host.is_ready or one.counters["restarts"] for one in self._plane.instances.values()
        )

    def restore(self, tables: Tables) -> None:
        """Give the NFs their tables when they start."""
        self._plane.saved = tables

    def tables(self) -> Tables:
        """Return the tables of the NFs."""
        return {
            key: one.function.dump()
            for key, one in self._plane.instances.items()
            if one.function and one.function.tables
        }

    def prepare(self, raw: Mapping[str, Any], applied: Mapping[str, Any] | None) -> ServerSpec | None:
        """Check a spec, and stop the packet loop for it."""
        self._plane.use_views(raw.get("views") or {})
        if differs_only_in_views(raw, applied):
            return None
        spec = parse_server_spec(raw)
        for nf in spec.nfs:
            check_nf(nf)
        self._pause()
        return spec

    def apply(self, spec: ServerSpec, fabric: PacketSocket) -> None:
        """Run its NFs; ask each once per nonce what its state is."""
        self._fabric = fabric
        self.use_neighbours(self._readers, ())
        self._plane.apply(spec.nfs, fabric.out)
        self._exports.follow(self._plane.instances.values())
        nonce = spec.state.nonce if spec.state else ""
        if nonce and nonce != self._state_nonce:
            for instance in self._plane.instances.values():
                instance.ask_state(nonce)
        self._state_nonce = nonce

    def use_neighbours(self, readers: Mapping[bytes, int], current: Collection[bytes]) -> None:
        """Send bundles to these readers."""
        self._readers = readers
        if (fabric := self._fabric) is not None and fabric.is_current:
            index = socket.if_nametoindex(fabric.interface)
            self._plane.use_fabric(Fabric(fabric.interface, index, fabric.mac, readers))

    def carry(self, within_s: float) -> bool:
        """Start the packet loop again if it was stopped. This process carries nothing itself."""
        if self._loop is None and self._fabric is not None:
            keeps_awake = any(run.spec.keeps_awake for run in self._context.device.runs.values())
            self._loop = LoopProcess(self._plane, self._fabric, keeps_awake=keeps_awake)
            hosts = [host for host in self._plane.hosts.values() if host.pid]
            handlers = {host.end.fileno(): host.read for host in hosts} | {
                self._loop.end.fileno(): self._read_loop
            }
            for descriptor, handler in handlers.items():
                self._poller.watch(descriptor, handler)
                self._watched.append(descriptor)
        if self._stopped is not None:
            self._stopped.reap()
            self._stopped = None
            self._stages.follow(time.monotonic())  # a process has ended or started
        return False

    def _pause(self) -> None:
        if self._loop is not None:
            while self._watched:
                self._poller.unwatch(self._watched.pop())
            self._stopped, self._loop = self._loop, None
            self._take(self._stopped.stop())

    def _read_loop(self) -> None:
        assert self._loop is not None
        self._take(list(self._loop.messages()))
        if self._loop is not None and self._loop.has_ended:
            raise ChildProcessError("the packet loop has ended")  # its state is unknown, so restart

    def _take(self, messages: Iterable[list[Any]]) -> None:
        for message in messages:
            match message:
                case ["event", name, data]:
                    self._context.emit(name, data)
                case ["stray", frame]:
                    self._context.take_stray(bytes.fromhex(frame))
                case ["answer", host, answer]:
                    self._plane.hosts[host].report_answer(bytes.fromhex(answer))

    def tick(self, now_s: float) -> None:
        """Restart the NFs that hang or have waited."""
        for host in self._plane.hosts.values():
            host.check(now_s)
        if self._loop is not None:  # this takes time, and packets must not wait for it
            self._stages.follow(now_s)
            self._cores.follow()
        self._exports.tick(now_s)
        for one in self._plane.instances.values():
            one.figures |= self._exports.status(one)

    def columns(self) -> dict[str, list[object]]:
        """Return a row for each operator."""
        self._plane.count()
        return server_columns(self._context.device, self._plane.instances.values())

    def state(self) -> dict[str, Any]:
        """Return the status of each NF."""
        nfs: dict[str, dict[str, Any]] = {}
        for one in self._plane.instances.values():  # the newest of a name is the last
            status = {"pid": one.host.pid, "queue": one.host.depth, **one.status()}
            status["is_idle"] = one.is_idle()
            older = nfs.get(one.spec.instance, {})
            if "appliance" in older and not status.get("is_started", True):  # the older one has the traffic
                status["appliance"] = older["appliance"]
            nfs[one.spec.instance] = status
        return {
            "fabric_dropped": self._plane.outbox.get(Out.refused)
            + (self._fabric.dropped if self._fabric else 0),
            "nfs": nfs,
        }

    def close(self) -> None:
        """End all processes."""
        self._stages.close()
        for host in self._plane.hosts.values():
            host.close()
        self._exports.follow(())
