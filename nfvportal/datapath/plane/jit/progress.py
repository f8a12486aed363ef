"""Build locks and progress. A build holds the lock file of its kernel set and writes ``done total`` into it.

The operating system releases the lock when a build dies, so progress is never left stale. Standard library only: the
web process reads it.
"""

import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from nfvportal.datapath.plane.jit.directory import cache_directory


class Progress(NamedTuple):
    """How many kernels of a set are compiled; ``total`` is 0 while the build starts."""

    done: int
    total: int


class Build:
    """The build that this process runs."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._total = 0
        self._pending: set[str] = set()

    def expect(self, kernels: Iterable[str]) -> None:
        """Report the names of the kernels that remain to be compiled."""
        self._pending = set(kernels)
        self._total = len(self._pending)
        self._write()

    def finish(self, kernel: str) -> None:
        """Report that a kernel is compiled."""
        self._pending.discard(kernel)
        self._write()

    def _write(self) -> None:
        # Fixed width, so that one write replaces the previous one entirely.
        os.pwrite(self._descriptor, f"{self._total - len(self._pending):6} {self._total:6}".encode(), 0)


_builds: list[Build] = []


@contextmanager
def locked(module: str) -> Iterator[Build]:
    """Wait until no other process builds a kernel set, and hold its lock."""
    cache_directory().mkdir(parents=True, exist_ok=True)
    build = Build(descriptor := os.open(_lock_path(module), os.O_WRONLY | os.O_CREAT, 0o644))
    _builds.append(build)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        build.expect(())
        yield build
    finally:
        _builds.remove(build)
        os.close(descriptor)


def report_compiled(kernel: str) -> None:
    """Count a kernel towards the build of this process, if there is one."""
    for build in _builds:
        build.finish(kernel)


def progress_of(module: str) -> Progress | None:
    """Return the progress of a kernel set's build; ``None`` when no process builds it."""
    try:
        with _lock_path(module).open("rb") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                numbers = lock.read().split()
                return Progress(*map(int, numbers)) if len(numbers) == 2 else Progress(0, 0)
    except OSError:
        pass  # never built here
    return None


def _lock_path(module: str) -> Path:
    return cache_directory() / f"{module}.lock"
