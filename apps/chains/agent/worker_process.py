"""Child processes of the forwarder."""

import contextlib
import logging
import os
import signal
import socket
from collections.abc import Callable

from nfvportal.linux.realtime import use_precedence
from nfvportal.linux.syscalls import die_with_parent, wait_precisely

logger = logging.getLogger(__name__)


def fork_worker(run: Callable[[socket.socket], None]) -> tuple[int, socket.socket]:
    """Start ``run`` in a child of this (single-threaded) process; return its id and our end of the socket.

    The child ends when the socket closes or this process dies. Forking takes milliseconds, since all is imported.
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
        wait_precisely()
        use_precedence()
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        os.dup2(theirs.detach(), 3)
        os.closerange(4, 65_536)
        with contextlib.suppress(ConnectionError):
            run(socket.socket(fileno=3))
    except BaseException:
        logger.exception("a network function's process failed")
    finally:
        os._exit(0)


def exit_reason(code: int) -> str:
    """Return how a process ended; a negative code is a signal."""
    return (
        f"exited with status {code}" if code >= 0 else f"ended on signal {-code} ({signal.strsignal(-code)})"
    )
