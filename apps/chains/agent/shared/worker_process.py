"""Child processes of the forwarder."""

import contextlib
import logging
import os
import signal
import socket
from collections.abc import Callable, Collection
from pathlib import Path

from nfvportal.datapath.linux.realtime import use_precedence
from nfvportal.datapath.linux.syscalls import die_with_parent, wait_precisely

logger = logging.getLogger(__name__)


def fork_worker(
    run: Callable[[socket.socket], None], kept: Collection[int] = (), name: str = "nf-host"
) -> tuple[int, socket.socket]:
    """Start ``run`` in a child of this (single-threaded) process; return its id and our end of the socket.

    The child ends when the socket closes or this process dies. Forking takes milliseconds, since all is imported.
    Of this process's descriptors it has only those in ``kept``. Process lists show it as ``name``.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    parent = os.getpid()
    pid = os.fork()
    if pid:
        theirs.close()
        ours.setblocking(False)
        return pid, ours
    try:
        die_with_parent(signal.SIGKILL, parent)
        Path("/proc/self/comm").write_text(name)
        wait_precisely()
        use_precedence()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        _release_inherited({theirs.fileno(), *kept})
        with contextlib.suppress(ConnectionError):
            run(theirs)
    except BaseException:
        logger.exception("a process of the forwarder failed")
    finally:
        os._exit(0)


def _release_inherited(kept: Collection[int]) -> None:
    """Let go of the parent's files, but keep their numbers taken: inherited objects close them when they are freed."""
    null = os.open(os.devnull, os.O_RDWR)
    inherited = {int(path.name) for path in Path("/proc/self/fd").iterdir()} - {0, 1, 2, *kept, null}
    for descriptor in inherited:
        os.dup2(null, descriptor, inheritable=False)
    os.close(null)


def exit_reason(code: int) -> str:
    """Return how a process ended; a negative code is a signal."""
    return (
        f"exited with status {code}" if code >= 0 else f"ended on signal {-code} ({signal.strsignal(-code)})"
    )
