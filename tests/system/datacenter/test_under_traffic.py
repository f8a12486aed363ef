"""A chain on a whole portal with real agents: drawn, planned, applied, measured, traced, changed, rolled back, removed.

Traffic flows all the time; a worker is killed in the middle of a change. No packet may be lost by any of it.
"""

import json
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from nfvportal.lab.client import LabClient
from tests.bed.client import Operator
from tests.bed.portal import WholePortal
from tests.bed.rack import nf_pids
from tests.support.waiting import wait_until

pytestmark = pytest.mark.long

TRAFFIC_MAX_S = 240.0
# 100 packets a second of 300 bytes with their numbers, until the file in argv[1] is there; then some that say "end".
SENDER = """
import os, socket, sys, time
out = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
count = 0
while not os.path.exists(sys.argv[1]):
    out.sendto(count.to_bytes(8, "big") + bytes(292), ("10.9.0.20", 7000))
    count += 1
    time.sleep(0.01)
for _ in range(20):
    out.sendto(b"\\xff" * 8, ("10.9.0.20", 7000))
    time.sleep(0.05)
print(count)
"""
RECEIVER = """
import json, socket, sys
into = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
into.bind(("", 7000))
numbers = []
while (data := into.recv(2048)) != b"\\xff" * 8:
    numbers.append(int.from_bytes(data[:8], "big"))
print(json.dumps(numbers))
"""
BODY = {
    "name": "drawn",
    "rate_pps": 100,
    "slo_p99_ms": 500,
    "match": {"dst": "10.9.0.0/24", "proto": "udp"},
    "nfs": [
        {"name": "monitor", "type": "monitor"},
        # So slow that they pay side by side on any machine.
        {"name": "ids", "type": "ids", "service": {"mean_us": 2000, "scv": 0}},
        {"name": "dpi", "type": "dpi", "service": {"mean_us": 2000, "scv": 0}},
        {"name": "marking", "type": "header_enrichment"},
    ],
}


class Traffic:
    """Numbered packets from generator to sink, each in a thread that waits for the lab's answer."""

    def __init__(self, lab: LabClient, stop_file: Path) -> None:
        self._lab = lab
        self._stop_file = stop_file
        self._answers: dict[str, dict[str, Any]] = {}
        self._threads = [
            threading.Thread(target=self._run, args=("dc-sink", RECEIVER)),
            threading.Thread(target=self._run, args=("dc-generator", SENDER)),
        ]
        for thread in self._threads:
            thread.start()

    def _run(self, node: str, code: str) -> None:
        argv = [sys.executable, "-c", code, str(self._stop_file)]
        self._answers[node] = self._lab.exec(node, argv, timeout_s=TRAFFIC_MAX_S)

    def stop(self) -> None:
        """Stop both and wait for their answers; twice does no harm."""
        self._stop_file.touch()
        for thread in self._threads:
            thread.join()

    def end(self) -> tuple[int, list[int]]:
        """Stop; return how many packets were sent and the numbers that arrived, in order."""
        self.stop()
        outputs = {node: answer["stdout"] for node, answer in self._answers.items()}
        assert all(outputs.values()), self._answers
        return int(outputs["dc-generator"]), json.loads(outputs["dc-sink"])


@pytest.fixture
def traffic(lab: LabClient, tmp_path: Path) -> Iterator[Traffic]:
    running = Traffic(lab, tmp_path / "stop")
    yield running
    running.stop()


def _measured(operator: Operator, epoch: int, name: str = "drawn") -> Any:
    """Return the newest second of an epoch once packets came out of it."""
    newest = operator.get(f"chains/chains/{name}/latency/")["newest"]
    return newest if newest and newest["epoch"] == epoch and newest["latency_us_p50"] else None


def _counting(operator: Operator) -> set[str]:
    """Return the network functions that have counted packets."""
    hops = operator.get("chains/chains/drawn/hops/")["hops"]
    return {hop["nf"] for hop in hops if hop["kind"] == "nf" and hop["in"]}


def _kill_worker_while_applying(portal: WholePortal, operator: Operator) -> None:
    """Kill the worker as soon as a deployment began, and wait for the supervisor's next one."""
    wait_until(lambda: _open_deployment(operator), "the deployment begins", every_s=0.01)
    portal.wait_replaced("worker-engine", portal.kill("worker-engine"))


def _open_deployment(operator: Operator) -> bool:
    rows = operator.get("chains/deployments/?chain=drawn")["results"]
    return bool(rows) and rows[0]["epoch"] == 2


def test_chain_from_drawing_to_removal_under_traffic(
    portal: WholePortal, operator: Operator, traffic: Traffic
) -> None:
    operator.send("POST", "chains/chains/", BODY, status=201)
    plan = operator.plan("drawn")
    assert (plan["kind"], plan["obligations"] != []) == ("plan", True)
    first = operator.run_job(f"chains/plans/{plan['id']}/apply/")
    assert (first["epoch"], first["lost"]) == (1, 0)

    newest = operator.wait(lambda: _measured(operator, 1), "latencies are measured")
    assert sum(newest["bins"]) > 0
    # Servers tell in their own second, which may come after the classifier's.
    everyone = {"drawn/monitor", "drawn/ids", "drawn/dpi", "drawn/marking"}
    operator.wait(lambda: _counting(operator) == everyone, "every function counts packets")
    trace = operator.run_job("chains/chains/drawn/trace/")
    assert {hop["nf"] for hop in trace["hops"] if hop["nf"]} == {"monitor", "ids", "dpi", "marking"}
    assert {hop["fate"] for hop in trace["hops"]} == {"passed"}

    again = operator.plan("drawn")  # with constants and times as they were measured by now
    job = operator.start_job(f"chains/plans/{again['id']}/apply/")
    _kill_worker_while_applying(portal, operator)
    second = operator.finish(job)
    assert second["epoch"] == 2
    operator.wait(lambda: _measured(operator, 2), "the second epoch carries packets")
    rolled_back = operator.run_job("chains/chains/drawn/rollback/")
    assert (rolled_back["epoch"], rolled_back["plan"]) == (3, plan["id"])
    operator.wait(lambda: _measured(operator, 3), "the third epoch carries packets")
    operator.run_job("chains/chains/drawn/remove/")

    statuses = [row["status"] for row in operator.get("chains/deployments/?chain=drawn")["results"]]
    assert statuses == ["removed", "superseded", "superseded"]
    assert operator.get("alarms/?kind=chains.undeclared_write")["results"] == []
    sent, numbers = traffic.end()
    assert len(numbers) > 300
    assert numbers == sorted(set(numbers)), "packets came twice or out of order"
    assert numbers[-1] == sent - 1
    assert sent - len(numbers) <= numbers[0], "packets were lost between the first and the last"


def test_the_first_plan_knows_how_fast_compiled_functions_are(operator: Operator) -> None:
    nfs = [{"name": "firewall", "type": "firewall"}, {"name": "monitor", "type": "monitor"}]
    body = {"name": "fast", "rate_pps": 150_000, "packet_bytes": 64, "nfs": nfs}
    operator.send("POST", "chains/chains/", body, status=201)
    assert operator.plan("fast")["kind"] == "plan"


def _silent(operator: Operator) -> list[str]:
    """Return what open alarms say of functions that answer nothing."""
    rows = operator.get("alarms/?kind=chains.function_silent&state=open")["results"]
    return [row["message"] for row in rows]


@pytest.mark.usefixtures("traffic")
def test_a_stopped_function_is_named_until_it_goes_on(operator: Operator, lab: LabClient) -> None:
    operator.send("POST", "chains/chains/", {**BODY, "name": "stopped", "fails_over": False}, status=201)
    epoch = operator.apply("stopped")["epoch"]
    operator.wait(lambda: _measured(operator, epoch, "stopped"), "packets take the chain")
    device = operator.get("chains/deployments/?chain=stopped")["results"][0]["servers"][0]
    workers = nf_pids(lab, device)
    lab.exec(device, ["kill", "-STOP", *workers])
    try:
        words = operator.wait(lambda: _silent(operator), "the alarm opens")
        assert f" on {device} is unresponsive" in words[0]
    finally:
        lab.exec(device, ["kill", "-CONT", *workers])
    operator.wait(lambda: not _silent(operator), "the alarm closes")
    operator.run_job("chains/chains/stopped/remove/")
