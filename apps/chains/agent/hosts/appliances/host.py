"""The process between a chain and an appliance. It is replaced whenever another instance takes over.

An appliance that is in a stage, or that has several active instances, is reached through a ``Switch``.
"""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Sequence

from apps.chains.agent.fast.lanes import Lane
from apps.chains.agent.hosts.appliances.health import health_of
from apps.chains.agent.hosts.appliances.probes import FOR_CHAIN, NOTHING, Prober, keep_probing
from apps.chains.agent.hosts.appliances.relay import PortRelay
from apps.chains.agent.hosts.appliances.relay_loop import BLOCK, BYPASS, COPY, HAND_OVER
from apps.chains.agent.hosts.base import Fabric, Host, HostContext, Instance
from apps.chains.agent.hosts.confinement import APPLIANCE
from apps.chains.agent.hosts.confining import confine
from apps.chains.agent.hosts.programs.ports import Ports
from apps.chains.agent.hosts.programs.proxy import Announcements, Proxy
from apps.chains.agent.hosts.stages.switch import Switch, switch_for
from apps.chains.agent.shared.stage_ports import name_for
from apps.chains.engine.appliances import SPREADS, TAP
from apps.chains.engine.plane.return_path import direction_of
from apps.chains.formats.device_spec import ApplianceSpec, NfSpec
from nfvportal.datapath.linux.bpf import refusal_of
from nfvportal.datapath.linux.syscalls import offloads_off
from nfvportal.datapath.plane.frame_ring import RingSocket


class ApplianceHost(Host):
    """Serves both directions, except for a bridge with a declared profile: see ``kinds.by_direction``.

    Attributes:
        switch_error: why it has no ``switch`` although it needs one.
    """

    def __init__(self, name: str, context: HostContext, spec: NfSpec) -> None:
        super().__init__(name, context)
        self._spec, self._health, self._relay = spec, health_of(spec.appliances), PortRelay(self)
        self._is_return = direction_of(spec.path)[1]
        self._is_bypassed = spec.type == TAP or spec.params.get("on_failure") == "bypass"
        self._opened: object = None
        self.switch: Switch | None = None
        self.switch_error, self._refused_name = "", ""
        self._follow_switch()  # before the host of an earlier plan closes, with its connections

    @property
    def _switch_name(self) -> str:
        """That of a stage if the classifier reads its ports; empty if it needs no switch."""
        spec, path = self._spec, direction_of(self._spec.path)[0]
        if spec.is_steered and spec.port:
            return name_for(path, spec.port)
        is_needed = spec.is_steered or spec.params.get(SPREADS)
        return (
            name_for(path, spec.instance, spec.appliances, sorted(spec.params.items())) if is_needed else ""
        )

    def _follow_switch(self) -> None:
        name, before = self._switch_name, self.switch
        if before and not before.is_intact:
            before.close()
        elif name == (before.name if before else self._refused_name):
            return
        self.switch, self.switch_error, self._refused_name = None, "", ""
        try:
            self.switch = switch_for(name, self._spec, self._health) if name else None
        except OSError as error:
            self.switch_error, self._refused_name = refusal_of(error), name
        if before:
            before.release()

    def _check_instances(self, now_s: float) -> None:
        self._health.check(self._relay.fabric.interface, now_s)
        self._follow_switch()
        if self.switch:
            self.switch.follow()

    @property
    def _wanted(self) -> object:
        """What the process has opened when it is current."""
        return (
            self._health.active,
            self.switch,
            self._relay.fabric.ifindex,
            [one.indexes for one in self._health.instances],
        )

    def use_fabric(self, fabric: Fabric) -> None:
        """Tell the relay."""
        self._relay.follow(fabric)

    def hold(self, instances: Sequence[Instance], lanes: Sequence[Lane]) -> None:
        """Also prepare the interfaces."""
        self.instances, self.lanes, self._spec = instances, lanes, instances[0].spec
        self._relay.follow()
        self._check_instances(time.monotonic())
        super().hold(instances, lanes)

    def open(self) -> None:
        """Start a process for the active instance."""
        self._opened = self._wanted
        super().open()

    def check(self, now_s: float) -> None:
        """Also follow the interfaces and the choice of instance."""
        super().check(now_s)
        self._check_instances(now_s)
        if self.pid and self._opened != self._wanted:
            self.reap()
            self.open()

    def close(self) -> None:
        """Also give up the switch."""
        super().close()
        if self.switch:
            self.switch.release()
        self.switch = None

    def _hear(self, kind: bytes, told: bytes, address: int) -> None:
        """Also take H, the results of a round of probes."""
        if kind != b"H":
            super()._hear(kind, told, address)
            return
        for instance, has_passed in zip(self._health.instances, json.loads(told), strict=True):
            if has_passed is not None and not instance.unfit:
                instance.note(has_passed=bool(has_passed))

    def status(self) -> dict[str, object]:
        """Return whether a probe has passed, and the state of each instance."""
        instances, active = self._health.instances, self._health.active
        failures = "; ".join(f"{one.spec.name}: {one.problem}" for one in instances if one.problem)
        in_use = self.switch.in_use if self.switch else [active] if active else []
        is_unspread = self.switch_error and self._spec.params.get(SPREADS)
        return {
            **self._relay.counters(),
            **(self.switch.counters() if self.switch else {}),
            "is_started": any(one.has_passed for one in instances),
            "start_error": failures if all(one.unfit for one in instances) else "",
            "program_error": failures or (f"uses one instance: {self.switch_error}" if is_unspread else ""),
            "appliance": {
                "active": active.spec.name if active else "",
                "in_use": [one.spec.name for one in in_use],
                "is_bypassed": active is None and self._is_bypassed,
                "instances": {
                    one.spec.name: one.problem or ("" if one.has_passed else None) for one in instances
                },
            },
        }

    def run(self, end: socket.socket) -> None:
        """Open all sockets, and serve without any privilege."""
        active, probers = self._health.active, [] if self._is_return else self._probers()
        rings: list[RingSocket] = []
        ports = None
        with contextlib.suppress(OSError):  # the interface has just gone, which the forwarder will notice
            if active and (self._spec.port or self._spec.type == TAP):
                self._relay.open_fabric()
                rings = self._rings(active.spec)
            elif active:
                ports = self._ports(active.spec)
        confine(APPLIANCE)
        if any(probers):
            threading.Thread(target=keep_probing, args=(probers, end), daemon=True).start()
        if ports:
            ports.markers_probe()
            writes = self._spec.writes or frozenset()
            Proxy(self, end, ports, writes, None, normalises=False, is_suricata=False).serve(Announcements())
        elif rings:
            self._relay.serve(HAND_OVER if self._spec.port else COPY, rings)
        else:
            self._relay.serve(BYPASS if self._is_bypassed else BLOCK)

    def _probers(self) -> list[Prober | None]:
        probers: list[Prober | None] = [None] * len(self._health.instances)
        for number, instance in enumerate(self._health.instances):
            with contextlib.suppress(OSError):
                if instance.indexes and instance.spec.probe != "carrier":
                    probers[number] = Prober(instance.spec)
        return probers

    def _rings(self, instance: ApplianceSpec) -> list[RingSocket]:
        names = self.switch.wire.outer if self.switch else instance.interfaces
        rings = [RingSocket(name, is_promiscuous=True) for name in names]
        is_read = self._spec.port and not (self.switch and self._spec.is_steered)
        for ring in rings:
            ring.set_classic_filter(FOR_CHAIN if is_read else NOTHING)
        return rings

    def _ports(self, instance: ApplianceSpec) -> Ports:
        step = -1 if self._is_return else 1
        offloads_off(instance.interfaces[::step][1], ("gro",))  # each packet must come out as it went in
        ports = Ports(*(self.switch.wire.outer if self.switch else instance.interfaces)[::step])
        ports.exit.set_classic_filter(FOR_CHAIN)
        return ports
