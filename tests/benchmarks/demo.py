"""Suite ``demo``: how soon ``up --lab`` is usable, and what it costs while nobody watches."""

import contextlib
import os
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import psycopg2

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import WholePortal, whole_portal
from tests.support.costs import tree_cpu_s
from tests.support.live_demo import LIVE, alarms_opened, live_apps, median_latencies_us

URL_GOAL_S: Final = 60.0
FIRST_GOAL_S, LATER_GOAL_S = 180.0, 45.0
IDLE_GOAL_CORES: Final = 0.5
LIVE_TIMEOUT_S: Final = 600.0
# Longer than the server's trial after a start.
SETTLE_S: Final = 20.0
IDLE_S, IDLE_QUICK_S = 60, 15


@dataclass(frozen=True, slots=True)
class _Demo:
    pid: int
    started_s: float
    url_after_s: float
    connection: Any

    def ask(self, query: str) -> list[tuple[Any, ...]]:
        with self.connection.cursor() as cursor:
            cursor.execute(query)
            return list(cursor.fetchall())


@contextlib.contextmanager
def _demo(base: Path, more: Mapping[str, str]) -> Iterator[_Demo]:
    """Run the demo with its data in ``base``."""
    base.chmod(0o755)  # PostgreSQL may run as another user
    started_s = time.monotonic()
    with WholePortal(base) as portal:
        portal.start("--lab", **more)
        url_after_s = time.monotonic() - started_s
        with contextlib.closing(psycopg2.connect(portal.instance()["database_url"])) as connection:
            connection.autocommit = True
            yield _Demo(portal.process.pid, started_s, url_after_s, connection)


def _start_rows(demo: _Demo, start: str, goal_s: float | None) -> list[Row]:
    """Wait until all apps are live; return when each of them was, counted from the command."""
    after_s: dict[str, float] = {}
    while after_s.keys() != LIVE.keys() and time.monotonic() - demo.started_s < LIVE_TIMEOUT_S:
        time.sleep(0.5)
        after_s = dict.fromkeys(live_apps(demo.ask), time.monotonic() - demo.started_s) | after_s
    return [
        Row(f"{start}: URL", demo.url_after_s, "s", URL_GOAL_S),
        *(Row(f"{start}: {app} live", after_s.get(app), "s", goal_s) for app in LIVE),
    ]


def _alarm_row(demo: _Demo, start: str) -> Row:
    opened = alarms_opened(demo.ask)
    return Row(f"{start}: alarms", len(opened), "count", 0, detail={"alarms": opened})


def _cpu_s(root_pid: int) -> tuple[float, float]:
    """Return the CPU time of a process tree, ended children included, and that of its real-time threads."""
    stats = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            stats[int(path.parent.name)] = path.read_text().rpartition(")")[2].split()
    tree = {root_pid}
    while children := {pid for pid, fields in stats.items() if int(fields[1]) in tree} - tree:
        tree |= children
    realtime_ticks = 0
    for path in (path for pid in tree for path in Path(f"/proc/{pid}/task").glob("*/stat")):
        with contextlib.suppress(OSError):
            fields = path.read_text().rpartition(")")[2].split()
            if int(fields[38]) in (os.SCHED_FIFO, os.SCHED_RR):
                realtime_ticks += int(fields[11]) + int(fields[12])
    ticks = sum(int(count) for pid in tree for count in stats[pid][11:15])
    return ticks / os.sysconf("SC_CLK_TCK"), realtime_ticks / os.sysconf("SC_CLK_TCK")


def _idle_rows(demo: _Demo, options: BenchOptions) -> list[Row]:
    seconds = IDLE_QUICK_S if options.quick else IDLE_S
    detail = {"seconds": seconds, **({"quick": True} if options.quick else {})}
    time.sleep(SETTLE_S)
    before_s = _cpu_s(demo.pid)
    time.sleep(seconds)
    total, realtime = (
        (after - before) / seconds for before, after in zip(before_s, _cpu_s(demo.pid), strict=True)
    )
    hybrid_us, sequential_us = median_latencies_us(demo.ask, seconds)
    return [
        Row("idle: CPU", total, "cores", IDLE_GOAL_CORES, detail=detail),
        Row("idle: CPU at real-time priority", realtime, "cores", detail=detail),
        Row("chain: p50, hybrid", hybrid_us / 1000, "ms", detail=detail),
        Row("chain: p50, sequential", sequential_us / 1000, "ms", detail=detail),
        Row("chain: p50, hybrid / sequential", hybrid_us / sequential_us, "ratio", 0.8, detail=detail),
    ]


def later(options: BenchOptions) -> list[Row]:
    """Start the demo, stop it, and measure its second start and the idle time after it."""
    with tempfile.TemporaryDirectory(prefix="nfvdemo-") as base:
        with _demo(Path(base), {}) as demo:
            rows = _start_rows(demo, "empty database", None)
        with _demo(Path(base), {}) as demo:
            rows += _start_rows(demo, "later start", LATER_GOAL_S)
            return [*rows, *_idle_rows(demo, options), _alarm_row(demo, "both starts")]


def first(options: BenchOptions) -> list[Row]:
    """Measure a first start: an empty database, and no kernel is compiled."""
    with (
        tempfile.TemporaryDirectory(prefix="nfvdemo-") as base,
        _demo(Path(base), {"NFV_CACHE_DIR": f"{base}/kernels"}) as demo,
    ):
        rows = _start_rows(demo, "first start", FIRST_GOAL_S)
        time.sleep(0 if options.quick else IDLE_S)  # the slowest alarms need this long to open
        return [*rows, _alarm_row(demo, "first start")]


def empty(options: BenchOptions) -> list[Row]:
    """Measure an idle portal without the lab and without devices."""
    seconds = IDLE_QUICK_S if options.quick else IDLE_S
    with whole_portal("--no-lab", "--no-demo") as portal:
        time.sleep(SETTLE_S)
        before_s = tree_cpu_s(portal.process.pid)
        time.sleep(seconds)
        cores = (tree_cpu_s(portal.process.pid) - before_s) / seconds
    return [Row("idle without the lab: CPU", cores, "cores", detail={"seconds": seconds})]


PARTS: Mapping[str, Callable[[BenchOptions], Sequence[Row]]] = {
    "later": later,
    "first": first,
    "empty": empty,
}
