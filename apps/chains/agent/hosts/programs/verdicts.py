"""Asks a third-party NF for its verdict on frames that are not the chain's own, such as a reassembled stream."""

import time
from collections.abc import Sequence
from typing import Final

from apps.chains.agent.hosts.base import STILL_S
from apps.chains.agent.hosts.programs.ports import FRAME_MIN, Ports
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.plane.fifo_identity import INSIDE_MAX
from nfvportal.datapath.plane.frame_ring import PACKET_MAX

TIMEOUT_S: Final = 3.0


class VerdictError(Exception):
    """There is no verdict on a batch. ``reason`` is ``timeout``, ``overflow`` or ``size``."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"no verdict: {reason}")
        self.reason = reason


class Verdicts:
    """Passes batches through the program in a namespace. Nothing else may read the namespace's exit meanwhile."""

    def __init__(self, ports: Ports, timeout_s: float = TIMEOUT_S) -> None:
        self._ports, self._timeout_s = ports, timeout_s
        self._marker = 0
        self._lost = self._lost_count()
        self._unanswered_since_s: float | None = None

    def verdicts(self, frames: Sequence[bytes]) -> list[bool]:
        """Pass up to ``INSIDE_MAX`` frames through the program, in order; return which came out unchanged.

        Raises:
            VerdictError: the program was too slow, frames were lost on the way, or the batch or a frame is too large.
            ChildProcessError: the program hangs. Let it end the NF's process, which restarts the program.
        """
        if len(frames) > INSIDE_MAX or not all(FRAME_MIN < len(frame) <= PACKET_MAX for frame in frames):
            raise VerdictError("size")
        if self._unanswered_since_s is not None:
            self._collect()  # the rest of a batch that timed out
        verdicts: list[bool] = []
        for run in _without_repeats(frames):
            for frame in run:
                self._ports.put(frame)
            passed = self._collect()
            if not passed.issuperset(run):
                # A marker can overtake a frame in the kernel when the program moves to another CPU.
                passed |= self._collect()
                self._require_no_loss()
            verdicts += [frame in passed for frame in run]
        return verdicts

    def _collect(self) -> set[bytes | int]:
        """Send a marker, and return everything that comes out up to it."""
        self._marker -= 1  # those of ``crossing`` are positive
        self._ports.put_marker(self._marker)
        started_s = time.monotonic()
        self._unanswered_since_s = self._unanswered_since_s or started_s
        passed: set[bytes | int] = set()
        while self._marker not in passed:
            if not readable([self._ports], started_s + self._timeout_s - time.monotonic()):
                if time.monotonic() - self._unanswered_since_s > STILL_S:
                    raise ChildProcessError("the program is unresponsive")
                raise VerdictError("timeout")
            passed.update(self._ports.taken())
        self._unanswered_since_s = None
        return passed

    def _lost_count(self) -> int:
        return self._ports.refused + self._ports.lost_count()

    def _require_no_loss(self) -> None:
        before, self._lost = self._lost, self._lost_count()
        if self._ports.overflow_count() or self._lost != before:
            raise VerdictError("overflow")


def _without_repeats(frames: Sequence[bytes]) -> list[dict[bytes, None]]:
    """Split frames into ordered runs without duplicates, so that a frame's bytes identify it within its run."""
    runs: list[dict[bytes, None]] = []
    for frame in frames:
        if not runs or frame in runs[-1]:
            runs.append({})
        runs[-1][frame] = None
    return runs
