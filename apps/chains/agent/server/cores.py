"""Gives the programs of a parallel block disjoint sets of CPUs.

Left alone, the scheduler often wakes them on the CPU that has the packet, one after the other.
"""

import contextlib
import os

from apps.chains.agent.hosts.programs.host import ProgramHost
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.shared.priority import threads_of_children
from apps.chains.agent.shared.runs import Device
from apps.chains.engine.plane.operators import OperatorKind


class ProgramCores:
    """A block with more programs than CPUs is left to the scheduler."""

    def __init__(self, device: Device, plane: ServerPlane) -> None:
        self._device, self._plane = device, plane
        self._given: dict[int, list[int]] = {}  # by the process of a program's host

    def follow(self) -> None:
        """Follow the newest plans, and the programs that have started."""
        cpus = sorted(os.sched_getaffinity(0))
        hosts = [one for one in self._plane.hosts.values() if isinstance(one, ProgramHost) and one.is_ready]
        wanted = dict.fromkeys((host.pid for host in hosts), cpus)
        for run in self._device.planned_runs:
            for mirror in (one for one in run.spec.table.operators if one.kind is OperatorKind.MIRROR):
                instances = (self._plane.instance_of(run, run.by_id[hop.operator]) for hop in mirror.next)
                members = [one.host for one in instances if one]
                block = [host for host in hosts if host in members and not host.is_passive]
                for number, host in enumerate(block if 1 < len(block) <= len(cpus) else ()):
                    wanted[host.pid] = cpus[number :: len(block)]
        for pid, own in wanted.items():
            for thread in threads_of_children(pid) if own != self._given.get(pid, cpus) else ():
                with contextlib.suppress(OSError):  # it has ended
                    os.sched_setaffinity(thread, own)
        self._given = wanted
