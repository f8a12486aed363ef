"""Suite ``cluster``: game days on the lab's etcd cluster, and how fast and safe the engines are."""

import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from typing import Any, Final

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.verification import verify
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import WholePortal, whole_portal
from tests.benchmarks.cluster_assist import raft_assist
from tests.benchmarks.cluster_fallback import fallback
from tests.benchmarks.cluster_p4 import p4
from tests.benchmarks.cluster_protection import protection
from tests.benchmarks.cluster_raft import raft_node
from tests.benchmarks.cluster_relay import relay
from tests.benchmarks.cluster_repair import repair
from tests.benchmarks.cluster_stores import stores
from tests.unit.cluster.engine.raft.random_steps import VARIANTS, Report, run_steps
from tests.unit.cluster.engine.routes.networks import SIXTEEN_LINKS

FOUND_GOAL_S: Final = 3.0
# Some troubles begin later than the fault: a member's network must have broken down three times, every six seconds,
# before it is called flapping; and who is cut off calls two elections in vain, each after up to two seconds.
BEGIN_AFTER_S: Final = {"s7-flapping": 12.0, "s9-old-log": 4.0}
DEADLOCK_REPAIRED_GOAL_S: Final = 5.0
REPAIRED_GOAL_S: Final = 10.0  # of all others: that the repair works
QUIET_S: Final = 600
STEPS: Final = 1_000_000
WATCH: Final = """
import time
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.gamedays import AT_REST
until_s, seen = time.monotonic() + {seconds}, set()
while time.monotonic() < until_s:
    seen |= {{finding.says for finding in cluster_line(cluster_list().get()).findings if finding.kind not in AT_REST}}
    time.sleep(0.2)
print("seen", sorted(seen))
"""


def gamedays(options: BenchOptions) -> list[Row]:
    """Measure the time from each fault to the right finding, and from there until the repair that is offered helped."""
    with whole_portal("--topology", "control") as portal:
        names = ["s1-one-pair"] if options.quick else []
        reports = json.loads(portal.manage("gameday", "--json", *names, timeout_s=500))
    return [row for report in reports for row in _gameday_rows(report)]


def _gameday_rows(report: Mapping[str, Any]) -> Iterator[Row]:
    name = report["gameday"]
    told = ("expected", "predicted", "seen", "changes_of_leader", "well_after_s")
    detail = {word: report[word] for word in told}
    if not report["expected"]:
        yield Row(f"finding {name}", float(len(report["seen"])), "findings", goal=0, detail=detail)
        return
    begin_s = BEGIN_AFTER_S.get(name, 0.0)
    yield Row(f"finding {name}", report["found_after_s"], "s", FOUND_GOAL_S + begin_s, detail=detail)
    if report["repair"]:
        figure = f"{name}: {report['repair']}, from finding to all served"
        goal_s = DEADLOCK_REPAIRED_GOAL_S if "deadlock" in report["expected"] else REPAIRED_GOAL_S
        yield Row(figure, report["repaired_after_s"], "s", goal_s)


def quiet(options: BenchOptions) -> list[Row]:
    """Count what is found while nothing is wrong, beside the full load of the other topologies."""
    seconds = 20 if options.quick else QUIET_S
    with whole_portal("--topology", "branch+datacenter+control") as portal:
        _wait_led(portal)
        told = portal.manage("shell", "--command", WATCH.format(seconds=seconds), timeout_s=seconds + 60)
    seen = told.partition("seen ")[2].strip()
    count = 0 if seen == "[]" else seen.count("', '") + 1
    return [Row("false findings", count, "findings", goal=0, detail={"seconds": seconds, "seen": seen})]


def _wait_led(portal: WholePortal) -> None:
    portal.manage("gameday", "s0-quiet", timeout_s=120)


def routes(options: BenchOptions) -> list[Row]:
    """Measure the enumeration of all failures of up to three of sixteen links."""
    del options
    planned = arborescence_routes(SIXTEEN_LINKS, 3)
    spent_s = _median_s(lambda: verify(SIXTEEN_LINKS, planned, 3), 21)
    return [Row("verify k <= 3 on 16 links", spent_s, "s", goal=2.0, n=21)]


def raft(options: BenchOptions) -> list[Row]:
    """Take a million random steps of whole clusters per variant, side by side; a broken property ends the run."""
    steps, rows = STEPS // 100 if options.quick else STEPS, []
    with ProcessPoolExecutor() as pool:
        runs = pool.map(partial(_run_variant, steps, options.seed), VARIANTS)
        for name, (report, rate) in zip(VARIANTS, runs, strict=True):
            detail = {"elections": report.elections, "commits": report.commits, "reads": report.reads}
            rows.append(Row(f"random steps, {name}", report.steps, "steps", steps, "higher", detail=detail))
            rows.append(Row(f"speed, {name}", rate, "steps/s"))
    return rows


def _run_variant(steps: int, seed: int, name: str) -> tuple[Report, float]:
    """Return how a variant fared, and its steps per second of processor time."""
    began_s = time.process_time()
    report = run_steps(VARIANTS[name], steps, seed)
    return report, report.steps / (time.process_time() - began_s)


def _median_s(work: Callable[[], object], count: int) -> float:
    spent_s = []
    for _ in range(count):
        began_s = time.perf_counter()
        work()
        spent_s.append(time.perf_counter() - began_s)
    return sorted(spent_s)[count // 2]


PARTS: Mapping[str, Callable[[BenchOptions], Sequence[Row]]] = {
    "gamedays": gamedays,
    "protection": protection,
    "fallback": fallback,
    "repair": repair,
    "relay": relay,
    "quiet": quiet,
    "routes": routes,
    "raft": raft,
    "raft-node": raft_node,
    "raft-assist": raft_assist,
    "p4": p4,
    "stores": stores,
}
