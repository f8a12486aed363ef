"""The process of a third-party NF: it starts the program in a new namespace, and passes packets through it."""

import contextlib
import json
import logging
import os
import signal
import socket
import threading
import time
from collections.abc import Sequence
from typing import Final

from apps.chains.agent.fast.lanes import Lane
from apps.chains.agent.fast.releases import Releases
from apps.chains.agent.fast.slots import NIL, QUESTION, Queue, Slot
from apps.chains.agent.hosts.appliances.relay import PortRelay
from apps.chains.agent.hosts.appliances.relay_loop import HAND_OVER
from apps.chains.agent.hosts.base import OUT_OF_MEMORY, Fabric, Host, HostContext, Instance, say
from apps.chains.agent.hosts.confinement import NFTABLES, program_confinement
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.hosts.programs.collector import CollectorRelay
from apps.chains.agent.hosts.programs.installed import manifest_named
from apps.chains.agent.hosts.programs.kept_connections import ConnectionKeeper
from apps.chains.agent.hosts.programs.namespace import Space
from apps.chains.agent.hosts.programs.proxy import Announcements, Proxy
from apps.chains.agent.hosts.programs.supervisor import Supervisor
from apps.chains.agent.hosts.programs.third_party import PROGRAMS, Figures, Program
from apps.chains.agent.hosts.programs.two_sided import TwoSidedSpace
from apps.chains.agent.hosts.programs.workspace import Workspace
from apps.chains.agent.hosts.reassembly.programs import StreamProxy
from apps.chains.agent.hosts.reassembly.stage import stage_for
from apps.chains.engine.plane.bulk import releases_flows
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.linux.realtime import PRECEDENCE
from nfvportal.datapath.plane.fifo_identity import (
    INSIDE_MAX,
)

logger = logging.getLogger(__name__)
FIGURES_EVERY_S: Final = 1.0
# After packets ended: programs that read at leisure have then read all.
QUIET_ROUNDS: Final = 5


class ProgramHost(Host):
    """The forwarder's side of one such function."""

    def __init__(self, name: str, context: HostContext, spec: NfSpec) -> None:
        super().__init__(name, context)
        with self.owned:
            self._stream = stage_for(spec)
        self._spec = spec
        manifest = manifest_named(spec.type, spec.code)
        self._workspace = Workspace(manifest, spec) if manifest else None
        self.is_inline = manifest is not None and manifest.is_inline
        self.normalises = manifest is not None and manifest.normalises
        self.is_passive = manifest is not None and not manifest.is_inline
        self._has_started = False
        self._done_at_failure: int | None = None
        self._first_packets = manifest.release_after_packets if manifest else 0
        self._announced = Announcements()
        params = manifest.checked(spec.params) if manifest else {}
        self._intercept_port = manifest.intercepted_port(params) if manifest else 0
        self._relay = (
            PortRelay(self, intercept_port=self._intercept_port, bypass=manifest.bypassed_servers(params))
            if manifest and manifest.is_two_sided
            else None
        )

    def use_fabric(self, fabric: Fabric) -> None:
        """Tell the relay of a two-sided program, which restarts if the interface is a new one."""
        if self._relay:
            is_replaced = fabric.ifindex != self._relay.fabric.ifindex
            self._relay.follow(fabric)
            if is_replaced and self.pid:
                self.reap()
                self.open()

    def status(self) -> dict[str, object]:
        """Return the counters of a two-sided program's ports."""
        return {**self._relay.counters()} if self._relay else {}

    @property
    def is_ready(self) -> bool:
        """Whether the program takes packets."""
        return bool(self.pid) and "drops_known_by" in self.instances[0].figures

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Work with these lanes. The program reloads if the instance's live parameters have changed."""
        self._spec = instances[0].spec
        if self._workspace:
            self._workspace.want(self._spec)
        super().hold(instances, lanes)
        if self._relay:
            self._relay.follow()

    def open(self) -> None:
        """Start a process, and restore the working directory if the system has removed it."""
        if self._workspace:
            self._workspace.want(self._spec)
        super().open()

    def reap(self) -> None:
        """End the process, the program and the program's children."""
        if self.pid and self._workspace:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL)
        super().reap()

    def died(self, reason: str) -> None:
        """Restart, and report the program's own error if it caused this."""
        error = None if self.is_ready else self.instances[0].figures.get("program_error")
        self.reap()
        if error and self.exit_reason == OUT_OF_MEMORY:
            error = f"the program {OUT_OF_MEMORY}"
        if self.is_inline and self._done_at_failure == self.memory.get(Queue.done):
            self._drop_oldest()
        self._done_at_failure = self.memory.get(Queue.done)
        super().died(str(error or reason))
        if error:
            self.instances[0].figures = {"program_error": error}
        self._report_failure(str(error or reason))

    def _report_failure(self, cause: str) -> None:
        fault, what = ("crash", "failed") if self._has_started else ("start", "did not start")
        if self._is_due(fault):
            effect = "pass uninspected" if self.is_passive else "wait or are dropped"
            reason = f"{what}: {cause.rstrip('.')}. Packets {effect} until it runs."
            self._emit_about("nf_failed", {"fault": fault, "reason": reason})

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Also give a program precedence once it takes packets; a confined process cannot do that itself."""
        was_ready = self.is_ready
        super()._hear(kind, told, address)
        self._has_started |= self.is_ready
        if self._workspace and self.is_ready and not was_ready:
            # The group is this NF's process, and the program with all its threads.
            with contextlib.suppress(OSError):
                os.setpriority(os.PRIO_PGRP, self.pid, PRECEDENCE)

    def _drop_oldest(self) -> None:
        """Drop the packets on which the program failed twice, or one of them could stop the chain for good."""
        first = self.memory.get(Queue.done)
        end = min(self.memory.get(Queue.tail), first + INSIDE_MAX)
        for slot in map(self.slot, range(first, end)):
            if not self.memory.get(slot + Slot.flags) & (NIL | QUESTION):
                self.memory.set(slot + Slot.verdict, 0)
                self.instances[0].counters["error"] += 1
        self.memory.set(Queue.done, end)

    def close(self) -> None:
        """End the program and delete its files."""
        super().close()
        if self._workspace:
            self._workspace.remove()

    def run(self, end: socket.socket) -> None:
        """Start the program in a new namespace, and serve. The program inherits this process's confinement."""
        # Neighbours in a chain get different CPUs, or their parallel branches would wait for each other.
        position = self._spec.path + self._spec.route + max(self._spec.indexes.values(), default=0)
        relay = self._collector_relay()
        if self._relay and self._workspace:
            self._relay.open_fabric()
            two_sided = TwoSidedSpace(self._intercept_port)
            self._start_supervised(end, two_sided, self._workspace, relay)
            self._relay.serve(HAND_OVER, two_sided.rings)
            return
        space = Space(is_inline=self.is_inline, cpu_number=position)
        if self._workspace:
            self._start_supervised(end, space, self._workspace, relay)
        else:
            confine(NFTABLES)
            program = PROGRAMS[self._spec.type][0](self._spec.params)
            program.start()
            space.markers_probe()
            known = {"drops_known_by": space.drops_known_by}
            threading.Thread(target=_tell_figures, args=(end, program, self, known), daemon=True).start()
        self._serve(end, space)

    def _serve(self, end: socket.socket, space: Space) -> None:
        is_suricata = self._workspace is not None and self._workspace.manifest.has_rules
        if self._stream:
            releases = self._new_releases()
            StreamProxy(self, end, space, self._stream, releases, is_suricata=is_suricata).serve(
                self._announced
            )
            return
        writes = self._spec.writes or frozenset()
        proxy = Proxy(
            self,
            end,
            space,
            writes,
            self._new_releases(),
            normalises=self.normalises,
            is_suricata=is_suricata,
        )
        proxy.serve(self._announced)

    def _collector_relay(self) -> CollectorRelay | None:
        if not (self._workspace and (manifest := self._workspace.manifest).collector):
            return None
        collector = manifest.collector_for(manifest.checked(self._spec.params))
        return CollectorRelay(collector) if collector else None

    def _new_releases(self) -> Releases | None:
        """Return an empty table, if the operator allows releases: a new program has not seen any connection."""
        return Releases(0, self._first_packets) if releases_flows(self._spec.params) else None

    def _start_supervised(
        self,
        end: socket.socket,
        space: Space | TwoSidedSpace,
        workspace: Workspace,
        relay: CollectorRelay | None,
    ) -> None:
        os.setpgid(0, 0)
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)  # the new group may still log to a terminal
        if isinstance(space, Space) and not self.is_inline:
            space.markers_probe()
        if relay:
            relay.listen()
        confine(program_confinement(workspace.manifest, workspace.directory, workspace.reads))
        if relay:
            relay.start()
        if workspace.manifest.keeps_connections:
            ConnectionKeeper(workspace.directory).start()
        supervisor = Supervisor(
            workspace,
            space,
            lambda alert, is_blocked: self.instances[0].send_alert(end, alert, is_blocked),
            lambda figures: say(end, b"F", json.dumps(figures)),
            self._announced.add,
        )
        supervisor.start()
        # Traffic does not wait for a passive program to restart.
        if self.is_inline or self._done_at_failure is None:
            supervisor.ready.wait()


def _tell_figures(end: socket.socket, program: Program, host: Host, known: Figures) -> None:
    """Ask the program what it saw, as long as packets go in and a little longer, and tell the forwarder."""
    told, seen, quiet_rounds = "", -1, 0
    while True:
        entered = host.memory.get(Queue.done)
        quiet_rounds, seen = quiet_rounds + 1 if seen == entered else 0, entered
        if quiet_rounds > QUIET_ROUNDS:
            time.sleep(FIGURES_EVERY_S)
            continue
        try:
            figures = json.dumps({**known, **program.figures()})
            if figures != told:
                say(end, b"F", figures)
                told = figures
        except OSError:
            logger.warning("cannot read the counters of the third-party program", exc_info=True)
        time.sleep(FIGURES_EVERY_S)
