"""Tie a child process to the life of the process that starts it, and take in those whose parent ended."""

import ctypes
import signal
from collections.abc import Callable

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36

_libc = ctypes.CDLL(None, use_errno=True)


def tether(death_signal: signal.Signals) -> Callable[[], None]:
    """Return a ``preexec_fn`` that makes the kernel send ``death_signal`` when the starting thread ends."""

    def tie() -> None:
        _libc.prctl(PR_SET_PDEATHSIG, int(death_signal), 0, 0, 0)

    return tie


def adopt_orphans(*, is_on: bool) -> None:
    """Say whether we become the parent of descendants whose own parent ends; else the first process does."""
    _libc.prctl(PR_SET_CHILD_SUBREAPER, int(is_on), 0, 0, 0)
