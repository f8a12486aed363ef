"""Starts and awaits builds. Compiling holds the GIL for up to a minute, so it runs in a process of its own.

A *kernel set* is named by a module, by convention ``warming``, that imports all kernels of a package.
"""

import os
import subprocess
import sys
from contextlib import suppress
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from nfvportal.datapath.plane.jit.cache import cache_path
from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.datapath.plane.jit.progress import progress_of
from nfvportal.datapath.plane.sources import source_digest

# Below the portal, yet with a quarter of a contended core: users wait for the result.
BACKGROUND_NICENESS: Final = 5
_started: "dict[str, subprocess.Popen[bytes]]" = {}


class BuildError(RuntimeError):
    """The build process did not produce a kernel."""


def stamp_path(module: str) -> Path:
    """Return the file that exists once a kernel set is completely compiled."""
    return cache_path(module, _digest(module), ".built")


def is_ready(module: str, niceness: int = BACKGROUND_NICENESS) -> bool:
    """Return whether a kernel set is compiled; if not, start its build unless one is running. Never blocks.

    Also true after the build that this process started has failed: the first call of a kernel then compiles it.
    """
    if module in _started and _started[module].poll() is not None:
        return True
    if stamp_path(module).exists():
        return True
    if module not in _started and progress_of(module) is None:
        _started[module] = _start(module, niceness)
    return False


def wait_until_ready(module: str) -> None:
    """Block until a kernel set is compiled, by a new build or by one that is running."""
    if not stamp_path(module).exists():
        run_build(module)


def run_build(module: str) -> None:
    """Compile the missing kernels of a module in another process, at normal priority, and wait for it.

    Raises:
        BuildError: the build failed.
    """
    if code := _start(module, 0).wait():
        raise BuildError(f"compiling the kernels of {module} failed with exit code {code}; see the log above")


def lower_priority(pid: int, niceness: int) -> None:
    """Take real-time priority, which agents pass on, from a process (0: this one), and raise its niceness."""
    if os.sched_getscheduler(pid) & ~os.SCHED_RESET_ON_FORK in (os.SCHED_FIFO, os.SCHED_RR):
        os.sched_setscheduler(pid, os.SCHED_OTHER, os.sched_param(0))
    os.setpriority(os.PRIO_PROCESS, pid, max(niceness, os.getpriority(os.PRIO_PROCESS, pid)))


def _start(module: str, niceness: int) -> "subprocess.Popen[bytes]":
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "nfvportal.datapath.plane.jit", module],
        env={
            **os.environ,
            "PYTHONPATH": os.pathsep.join(str(Path(entry).absolute()) for entry in sys.path),
            "NFV_CACHE_DIR": str(cache_directory()),
        },
        stdin=subprocess.DEVNULL,
    )
    with suppress(ProcessLookupError, PermissionError):
        lower_priority(process.pid, niceness)
    return process


@cache
def _digest(module: str) -> str:
    spec = find_spec(module)
    if spec is None or spec.origin is None:
        raise ModuleNotFoundError(f"there is no kernel set {module!r}", name=module)
    return source_digest(spec.origin)
