"""Scheduling of threads that must not wait for ordinary ones."""

import contextlib
import os
from pathlib import Path
from typing import BinaryIO, Final

REALTIME_PRIORITY: Final = 20
PRECEDENCE: Final = -10
WAKE_LATENCY: Final = Path("/dev/cpu_dma_latency")


def use_realtime(priority: int = REALTIME_PRIORITY) -> bool:
    """Schedule the calling thread before ordinary ones, where that is permitted."""
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(priority))
    except PermissionError:
        return False
    return True


def use_precedence(niceness: int = PRECEDENCE) -> None:
    """Give this process and its session a larger share of busy processors than others get, where that is permitted."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, niceness)
        # Where sessions share processors, niceness counts within each alone.
        Path("/proc/self/autogroup").write_text(str(niceness))


class Vigil:
    """Keeps the idle processors of this machine from sleeping, for at most as long as this process lives.

    To wake one takes longer than a packet's way through a server, in a virtual machine many times as long. This costs
    power, but unlike a loop that polls it takes no time from other processes. Source: Linux' PM QoS interface.
    """

    def __init__(self) -> None:
        self._request: BinaryIO | None = None

    def keep(self, is_wanted: bool) -> None:
        """Begin or end.

        Raises:
            OSError: only root may begin.
        """
        if is_wanted and self._request is None:
            self._request = WAKE_LATENCY.open("r+b", buffering=0)
            self._request.write(bytes(4))
        elif not is_wanted and self._request is not None:
            self._request.close()
            self._request = None
