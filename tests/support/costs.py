"""Pytest plugin: ``--costs FILE`` records the wall and CPU time of each test file and shared fixture.

CPU time is that of the test process and its descendants, without those that detach or are orphaned.
A file's times include the fixtures that it starts.

``python -m tests.support.costs FILE`` saves the durations by which batches are ordered.
"""

import contextlib
import json
import os
import sys
from collections import Counter, defaultdict
from pathlib import Path
from time import monotonic  # the scripted bed replaces the module's own

import pytest

from tests.support.scheduling import DURATIONS, batch_of

SHOWN = 10
SAVED_FROM_S = 20
# Fields of /proc/PID/stat after the command's name. The times include those of ended children.
PARENT, TIMES, POLICY = 1, slice(11, 15), 38


def tree_cpu_s(root: int) -> float:
    """Return the CPU time of a process and its descendants, except those that only keep idle cores awake."""
    children, ticks = defaultdict(list), {}
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):  # noqa: PTH208  # much faster
        with contextlib.suppress(OSError, IndexError):
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            ticks[pid] = 0 if int(fields[POLICY]) == os.SCHED_IDLE else sum(map(int, fields[TIMES]))
            children[int(fields[PARENT])].append(pid)
    tree = [root]
    for pid in tree:
        tree += children[pid]
    return sum(ticks[pid] for pid in tree) / os.sysconf("SC_CLK_TCK")


def read_costs(path: Path, kind: str) -> tuple[Counter, Counter]:
    """Return the wall time and the CPU time of each ``file`` or ``fixture``."""
    wall_s, cpu_s = Counter(), Counter()
    for row in map(json.loads, path.read_text().splitlines()):
        if row["kind"] == kind:
            wall_s[row["name"]] += row["wall_s"]
            cpu_s[row["name"]] += row["cpu_s"]
    return wall_s, cpu_s


class Recorder:
    """All workers append to one file."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._file_began = None

    def _now(self) -> tuple[float, float]:
        return monotonic(), tree_cpu_s(os.getpid())

    def _record(self, kind: str, name: str, began: tuple[float, float]) -> None:
        wall_s, cpu_s = (round(max(now - then, 0), 2) for now, then in zip(self._now(), began, strict=True))
        with self._path.open("a") as file:
            file.write(json.dumps({"kind": kind, "name": name, "wall_s": wall_s, "cpu_s": cpu_s}) + "\n")

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef):
        if fixturedef.scope == "function" or not fixturedef.baseid:
            return (yield)
        began = self._now()
        try:
            return (yield)
        finally:
            self._record("fixture", f"{fixturedef.baseid}::{fixturedef.argname}", began)

    def pytest_runtest_logstart(self):
        self._file_began = self._file_began or self._now()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item, nextitem):
        """Record before the last teardown: the time of processes that are killed with their parent is lost."""
        if nextitem is None or nextitem.path != item.path:
            self._record("file", item.nodeid.partition("::")[0], self._file_began)
            self._file_began = None

    def pytest_terminal_summary(self, terminalreporter):
        for kind in ("fixture", "file"):
            wall_s, cpu_s = read_costs(self._path, kind)
            terminalreporter.section(f"costliest {kind}s, of {cpu_s.total():.0f} s CPU time in all")
            for name, spent_s in cpu_s.most_common(SHOWN):
                terminalreporter.line(f"{spent_s:6.0f} s CPU {wall_s[name]:6.0f} s wall  {name}")


def pytest_addoption(parser):
    parser.addoption("--costs", type=Path, help="write the times of files and fixtures to this file")


def pytest_configure(config):
    if path := config.getoption("costs"):
        if not hasattr(config, "workerinput"):
            path.write_text("")
        config.pluginmanager.register(Recorder(path.absolute()))


def save_durations(path: Path) -> None:
    batches_s = Counter()
    for name, wall_s in read_costs(path, "file")[0].items():
        batches_s[batch_of(name)] += wall_s
    saved = {name: round(wall_s) for name, wall_s in sorted(batches_s.items()) if wall_s >= SAVED_FROM_S}
    DURATIONS.write_text(json.dumps(saved, indent=2) + "\n")


if __name__ == "__main__":
    save_durations(Path(sys.argv[1]))
