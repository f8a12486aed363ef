"""Scheduling of threads that must not wait for ordinary ones."""

import contextlib
import os
from pathlib import Path
from typing import Final

REALTIME_PRIORITY: Final = 20
# Of what probing waits for, or a link would seem to fail: the agent's other threads, and daemons that carry probes.
SUPPORT_PRIORITY: Final = 10
PRECEDENCE: Final = -10


def use_realtime(priority: int = REALTIME_PRIORITY) -> bool:
    """Schedule the calling thread before ordinary ones, where that is permitted."""
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(priority))
    except PermissionError:
        return False
    return True


def is_realtime() -> bool:
    """Whether the calling thread passes a real-time priority on to the threads and processes that it starts."""
    return os.sched_getscheduler(0) == os.SCHED_RR


def use_precedence(niceness: int = PRECEDENCE) -> None:
    """Give this process and its session a larger share of busy processors than others get, where that is permitted."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, niceness)
        # Where sessions share processors, niceness counts within each alone.
        Path("/proc/self/autogroup").write_text(str(niceness))
