"""Processor time that the machine's host takes away: it explains figures that are worse than usual.

Much of it is avoidable. A virtual processor with nothing to do halts, and a busy host is slow to wake it: timers came
up to 25 ms late. Links and gateways that share the machine then pause together.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.datapath.linux.realtime import use_precedence
from nfvportal.datapath.plane.waiting import running_count

LEAST_PRECEDENCE = 19
CROWDED_PAUSE_S = 0.02
_spinners: list[subprocess.Popen[bytes]] = []


class StealMeter:
    """Measures from its making on."""

    def __init__(self) -> None:
        self._start = _ticks()

    def facts(self) -> dict[str, float]:
        """Return ``steal_ratio`` since the meter was made."""
        stolen, total = (now - then for now, then in zip(_ticks(), self._start, strict=True))
        return {"steal_ratio": round(stolen / total, 4) if total else 0.0}


def has_host() -> bool:
    """Return whether a host has ever taken time from this machine."""
    return _ticks()[0] > 0


@contextmanager
def processors_awake() -> Iterator[list[int]]:
    """Let no processor halt, as the kernel's ``idle=poll`` would; yield the ids of the processes that see to it."""
    with ExitStack() as stack:
        ids = []
        for processor in os.sched_getaffinity(0):
            argv = [sys.executable, "-m", __name__, str(processor), str(os.getpid())]
            process = stack.enter_context(subprocess.Popen(argv, cwd=IMPORT_ROOT, start_new_session=True))
            stack.callback(process.kill)
            _spinners.append(process)
            stack.callback(_spinners.remove, process)
            ids.append(process.pid)
        yield ids


@contextmanager
def processors_may_halt() -> Iterator[None]:
    """Suspend ``processors_awake``, whose processes would count in a measurement of the machine's CPU time."""
    with ExitStack() as stack:
        for process in _spinners:
            process.send_signal(signal.SIGSTOP)
            stack.callback(process.send_signal, signal.SIGCONT)
        yield


def _ticks() -> tuple[int, int]:
    """Return how many were stolen since the machine started, and how many passed."""
    fields = [int(field) for field in Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9]]
    return fields[7], sum(fields)


def _keep_awake(processor: int, parent: int) -> None:
    """Take the time of a processor that nobody else wants, while the parent lives."""
    os.sched_setaffinity(0, {processor})
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    use_precedence(LEAST_PRECEDENCE)
    # Even at the lowest priority, spinning takes a share from waiting threads. With that many, no processor halts.
    crowded_count = 2 * (os.cpu_count() or 1)
    while os.getppid() == parent:
        if running_count() > crowded_count:
            time.sleep(CROWDED_PAUSE_S)
        else:
            os.sched_yield()


if __name__ == "__main__":
    _keep_awake(*map(int, sys.argv[1:]))
