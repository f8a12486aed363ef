"""Pytest plugin: a test's folder decides in which part of the suite it runs, and with which others.

Workers take batches from one queue, longest first. A batch is a file, or a folder of ``tests/system``, whose files
share a portal.
"""

import contextlib
import json
import os
import signal
import time
from pathlib import Path
from statistics import mean

import pytest
from xdist.scheduler import LoadGroupScheduling

from nfvportal.plane.waiting import running_count

PARTS = ("fast", "slow", "device", "demo", "system", "timing")
DURATIONS = Path(__file__).with_name("durations.json")
# A portal and its agents use CPU time for as long as they run, so each test that slows them down adds work.
PORTALS_AT_ONCE = 2
# Runnable threads per core, above which a spare worker waits.
CROWDED_PER_CORE = 1.25
YIELD_AT_MOST_S = 300
_worker_pids: list[int] = []


def part_of(item) -> str:
    """Return a test's folder. The demo is a part of its own, and unit tests are fast or slow."""
    if item.nodeid.startswith("tests/system/demo/"):
        return "demo"
    if item.nodeid.startswith("tests/unit/"):
        return "slow" if item.get_closest_marker("slow") else "fast"
    return item.nodeid.removeprefix("tests/").partition("/")[0]


def batch_of(nodeid: str) -> str:
    path = nodeid.partition("::")[0]
    return "/".join(path.split("/")[:3]) if _has_portal(path) else path


def _has_portal(batch: str) -> bool:
    return batch.startswith("tests/system/")


def _takes_portals(worker_id: str) -> bool:
    return int(worker_id.removeprefix("gw")) < PORTALS_AT_ONCE


def _is_crowded() -> bool:
    counts = []
    for _ in range(10):
        time.sleep(0.05)
        counts.append(running_count() - 1)
    return mean(counts) > CROWDED_PER_CORE * len(os.sched_getaffinity(0))


class SpareWorker:
    """Starts a file only when the cores have time for it, as ``make --load-average`` does."""

    def __init__(self) -> None:
        self._path = None

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item):
        if item.path != self._path and part_of(item) != "fast":
            self._path = item.path
            deadline_s = time.monotonic() + YIELD_AT_MOST_S
            while _is_crowded() and time.monotonic() < deadline_s:
                time.sleep(1)
        return (yield)


def pytest_addoption(parser):
    parser.addoption("--part", action="append", choices=PARTS, help="run only these parts of the suite")


def pytest_configure(config):
    """Linux shares CPU time between sessions. In a common one, all workers would get as much as one daemon."""
    if hasattr(config, "workerinput"):
        os.setsid()
        if not _takes_portals(config.workerinput["workerid"]):
            config.pluginmanager.register(SpareWorker())


@pytest.hookimpl(tryfirst=True)
def pytest_keyboard_interrupt():
    """Pass Ctrl-C on to the workers, which then remove what their tests made."""
    for pid in _worker_pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGINT)


def pytest_xdist_newgateway(gateway):
    _worker_pids.append(gateway.remote_exec("import os; channel.send(os.getpid())").receive())


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """A test that drives many daemons must not starve between them. Only root may raise a session's share."""
    if hasattr(item.config, "workerinput"):
        with contextlib.suppress(OSError):
            Path("/proc/self/autogroup").write_text("0" if part_of(item) in ("fast", "slow") else "-7")


def pytest_collection_modifyitems(config, items):
    if parts := config.getoption("part"):
        items[:] = [item for item in items if part_of(item) in parts]


class BatchScheduling(LoadGroupScheduling):
    """The first workers take the batches with a portal, and the others fill their pauses with the shortest files."""

    def __init__(self, config, log):
        super().__init__(config, log)
        self._durations_s = json.loads(DURATIONS.read_text())

    def _split_scope(self, nodeid):
        group = super()._split_scope(nodeid)  # the virtual machines of one release share a worker
        return batch_of(nodeid) if group == nodeid else group

    def _assign_work_unit(self, node):
        takes_portals = _takes_portals(node.gateway.id)
        allowed = [batch for batch in self.workqueue if takes_portals or not _has_portal(batch)]
        if not allowed:
            node.shutdown()
            return
        pick = max if len(allowed) == len(self.workqueue) else min
        chosen = pick(allowed, key=lambda batch: (_has_portal(batch), self._durations_s.get(batch, 0)))
        self.workqueue.move_to_end(chosen, last=False)
        super()._assign_work_unit(node)

    def _reschedule(self, node):
        """Assign as late as possible. A worker must know its next test before it starts its last one."""
        if self._pending_of(self.assigned_work[node]) <= 1:
            super()._reschedule(node)


def pytest_xdist_make_scheduler(config, log):
    return BatchScheduling(config, log) if config.getvalue("dist") == "loadgroup" else None
