"""Chromium aborts its requests when an address of this machine changes, even in a test that runs beside it."""

import fcntl
import os
import time
from contextlib import contextmanager


@contextmanager
def _locked(kind):
    lock = os.open(__file__, os.O_RDONLY)
    try:
        fcntl.flock(lock, kind)
        yield
    finally:
        os.close(lock)


def addresses_kept():
    """Enclose the use of a page."""
    return _locked(fcntl.LOCK_SH)


@contextmanager
def addresses_changing():
    """Enclose a change. It waits until no page is open."""
    with _locked(fcntl.LOCK_EX):
        yield
        time.sleep(3)  # a link-local address follows after duplicate address detection
