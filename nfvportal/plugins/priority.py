"""A larger share of a busy processor for the processes that carry heartbeats and alarms."""

import os
from contextlib import suppress
from pathlib import Path

NICENESS = -10


def prefer_this_process() -> None:
    """Prefer this process and its children, if the supervisor has given it a session of its own."""
    if os.getsid(0) == os.getpid():
        with suppress(OSError):  # only root may; an installed portal has a weight in its unit
            os.setpriority(os.PRIO_PROCESS, 0, NICENESS)  # counts within a control group
            Path("/proc/self/autogroup").write_text(str(NICENESS))  # counts outside of one
