"""Starts the chains' processes at normal priority. Those in the packet path raise their own once they forward."""

import os

from nfvportal.linux.commands import find_program


def at_normal_priority(*argv: str) -> list[str]:
    """Return a command that does not inherit the calling thread's priority. On a WAN gateway, that is real-time.

    Raises:
        ProgramMissingError: ``chrt`` or ``nice`` is needed and missing.
    """
    command = list(argv)
    if (niceness := os.getpriority(os.PRIO_PROCESS, 0)) < 0:
        command = [find_program("nice"), "-n", str(-niceness), *command]
    if os.sched_getscheduler(0) in (os.SCHED_FIFO, os.SCHED_RR):
        command = [find_program("chrt"), "--other", "0", *command]
    return command
