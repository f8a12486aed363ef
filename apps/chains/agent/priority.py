"""Starts the chains' processes at normal priority. Those in the packet path raise their own once they forward."""

import contextlib
import os

from nfvportal.linux.commands import ProgramMissingError, find_program
from nfvportal.linux.realtime import is_realtime


def at_normal_priority(*argv: str) -> list[str]:
    """Return a command that does not inherit the calling thread's priority. On a WAN gateway, that is real-time."""
    command = list(argv)
    with contextlib.suppress(ProgramMissingError):
        if (niceness := os.getpriority(os.PRIO_PROCESS, 0)) < 0:
            command = [find_program("nice"), "-n", str(-niceness), *command]
        if is_realtime():
            command = [find_program("chrt"), "--other", "0", *command]
    return command
