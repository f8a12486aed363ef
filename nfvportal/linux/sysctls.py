"""Keeps kernel settings at their values. Names are paths below ``/proc/sys``, as interface names may contain dots."""

import contextlib
import os
from pathlib import Path

from nfvportal.linux.repairs import record_check


def read_sysctl(name: str) -> str:
    """Return a setting; empty if it, or its interface, does not exist. A hub reads hundreds in each pass."""
    with contextlib.suppress(FileNotFoundError):
        descriptor = os.open(f"/proc/sys/{name}", os.O_RDONLY)
        try:
            return os.read(descriptor, 256).decode().strip()
        finally:
            os.close(descriptor)
    return ""


def ensure_sysctl(name: str, value: str) -> None:
    """Write a setting if it exists and differs. Of a list of numbers, ``value`` may give only the first ones.

    Raises:
        OSError: the kernel rejected the value.
    """
    held, wanted = read_sysctl(name).split(), value.split()
    if not held:
        return
    is_intact = held[: len(wanted)] == wanted
    if not is_intact:
        Path("/proc/sys", name).write_text(value)
    record_check(f"sysctl {name.replace('/', '.')}", value, is_intact=is_intact)
