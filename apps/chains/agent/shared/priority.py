"""A chain's processes start at normal priority, and those in the packet path take precedence once they forward."""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

from nfvportal.datapath.linux.capabilities import kernel_capabilities
from nfvportal.datapath.linux.realtime import PRECEDENCE, SUPPORT_PRIORITY, is_realtime


def match_tunnel_priority(forwarder_pid: int) -> None:
    """Give a forwarder's packet path the priority of ``wireguard-go``, on a gateway that has to use it.

    That daemon is real-time. Under load it would starve the chain that feeds it, and all traffic would queue there.
    """
    tried = kernel_capabilities()
    if not (is_realtime() and tried.done() and tried.result().get("wireguard") is False):
        return
    for thread in _threads_below(forwarder_pid):
        with contextlib.suppress(OSError):
            is_forwarding = os.getpriority(os.PRIO_PROCESS, thread) == PRECEDENCE
            if is_forwarding and os.sched_getscheduler(thread) == os.SCHED_OTHER:
                os.sched_setscheduler(thread, os.SCHED_RR, os.sched_param(SUPPORT_PRIORITY))


def threads_of_children(pid: int) -> set[int]:
    """Return the threads of a process's descendants, without its own."""
    with contextlib.suppress(OSError):
        return set(_threads_below(pid)) - {int(task.name) for task in Path(f"/proc/{pid}/task").iterdir()}
    return set()


def _threads_below(pid: int) -> Iterator[int]:
    """Yield the threads of a process and of its descendants. Any of them may end meanwhile."""
    with contextlib.suppress(OSError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            yield int(task.name)
            for child in (task / "children").read_text().split():
                yield from _threads_below(int(child))
