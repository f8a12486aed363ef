"""Ends a process that a test has started."""

from contextlib import suppress

from nfvportal.datapath.linux.detached import DetachedProcess


def process_end(pid, number, within_s):
    """Send a signal, and return whether the process ended in time."""
    with suppress(ProcessLookupError):
        process = DetachedProcess(pid)
        process.send_signal(number)
        return process.has_ended(within_s)
    return True
