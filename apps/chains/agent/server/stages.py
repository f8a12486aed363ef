"""Keeps a row (``plane/stages``) in the kernel for each steered form, and tells the classifier how it is.

A program is in one row at a time. So a new plan's row starts when the old plan has gone, and its packets take user
space until then. They do so too while a program restarts, and for a while after an NF has put out packets that the row
did not wait for, or none at all. User space tells what an NF has changed, queues for one that has fallen behind, and
restarts one that hangs.
"""

import logging
import math
from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import Final, NamedTuple

from apps.chains.agent.fast.lanes import Control
from apps.chains.agent.hosts.appliances.host import ApplianceHost
from apps.chains.agent.hosts.base import Host, Instance
from apps.chains.agent.hosts.programs.host import ProgramHost
from apps.chains.agent.hosts.stages.links import Wire, remove_leftovers
from apps.chains.agent.hosts.stages.row import Member, Row, Tally
from apps.chains.agent.server.plane import ServerPlane
from apps.chains.agent.shared.runs import Device, PathRun
from apps.chains.agent.shared.stage_ports import StageReport, stage_name
from apps.chains.engine.appliances import TAP
from apps.chains.formats.device_spec import SegmentSpec
from nfvportal.datapath.linux.bpf import refusal_of
from nfvportal.datapath.plane.packet_socket import PacketSocket

logger = logging.getLogger(__name__)
RETRY_AFTER_S, PAUSE_S, RATE_OVER_S = 10.0, 60.0, 0.1
# An inline program's proxy sends it a marker twice a second.
SILENT_AFTER_S: Final = 2.0
# Between two looks, a program that may normalise packets can put out so many that the row did not wait for.
NORMALISED_MAX: Final = 100


class _Direction(NamedTuple):
    run: PathRun
    steps: list[list[tuple[int, Instance]]]  # operators, and their NFs

    @property
    def side(self) -> int:
        return int(self.run.spec.is_return)

    @property
    def instances(self) -> dict[int, Instance]:
        return {operator: instance for step in self.steps for operator, instance in step}


class _Stage:
    """The wire of a row. It outlasts the row, which is made again when one of its NFs restarts."""

    def __init__(self, name: str) -> None:
        self._name, self.wire = name, Wire(name, is_segmenting=True)
        self._senders = [PacketSocket(end, 0) for end in reversed(self.wire.inner)]  # by the side of entry
        self._row: Row | None = None
        self._members: object = None
        self.directions: Sequence[_Direction] = ()
        self._problem, self._problem_until_s = "", 0.0
        self._entered, self._counted_since_s = 0, 0.0
        self._outputs: dict[int, tuple[int, float]] = {}  # by NF index: its count, and since when
        self._idle_at: dict[Host, int] = {}  # how many packets a proxy had got, if all were done

    @property
    def hosts(self) -> set[Host]:
        """Those that its row is connected to."""
        return (
            {one.host for each in self.directions for one in each.instances.values()} if self._row else set()
        )

    def follow(self, directions: Sequence[_Direction], taken: Collection[Host], now_s: float) -> None:
        """Run the row if it can, and report. ``taken``: the hosts of other rows."""
        self.directions = directions
        problem = next(
            filter(None, (_problem_of(one, taken) for each in directions for one in each.instances.values())),
            "",
        )
        members = {} if problem else {each.side: _members_of(each) for each in directions}
        if self._row and (members != self._members or not self._row.is_attached):
            self._end_row(problem or "it is being set up again")
        if members and not self._row and now_s >= self._problem_until_s:
            try:
                self._row, self._members = Row(self._name, self.wire, members), members
                self._outputs = {}
            except OSError as error:
                self._problem, self._problem_until_s = refusal_of(error), now_s + RETRY_AFTER_S
        if self._row and (name := self._straying(self._row)):
            self._problem = f"{name} has changed or created packets, or fallen behind, in the last minute"
            self._problem_until_s = now_s + PAUSE_S
        problem = problem or self._silence(now_s)
        self._report(problem or (self._problem if now_s < self._problem_until_s else ""))
        if now_s - self._counted_since_s >= RATE_OVER_S:
            self.wire.follow_load(self._entered / (now_s - self._counted_since_s))
            self._entered, self._counted_since_s = 0, now_s

    def _silence(self, now_s: float) -> str:
        """Return the problem of an inline program that puts out nothing."""
        for each in self.directions:
            for operator, instance in each.instances.items():
                host, index = instance.host, each.run.by_id[operator].nf_index or 0
                if self._row and isinstance(host, ProgramHost) and host.is_inline:
                    count, (before, since_s) = (
                        self._row.output_count(index),
                        self._outputs.get(index, (-1, 0.0)),
                    )
                    if count != before:
                        self._outputs[index] = count, now_s
                    elif now_s - since_s > SILENT_AFTER_S:
                        return f"{_name_of(instance)} is unresponsive"
        return ""

    def _straying(self, row: Row) -> str:
        """Return an NF that has put out unexpected packets, which were not its proxy's either."""
        hosts: dict[int, list[Instance]] = defaultdict(list)
        for each in self.directions:
            for operator, instance in each.instances.items():
                hosts[each.run.by_id[operator].nf_index or 0].append(instance)
        strays = {index: row.take_strays(index) for index in hosts}
        before, tails = self._idle_at, {host: host.control.get(Control.tail) for host in self.hosts}
        self._idle_at = {host: tail for host, tail in tails.items() if not host.depth}
        for index, instances in hosts.items():
            host = instances[0].host
            allowed = NORMALISED_MAX if isinstance(host, ProgramHost) and host.normalises else 0
            if strays[index] > allowed and all(before.get(one.host) == tails[one.host] for one in instances):
                return _name_of(instances[0])
        return ""

    def _report(self, problem: str) -> None:
        for each in self.directions:
            whole, by_nf = self._row.take_tallies(each.side) if self._row else (Tally(0, 0, 0, []), {})
            self._entered += whole.entered
            for branch, tally in by_nf.items():
                _count(each.run, branch.operator, each.instances[branch.operator], tally)
            dropped_by = tuple(
                (branch.nf_index, tally.dropped) for branch, tally in by_nf.items() if tally.dropped
            )
            numbers = whole.entered, whole.dropped, dropped_by, tuple(whole.latencies_us)
            self._senders[each.side].send(StageReport(each.run.spec.path, problem[:500], *numbers).to_frame())

    def _end_row(self, problem: str) -> None:
        self._report(problem)
        if self._row:
            self._row.close()
        self._row = None

    def close(self) -> None:
        """Tell the classifier first."""
        self._end_row("the chain server is ending it")
        for sender in self._senders:
            sender.close()
        self.wire.close()


class ServerStages:
    """All rows of a server."""

    def __init__(self, device: Device, plane: ServerPlane) -> None:
        self._device, self._plane = device, plane
        self._stages: dict[str, _Stage] = {}
        self._retry_at_s, self._has_cleaned = -math.inf, False

    def follow(self, now_s: float) -> None:
        """Follow the installed paths and the NFs' processes."""
        if not self._has_cleaned:
            self._has_cleaned = True
            remove_leftovers()
        wanted: dict[str, list[_Direction]] = defaultdict(list)
        for run in self._device.runs.values():
            for segment in run.spec.segments:
                if segment.steps and (direction := self._direction(run, segment)):
                    wanted[stage_name(run.spec, segment)].append(direction)
                elif segment.stage and segment.port:
                    self._count_appliance(run, segment)
        for name in [
            name for name, one in self._stages.items() if name not in wanted or not one.wire.is_present
        ]:
            self._stages.pop(name).close()
        for name, directions in wanted.items():
            if stage := self._stages.get(name) or self._add(name, now_s):
                taken = {
                    host for other in self._stages.values() if other is not stage for host in other.hosts
                }
                stage.follow(directions, taken, now_s)

    def _direction(self, run: PathRun, segment: SegmentSpec) -> _Direction | None:
        """Return ``None`` if an NF does not run here: packets must not skip it."""
        steps = [
            [(one, instance) for one in step if (instance := self._plane.instance_of(run, run.by_id[one]))]
            for step in segment.steps
        ]
        return _Direction(run, steps) if list(map(len, steps)) == list(map(len, segment.steps)) else None

    def _add(self, name: str, now_s: float) -> _Stage | None:
        try:
            if now_s >= self._retry_at_s:
                self._stages[name] = _Stage(name)
        except OSError as error:
            logger.warning("cannot create the interfaces of a stage: %s", error)
            self._retry_at_s = now_s + RETRY_AFTER_S
        return self._stages.get(name)

    def _count_appliance(self, run: PathRun, segment: SegmentSpec) -> None:
        instance = self._plane.instance_of(run, run.by_id[segment.entry])
        if instance and isinstance(instance.host, ApplianceHost) and (switch := instance.host.switch):
            packets, blocked = switch.take_counts(int(run.spec.is_return))
            _count(run, segment.entry, instance, Tally(packets, packets - blocked, blocked, []))

    def close(self) -> None:
        """End all rows."""
        while self._stages:
            self._stages.popitem()[1].close()


def _name_of(instance: Instance) -> str:
    return instance.spec.instance.partition("/")[2] or instance.spec.instance


def _problem_of(instance: Instance, taken: Collection[Host]) -> str:
    host = instance.host
    if host in taken:
        return f"{_name_of(instance)} still serves the previous plan"
    if isinstance(host, ApplianceHost):
        return "" if host.switch else host.switch_error or f"{_name_of(instance)} is not ready"
    if not isinstance(host, ProgramHost):
        return f"{_name_of(instance)} is not a program"
    return "" if host.is_ready else f"{_name_of(instance)} is starting"


def _members_of(direction: _Direction) -> list[list[Member]]:
    def member(operator: int, instance: Instance) -> Member:
        host, index = instance.host, direction.run.by_id[operator].nf_index or 0
        if isinstance(host, ApplianceHost):
            return Member(
                operator, index, instance.spec.type == TAP, wire=host.switch.wire if host.switch else None
            )
        return Member(operator, index, isinstance(host, ProgramHost) and host.is_passive, host.pid)

    return [[member(*one) for one in step] for step in direction.steps]


def _count(run: PathRun, operator: int, instance: Instance, tally: Tally) -> None:
    run.counters[operator].update({"in": tally.entered, "out": tally.passed, "drop": tally.dropped})
    run.latencies_us[operator] += tally.latencies_us
    instance.handled_count += tally.entered
    if tally.dropped:
        instance.counters["drop"] += tally.dropped
