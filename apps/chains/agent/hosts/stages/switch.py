"""Leads the two ports of a wire to the healthy instances of an appliance; see ``switch_programs``."""

import ctypes
import hashlib
import os
import struct
import zlib
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Final, NamedTuple

from apps.chains.agent.hosts.appliances.health import ApplianceHealth, InstanceHealth
from apps.chains.agent.hosts.stages import switch_programs as programs
from apps.chains.agent.hosts.stages.links import Wire
from apps.chains.agent.hosts.stages.switch_programs import BUCKET_COUNT, NO_INSTANCE, Port, Settings
from apps.chains.agent.hosts.stages.tc_code import shared_array
from apps.chains.engine.appliances import SPREADS, TAP
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.linux import bpf
from nfvportal.datapath.linux.bpf_ingress import attached
from nfvportal.datapath.plane.ordering import barrier, publish

CONNECTIONS_MAX: Final = 131_072
# By name. The hosts of both directions share one.
_switches: dict[str, "Switch"] = {}


class _Attached(NamedTuple):
    indexes: tuple[int, ...]
    checks: list[Callable[[], bool]]
    resources: ExitStack


def buckets_for(names: Sequence[str]) -> list[str]:
    """Return each bucket's instance by rendezvous hashing: only the buckets of one that comes or goes change.

    >>> both, one = buckets_for(["a", "b"]), buckets_for(["a", "b", "c"])
    >>> all(new in (old, "c") for old, new in zip(both, one)), 100 < both.count("a") < 156
    (True, True)
    """
    return [
        max(names, key=lambda name: hashlib.sha256(f"{bucket} {name}".encode()).digest())
        for bucket in range(BUCKET_COUNT if names else 0)
    ]


class Switch:
    """Get one from ``switch_for``.

    Attributes:
        in_use: the instances that get new connections.
    """

    def __init__(self, name: str, spec: NfSpec, health: ApplianceHealth) -> None:
        self.name, self.users, self.in_use = name, 0, list[InstanceHealth]()
        self._spec, self._health = spec, health
        self._identities = [zlib.crc32(one.name.encode()) >> 1 for one in spec.appliances]
        self._ports: dict[int, _Attached] = {}
        self._told: Counter[int] = Counter()
        with ExitStack() as self._resources:
            settings, self._settings = shared_array(self._resources, "nfv_switch", Settings.BYTES)
            self._maps = programs.Maps(settings, self._connections() if spec.params.get(SPREADS) else 0)
            self._settings[Settings.buckets : Settings.BYTES] = bytes([NO_INSTANCE]) * BUCKET_COUNT
            self._write(Settings.is_bypassed, spec.type != TAP and spec.params.get("on_failure") == "bypass")
            self.wire = Wire(name, is_segmenting=False)
            self._resources.callback(self.wire.close)
            self._checks = []
            for side, interface in enumerate(self.wire.inner_indexes):
                code = programs.entry_program(
                    self._maps, side, self._identities, self.wire.inner_indexes[1 - side]
                )
                self._checks.append(self._resources.enter_context(attached(interface, "nfv_switch", code)))
            self._resources = self._resources.pop_all()

    def _connections(self) -> int:
        """Return the table of connections. A new plan's switch takes over that of the last one."""
        known = (
            one._maps.connections for one in _switches.values() if one._spec.instance == self._spec.instance
        )
        if earlier := next(filter(None, known), 0):
            table = os.dup(earlier)
        else:
            table = bpf.lru_table("nfv_instances", programs.KEY_BYTES, programs.VALUE_BYTES, CONNECTIONS_MAX)
        self._resources.callback(os.close, table)
        return table

    @property
    def is_intact(self) -> bool:
        """Whether nobody has removed its wire or its programs."""
        return self.wire.is_present and all(check() for check in self._checks)

    def follow(self) -> None:
        """Follow the instances' interfaces and health."""
        instances, active = self._health.instances, self._health.active
        is_attached = [self._attach(number, one) for number, one in enumerate(instances)]
        usable = [
            one for one, is_ready in zip(instances, is_attached, strict=True) if is_ready and not one.problem
        ]
        in_use = [one for one in usable if one is active]
        if self._maps.connections:
            in_use = [one for one in usable if one.has_passed and not one.spec.is_draining] or in_use
        else:
            usable = in_use
        for number, one in enumerate(instances):
            at = Settings.ports + number * Port.BYTES
            for side, index in enumerate(one.indexes):
                self._write(at + Port.interfaces + 8 * side, index)
            self._write(at + Port.is_usable, one in usable)
        if in_use != self.in_use:
            self.in_use, numbers = in_use, {one.spec.name: instances.index(one) for one in in_use}
            buckets = bytes(numbers[name] for name in buckets_for(list(numbers)))
            barrier()
            self._settings[Settings.buckets : Settings.BYTES] = buckets or bytes([NO_INSTANCE]) * BUCKET_COUNT

    def _attach(self, number: int, instance: InstanceHealth) -> bool:
        """Take what an instance puts out; return whether that works."""
        known = self._ports.get(number)
        if known and known.indexes == instance.indexes and all(check() for check in known.checks):
            return True
        self._detach(number)
        # An interface may have just gone, which the health check will notice.
        with suppress(OSError), ExitStack() as resources:
            checks = []
            for side, interface in enumerate(() if self._spec.type == TAP else instance.indexes):
                target = self.wire.inner_indexes[side]
                code = programs.exit_program(self._maps, side, number, self._identities[number], target)
                checks.append(resources.enter_context(attached(interface, "nfv_instance", code)))
            if instance.indexes:
                self._ports[number] = _Attached(instance.indexes, checks, resources.pop_all())
        return number in self._ports

    def _detach(self, number: int) -> None:
        if known := self._ports.pop(number, None):
            with suppress(OSError):
                known.resources.close()

    def _write(self, at: int, value: int) -> None:
        publish(self._settings, at, value, ctypes.c_int64)

    def _read(self, at: int) -> int:
        return int(struct.unpack_from("=q", self._settings, at)[0])

    def take_counts(self, side: int) -> tuple[int, int]:
        """Return how many packets have entered at a side since the last call, and how many found no instance."""
        places = Settings.blocked + 8 * side, Settings.packets + 8 * side
        blocked, packets = (self._read(at) - self._told[at] for at in places)
        self._told.update(dict(zip(places, (blocked, packets), strict=True)))
        return packets, blocked

    def counters(self) -> dict[str, int]:
        """Return how many connections each instance was given, if it spreads them."""
        return {
            f"connections_{one.name}": self._read(Settings.ports + number * Port.BYTES + Port.connections)
            for number, one in enumerate(self._spec.appliances if self._maps.connections else ())
        }

    def release(self) -> None:
        """Undo ``switch_for``."""
        self.users -= 1
        if not self.users:
            self.close()

    def close(self) -> None:
        """Remove it, whoever uses it."""
        if _switches.get(self.name) is self:
            del _switches[self.name]
            for number in list(self._ports):
                self._detach(number)
            with suppress(OSError):
                self._resources.close()


def switch_for(name: str, spec: NfSpec, health: ApplianceHealth) -> Switch:
    """Return the switch with a name. Raises ``OSError`` if the kernel refuses a new one."""
    if name not in _switches:
        _switches[name] = Switch(name, spec, health)
    _switches[name].users += 1
    return _switches[name]
