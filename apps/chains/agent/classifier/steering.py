"""The classifier's side of stages (``plane/stages``): it opens their ports, and chooses each path's form.

To change form is to change epoch, so nothing is reordered. A row never tells of a dropped packet. It is known to be
empty once a *barrier* has passed it, a frame that goes in behind the last packet.
"""

import itertools
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import Final

from apps.chains.agent.classifier.fast.routes import Route
from apps.chains.agent.classifier.matching import FIRST_PORT, LATENCIES_MAX, SIDES_MAX, PathFlow
from apps.chains.agent.shared.plane import Poller
from apps.chains.agent.shared.runs import Device
from apps.chains.agent.shared.stage_ports import BARRIER, StageReport, outer_ends, stage_name
from apps.chains.formats.device_spec import PathSpec
from nfvportal.datapath.linux.syscalls import is_interface_up
from nfvportal.datapath.plane.frame_ring import RingSocket

# A row reports five times a second.
SILENT_AFTER_S: Final = 2.0
# An appliance or a firewall may drop the barrier.
BARRIER_WITHIN_S: Final = 0.25
# It may overtake the segments that GRO holds.
OVERTAKEN_S: Final = 0.002


class Steering:
    """``read`` takes a port's socket and number when that has frames.

    Attributes:
        numbers: of each open stage's LAN port, by name.
        sockets: of the ports, by number.
    """

    def __init__(
        self,
        device: Device,
        flows: Mapping[int, PathFlow],
        poller: Poller,
        read: Callable[[RingSocket, int], None],
    ) -> None:
        self.numbers: dict[str, int] = {}
        self.sockets: dict[int, RingSocket] = {}
        self._device, self._flows, self._poller, self._read = device, flows, poller, read
        self._wanted: dict[str, bool] = {}  # name -> whether it is a row
        # By exit port: a row's last problem, and when it told that; its barrier, and until when that is awaited.
        self._heard: dict[int, tuple[str, float]] = {}
        self._barriers: dict[int, tuple[bytes, float]] = {}
        self._barrier_numbers = itertools.count()

    def follow_paths(self) -> None:
        """Note the stages of the installed paths."""
        specs = [run.spec for run in self._device.runs.values()]
        self._wanted = {
            stage_name(spec, one): bool(one.steps) for spec in specs for one in spec.segments if one.stage
        }

    @property
    def is_wanted(self) -> bool:
        """Whether any installed path has a stage."""
        return bool(self._wanted)

    @property
    def is_current(self) -> bool:
        """Whether ``reopen`` would change nothing."""
        has_room = len(self.sockets) < SIDES_MAX - FIRST_PORT
        return not self._stale() and not (has_room and self._missing())

    def _stale(self) -> list[str]:
        return [
            name
            for name, lan in self.numbers.items()
            if name not in self._wanted
            or not (self.sockets[lan].is_current and self.sockets[lan + 1].is_current)
        ]

    def _missing(self) -> list[str]:
        """A socket whose interface comes up while its ring is being set up never receives."""
        return [
            name
            for name in self._wanted
            if name not in self.numbers and all(map(is_interface_up, outer_ends(name)))
        ]

    def reopen(self) -> None:
        """Open the ports of the stages that the server has made, and close all others."""
        for lan in map(self.numbers.pop, self._stale()):
            for port in (lan, lan + 1):
                self._heard.pop(port, None)
                self._barriers.pop(port, None)
                self._poller.unwatch(self.sockets[port].fileno())
                self.sockets.pop(port).close()
        free = [lan for lan in range(FIRST_PORT, SIDES_MAX, 2) if lan not in self.sockets]
        for name, lan in zip(self._missing(), free, strict=False):
            with suppress(OSError), ExitStack() as resources:  # it may have gone again
                ends = [resources.enter_context(closing(RingSocket(end))) for end in outer_ends(name)]
                resources.pop_all()
                self.numbers[name] = lan
                for port, opened in enumerate(ends, lan):
                    self.sockets[port] = opened
                    self._poller.watch(opened.fileno(), partial(self._read, opened, port))

    def problem_of(self, form: PathSpec) -> str:
        """Return why a path cannot take its steered form now; empty if it can."""
        for segment in form.segments:
            lan = self.numbers.get(stage_name(form, segment))
            if segment.steps and (problem := self._problem_at(lan + 1 - form.is_return if lan else 0)):
                return problem
        return ""

    def _problem_at(self, port: int) -> str:
        problem, at_s = self._heard.get(port, ("", -SILENT_AFTER_S))
        return problem if time.monotonic() - at_s < SILENT_AFTER_S else "the chain server has not set it up"

    def hear(self, port: int, frame: bytes) -> bool:
        """Take a frame from a port if it is a row's report or a barrier; return whether it is."""
        if not any(self._wanted.get(name) and port - lan in (0, 1) for name, lan in self.numbers.items()):
            return False
        if frame.startswith(BARRIER):
            if port in self._barriers and frame == self._barriers[port][0]:
                self._barriers[port] = frame, time.monotonic() + OVERTAKEN_S
            return True
        if report := StageReport.in_frame(frame):
            self._heard[port] = report.problem, time.monotonic()
            if flow := self._flows.get(report.path):
                flow.counters.update(steered=report.entered, dropped=report.dropped)
                flow.dropped_by.update(dict(report.dropped_by))
                flow.stages_us[port] = [*flow.stages_us.get(port, ()), *report.latencies_us][-LATENCIES_MAX:]
        return report is not None

    def is_drained(self, flow: PathFlow, stages: Sequence[Route]) -> bool:
        """Return whether a path's rows are empty, and send the next barrier if not. No flow may be offloaded."""
        rows, now_s = [one for one in stages if one.segment and one.segment.steps], time.monotonic()
        for row in rows:
            if row.exit_port not in self._barriers:
                if flow.in_flight:
                    return False
                # Each is unique: a row cannot tell identical frames apart, even those of its two directions.
                barrier = (BARRIER + next(self._barrier_numbers).to_bytes(8)).ljust(60, b"\0")
                self._barriers[row.exit_port] = barrier, now_s + BARRIER_WITHIN_S
                self.sockets[row.entry_port].send(barrier)
            if now_s < self._barriers[row.exit_port][1]:
                return False
        return True

    def forget_barriers(self, stages: Sequence[Route]) -> None:
        """Note that packets enter these stages again, or no longer matter."""
        for one in stages:
            self._barriers.pop(one.exit_port, None)
