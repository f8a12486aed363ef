"""A larger share of a busy processor for the processes that carry heartbeats and alarms."""

import os
from contextlib import suppress
from pathlib import Path

# Ten times and three times the share of other processes. Fleet processes are busy for longer, and would starve the
# database and the workers that they wait for.
FOR_ALARMS, FOR_HEARTBEATS = -10, -5


def prefer_this_process(niceness: int) -> None:
    """Prefer this process and its children, if the supervisor has given it a session of its own."""
    if os.getsid(0) == os.getpid():
        with suppress(OSError):  # only root may; an installed portal has a weight in its unit
            os.setpriority(os.PRIO_PROCESS, 0, niceness)  # counts within a control group
            Path("/proc/self/autogroup").write_text(str(niceness))  # counts outside of one
