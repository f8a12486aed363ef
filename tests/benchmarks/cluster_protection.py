"""*Protect* on the lab's control network: how soon routes stand, and what failures cost traffic and etcd; then OSPF."""

import os
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from nfvportal.lab.client import LabClient
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import WholePortal, whole_portal
from tests.benchmarks.ospf import frr_fetch, ospf_running
from tests.benchmarks.stream import Packets, interruption_ms, pause_ms, stream
from tests.support.waiting import wait_until

BEFORE_S: Final = 0.6
OSPF_S: Final = 8.0  # it may wait 5 s before it tells of a second change
MARGIN_S: Final = 0.02  # the lab tells the moment of a fault once it is in force
# Members, from and to, whose switches have a link of their own: their packets take it while it works.
NEIGHBOURS: Final = ((1, 2), (4, 1), (2, 3), (5, 2), (3, 4), (5, 4))
FAULTS: Final = (
    ("carrier", "without packets after a cut", 10.0),
    ("blackhole", "without packets, gray failure", 100.0),
)
PROTECT: Final = """
import time
from django.contrib.auth.models import AnonymousUser
from apps.cluster.models import Cluster
from apps.cluster.selectors import protection_line
from apps.cluster.services.protections import protection_apply
from nfvportal.portal.inventory.models import DesiredState
cluster = Cluster.objects.get()
began_s = time.time()
protection = protection_apply(cluster=cluster, actor=AnonymousUser())
planned_s = time.time()
deadline_s = planned_s + 20
while (line := protection_line(cluster)).ready_count < line.switch_count and time.time() < deadline_s:
    time.sleep(0.02)
at = [state.applied_at.timestamp() for state in DesiredState.objects.filter(role="cluster.switch")]
print("told", planned_s - began_s, max(at) - planned_s, line.ready_count)
"""
UNDO: Final = """
from django.contrib.auth.models import AnonymousUser
from apps.cluster.models import Cluster
from apps.cluster.services.protections import protection_undo
protection_undo(cluster=Cluster.objects.get(), actor=AnonymousUser())
print("told")
"""
# The times that a member of etcd has seen somebody begin to lead: its own count, since the portal's would also tell of
# times in which the portal did not look.
LEADER_CHANGES: Final = """
import re, sys, urllib.request
metrics = urllib.request.urlopen(f"http://{sys.argv[1]}:2379/metrics", timeout=10).read().decode()
print(re.search(r"^etcd_server_leader_changes_seen_total (\\S+)", metrics, re.M)[1])
"""
MEMBERS: Final = 5
# The packets before a fault, and those from its beginning on.
Broken = tuple[Packets, Packets]


def protection(options: BenchOptions) -> list[Row]:
    """Measure installation, a cut, a gray failure, and two cuts beside etcd."""
    pairs = NEIGHBOURS[:1] if options.quick else NEIGHBOURS
    with whole_portal("--topology", "control") as portal:
        lab = portal.lab()
        portal.manage("gameday", "s0-quiet", timeout_s=120)
        plan_s, install_s, switch_count = told(portal, PROTECT)
        rows = [
            Row("plan and certificate", plan_s, "s", detail={"switches": switch_count}),
            Row("installation on six switches", install_s, "s", goal=1.0),
        ]
        time.sleep(1)  # neighbours answer their first probes
        for kind, figure, goal_ms in FAULTS:
            rows.append(_row(figure, [_broken(lab, *pair, kind) for pair in pairs], goal_ms))
        with _dead(portal):
            broken = _broken(lab, *pairs[0], "carrier")
        rows.append(_row("without packets after a cut, portal dead", [broken], FAULTS[0][2]))
        rows.append(_two_cuts(lab))
        told(portal, UNDO)
        rows += _ospf(lab, pairs[:3])
    return rows


@contextmanager
def _dead(portal: WholePortal) -> Iterator[None]:
    """Stop all processes of the portal but its lab, first the one that would help the others."""
    pids = [portal.process.pid, *(pid for name, pid in portal.instance()["pids"].items() if name != "lab")]
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in reversed(pids):
            os.kill(pid, signal.SIGCONT)


def _ospf(lab: LabClient, pairs: Sequence[tuple[int, int]]) -> list[Row]:
    """Measure the same failures with FRR's OSPF on the same switches, at its shortest times."""
    with TemporaryDirectory() as folder:
        if why := frr_fetch(Path(folder)):
            return [Row("FRR's OSPF was not available", None, "ms", detail={"why": why})]
        rows = []
        with ospf_running(lab, Path(folder)):
            for kind, figure, _ in FAULTS:
                runs = [_broken(lab, *pair, kind, OSPF_S) for pair in pairs]
                rows.append(_row(f"FRR's OSPF: {figure}", runs))
        return rows


def told(portal: WholePortal, code: str) -> list[float]:
    """Run code in the portal; return the numbers that it prints after ``told``."""
    return [float(word) for word in portal.manage("shell", "--command", code).partition("told ")[2].split()]


def _broken(lab: LabClient, a: int, b: int, kind: str, longest_s: float = 0.4) -> Broken:
    """Break the link between two neighbours' switches under traffic, which goes on for ``longest_s``."""
    link, begun_s = f"sw{min(a, b)}-sw{max(a, b)}", []
    way = ["ip", "route", "get", f"10.30.{b}.10", "from", f"10.30.{a}.10", "iif", f"to-ctl-{a}"]

    def fault() -> None:
        time.sleep(BEFORE_S)
        begun_s.append(lab.fault(link, kind)["at_s"] - MARGIN_S)

    def is_taken() -> bool:
        return f"dev to-sw-{b} " in lab.exec(f"sw-{a}", way)["stdout"]

    wait_until(is_taken, f"packets take {link}")
    packets = stream(lab, f"ctl-{a}", f"ctl-{b}", f"10.30.{b}.10", BEFORE_S + longest_s, fault)
    lab.clear(link)
    wait_until(is_taken, f"packets take {link} again")
    before = [packet for packet in packets if packet[0] < begun_s[0]]
    assert 0 < len(before) < len(packets), f"no traffic on both sides of the fault of {link}"
    return before, packets[len(before) :]


def _row(figure: str, runs: Sequence[Broken], goal_ms: float | None = None) -> Row:
    """Return how long faults lost packets, and beside it how steady the same streams were."""
    lost_ms = sorted(interruption_ms(broken) for _, broken in runs)
    detail = {
        "longest ms between arrivals": round(max(pause_ms(broken) for _, broken in runs), 1),
        "the same before the fault": round(max(pause_ms(quiet) for quiet, _ in runs), 1),
        "not over at the end": sum(broken[-1][1] is None for _, broken in runs),
        "packets lost before the fault": sum(
            arrived_s is None for quiet, _ in runs for _, arrived_s in quiet
        ),
    }
    spread = lost_ms[0], lost_ms[-1]
    return Row(figure, lost_ms[len(runs) // 2], "ms", goal_ms, n=len(runs), spread=spread, detail=detail)


def _two_cuts(lab: LabClient) -> Row:
    """Cut two links of one switch; etcd should not notice."""
    before = _leader_changes(lab)
    links = "sw1-sw2", "sw1-sw4"
    for link in links:
        lab.fault(link, "carrier")
        time.sleep(0.3)
    time.sleep(8)
    after = _leader_changes(lab)
    wait_until(lambda: lab.self_test()["ok"], "all members reach each other")
    for link in links:
        lab.clear(link)
    return Row("changes of leader after two cuts", after - before, "changes", 0)


def _leader_changes(lab: LabClient) -> float:
    """Return how often members of etcd have seen a leader begin, all together."""
    program = [sys.executable, "-c", LEADER_CHANGES]
    hosts = {f"ctl-{number}": f"10.30.{number}.10" for number in range(1, MEMBERS + 1)}
    return sum(float(lab.exec(host, [*program, address], 20)["stdout"]) for host, address in hosts.items())
