"""``kill -9`` of each part under traffic: it comes back by itself, no job is lost, no state is wrong.

Faults are injected behind the portal's back (straight into the lab) where the portal is the one that dies.
"""

import signal
from itertools import pairwise
from typing import Any

import pytest

from tests.bed.branch_lab import BranchLab
from tests.support.examples import repetitions
from tests.support.waiting import wait_until

BROKEN_S = 3.0


def wait_recorded(branch: BranchLab, link: str, cut_at_s: float) -> None:
    """Wait for the record of this cut; records of one link never overlap.

    On a busy machine the link may have been down already when it was cut: then the record began before.
    """

    def covers(row: dict[str, Any]) -> bool:
        ended_s = row["restored_at_s"] or float("inf")
        return row["detected_at_s"] <= cut_at_s + BROKEN_S <= ended_s

    wait_until(
        lambda: any(covers(row) for row in branch.failovers(link)),
        f"failover of {link} is recorded",
        every_s=0.2,
        is_costly=True,
    )
    rows = sorted(branch.failovers(link), key=lambda row: row["detected_at_s"])
    for earlier, later in pairwise(rows):
        assert earlier["restored_at_s"] is not None, (earlier, later)
        assert earlier["restored_at_s"] <= later["detected_at_s"], (earlier, later)


@pytest.mark.parametrize("worker", ["worker-jobs"])
def test_killed_worker_loses_no_job(branch: BranchLab, worker: str) -> None:
    branch.wait_traffic()
    job = branch.start_fault_job(branch.busy_link(), "delay", duration_s=4, value=40)
    branch.wait_job(job, "running")
    branch.portal.wait_replaced(worker, branch.portal.kill(worker))
    finished = branch.wait_job(job, "succeeded", "failed", "cancelled")
    assert finished["state"] == "succeeded", finished
    assert finished["progress_ratio"] == 1
    assert all(link["fault"] is None for link in branch.lab.status()["links"])


@pytest.mark.parametrize("part", ["postgres", "valkey", "web", "fleet-1"])
@pytest.mark.long
def test_the_gateways_act_alone_and_no_job_or_failover_is_lost(branch: BranchLab, part: str) -> None:
    branch.wait_traffic()
    link = branch.busy_link()
    other = sorted(set(branch.mapping().values()) - {link})[0]
    job = branch.start_fault_job(other, "delay", duration_s=4, value=40)
    branch.wait_job(job, "running")
    old = branch.portal.kill(part)
    cut_at_s = branch.lab.fault(link, "blackhole")["at_s"]
    wait_until(lambda: branch.kernel_links()[link] == 0, "the gateway leaves the dead link")
    branch.wait_traffic()
    branch.portal.wait_replaced(part, old)
    assert branch.wait_job(job, "succeeded", "failed", "cancelled")["state"] == "succeeded"
    wait_recorded(branch, link, cut_at_s)


@pytest.mark.long
def test_killed_agent_converges_during_a_black_hole(branch: BranchLab) -> None:
    branch.wait_traffic()
    link = branch.busy_link()
    branch.lab.fault(link, "blackhole")
    wait_until(lambda: branch.kernel_links()[link] == 0, "the gateway leaves the dead link")
    agents = {node["name"]: node["agent"] for node in branch.lab.status()["nodes"] if node["agent"]}
    branch.lab.agent_kill("gw-a")

    def is_back() -> bool:
        now = {node["name"]: node["agent"] for node in branch.lab.status()["nodes"] if node["agent"]}
        return bool(now["gw-a"]["running"]) and now["gw-a"]["pid"] != agents["gw-a"]["pid"]

    # The kernel keeps forwarding on the last decision while its agent is away.
    branch.wait_traffic()
    wait_until(is_back, "the agent is back")
    wait_until(
        lambda: all(
            row["status"] == "online" for row in branch.rows("/api/v1/inventory/devices/") if row["roles"]
        ),
        "the portal sees it online",
    )
    assert branch.kernel_links()[link] == 0
    branch.lab.clear(link)


@pytest.mark.parametrize(
    "name",
    repetitions(
        ["postgres", "fleet-1"], long=["postgres", "valkey", "web", "fleet-1", "worker-control", "beat"]
    ),
)
@pytest.mark.long
def test_a_stopped_part_goes_on_and_nothing_is_lost(branch: BranchLab, name: str) -> None:
    """It lives, so nobody restarts it; it does not answer, so all others wait."""
    link = branch.busy_link()
    branch.portal.kill(name, signal.SIGSTOP)
    cut_at_s = branch.lab.fault(link, "blackhole", duration_s=BROKEN_S)["at_s"]
    wait_recorded(branch, link, cut_at_s)
    told = f"{name} was stopped by a signal; resuming it"
    wait_until(lambda: told in branch.portal.output(), told)


@pytest.mark.long
def test_beat_and_engine_worker_come_back(branch: BranchLab) -> None:
    killed = {name: branch.portal.kill(name) for name in ("beat", "worker-engine")}
    for name, pid in killed.items():
        branch.portal.wait_replaced(name, pid)
    wait_until(
        lambda: branch.operator.browser.request("GET", "/readyz")[0] == 200,
        "the portal says it is ready",
        every_s=0.2,
        is_costly=True,
    )
