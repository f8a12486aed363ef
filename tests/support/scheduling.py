"""Pytest plugin: a test's folder decides in which part of the suite it runs, and with which others.

Workers take batches from one queue, longest first. A batch is a file, or a folder of ``tests/system``, whose files
share a portal.
"""

import contextlib
import json
import os
import signal
from pathlib import Path

import pytest
from xdist.scheduler import LoadGroupScheduling

CI_PARTS = ("fast", "slow", "device", "demo", "system")
PARTS = (*CI_PARTS, "timing", "long")
DURATIONS = Path(__file__).with_name("durations.json")
# Portals and labs use CPU time for as long as they run, so each further one that slows them down adds work.
# This many workers begin with them. The next begins with device tests, which mostly wait, and the rest with unit tests.
PORTALS_AT_ONCE = 2
DRIVER_NICE, FILLER_NICE = -7, 5
_worker_pids: list[int] = []


def part_of(item) -> str:
    """Return a test's folder, unless it is marked ``long``. The demo is a part, and unit tests are fast or slow."""
    if _is_long(item):
        return "long"
    if item.nodeid.startswith("tests/system/demo/"):
        return "demo"
    if item.nodeid.startswith("tests/unit/"):
        return "slow" if item.get_closest_marker("slow") else "fast"
    return item.nodeid.removeprefix("tests/").partition("/")[0]


def _is_long(item) -> bool:
    """``long(unless=[...])`` leaves the cases in CI that have one of these IDs."""
    marker = item.get_closest_marker("long")
    ids = item.callspec.id.split("-") if hasattr(item, "callspec") else ()
    return marker is not None and set(marker.kwargs.get("unless", ())).isdisjoint(ids)


def batch_of(nodeid: str) -> str:
    path = nodeid.partition("::")[0]
    return "/".join(path.split("/")[:3]) if _has_portal(path) else path


def _has_portal(batch: str) -> bool:
    return batch.startswith("tests/system/")


def set_session_nice(pid: int, nice: int) -> None:
    """Set the CPU share of a process's session. Only root may raise it."""
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(nice))


def pytest_addoption(parser):
    parser.addoption("--part", action="append", choices=PARTS, help="run only these parts of the suite")


def pytest_configure(config):
    """Linux shares CPU time between sessions. In a common one, all workers would get as much as one daemon."""
    if hasattr(config, "workerinput"):
        os.setsid()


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
    """A test that drives many daemons must not starve between them."""
    if hasattr(item.config, "workerinput"):
        set_session_nice(os.getpid(), {"fast": 0, "slow": FILLER_NICE}.get(part_of(item), DRIVER_NICE))


def pytest_collection_modifyitems(config, items):
    if parts := config.getoption("part"):
        items[:] = [item for item in items if part_of(item) in parts]


class BatchScheduling(LoadGroupScheduling):
    """A worker whose own batches are done helps with the others, but starts no further portal."""

    def __init__(self, config, log):
        super().__init__(config, log)
        self._durations_s = json.loads(DURATIONS.read_text())

    def _split_scope(self, nodeid):
        group = super()._split_scope(nodeid)  # the virtual machines of one release share a worker
        return batch_of(nodeid) if group == nodeid else group

    def _assign_work_unit(self, node):
        number = int(node.gateway.id.removeprefix("gw"))
        allowed = [batch for batch in self.workqueue if number < PORTALS_AT_ONCE or not _has_portal(batch)]
        if not allowed:
            node.shutdown()
            return
        # Device tests mostly wait, so they must not be what is left at the end.
        folders = ("system", "device") if number <= PORTALS_AT_ONCE else ("unit",)
        preferred = ([batch for batch in allowed if batch.startswith(f"tests/{each}/")] for each in folders)
        chosen = max(
            next(filter(None, preferred), allowed), key=lambda batch: self._durations_s.get(batch, 0)
        )
        self.workqueue.move_to_end(chosen, last=False)
        super()._assign_work_unit(node)

    def _reschedule(self, node):
        """Assign as late as possible. A worker must know its next test before it starts its last one."""
        if self._pending_of(self.assigned_work[node]) <= 1:
            super()._reschedule(node)


def pytest_xdist_make_scheduler(config, log):
    return BatchScheduling(config, log) if config.getvalue("dist") == "loadgroup" else None
