"""Part ``repair``: incidents on the lab's control network that only other routes end."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from nfvportal.lab.client import LabClient
from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.portal import WholePortal, whole_portal
from tests.benchmarks.cluster_protection import PROTECT, told

REPAIRED_GOAL_S: Final = 5.0
INSIDE: Final = "from tests.benchmarks.cluster_incidents import comes_back, deadlock, unasked; "
INCIDENTS: Final = (
    ("stale-log deadlock by cut links, Protect: from finding to write", "deadlock('links')", REPAIRED_GOAL_S),
    (
        "stale-log deadlock by missing rules, Relay: from finding to write",
        "deadlock('rules')",
        REPAIRED_GOAL_S,
    ),
    ("Protect without being asked: from refused clients to all served", "unasked()", REPAIRED_GOAL_S),
)
CHANGES_GOAL: Final = 10
VANILLA_S: Final = 60.0
# With the shortest ways, ctl-1 and ctl-2, ctl-3, ctl-5, and ctl-4 and ctl-2, ctl-5 lose each other.
CUT: Final = ("sw1-sw2", "sw4-sw5")
MEMBERS: Final = {f"ctl-{number}": f"10.30.{number}.10:4750" for number in range(1, 6)}
# A member of the replicated map's cluster as the Raft paper has it, without later protections; prints the terms it led.
VANILLA: Final = """
import asyncio, json, sys, tempfile, time
from pathlib import Path
from apps.cluster.agent.raft import node as raft_node
from apps.cluster.engine.raft.protocol import Role
from apps.cluster.engine.values import Variant

raft_node.VARIANT = Variant(pre_vote=False, check_quorum=False, sticky=False)

async def run(name, seconds, *members):
    led, until_s = set(), time.monotonic() + float(seconds)
    with tempfile.TemporaryDirectory() as folder:
        node = raft_node.RaftNode(name, Path(folder), bytes(32), members)
        while time.monotonic() < until_s:
            if node.machine.role is Role.LEADER:
                led.add(node.machine.term)
            await asyncio.sleep(0.005)
        node.close()
    print(json.dumps(sorted(led)))

asyncio.run(run(*sys.argv[1:]))
"""


def repair(options: BenchOptions) -> list[Row]:
    """Measure how soon a deadlock of etcd ends, and how often plain Raft changes its leader without routes and with."""
    count, seconds = (1, 10.0) if options.quick else (options.repetitions or 3, VANILLA_S)
    with whole_portal("--topology", "control") as portal:
        lab = portal.lab()
        rows = [_comes_back(portal, "off", count)]
        rows += [
            _median(figure, [told(portal, INSIDE + call) for _ in range(count)], goal_s)
            for figure, call, goal_s in INCIDENTS
        ]
        for link in CUT:
            lab.fault(link, "blackhole")
        changes = _changes(lab, seconds)
        rows.append(
            Row(
                "vanilla Raft without routes",
                changes,
                "changes of leader",
                CHANGES_GOAL * seconds / VANILLA_S,
                "higher",
                detail={"seconds": seconds},
            )
        )
        told(portal, PROTECT)
        changes = _changes(lab, seconds)
        rows.append(
            Row("vanilla Raft with routes", changes, "changes of leader", 0, detail={"seconds": seconds})
        )
    with TemporaryDirectory() as folder:
        topology = Path(folder, "control.yml")
        topology.write_text(
            (TOPOLOGIES / "control.yml").read_text().replace("--pre-vote=false", "--pre-vote=true")
        )
        with whole_portal("--topology", str(topology)) as portal:
            return [*rows, _comes_back(portal, "on", count)]


def _comes_back(portal: WholePortal, pre_vote: str, count: int) -> Row:
    """Count leaders deposed by a member that comes back with an old log. The page advises pre-vote against that."""
    changes = [told(portal, INSIDE + "comes_back()")[0] for _ in range(count)]
    return Row(
        f"old log comes back, pre-vote {pre_vote}",
        max(changes),
        "changes of leader",
        0 if pre_vote == "on" else None,
        n=count,
        spread=(min(changes), max(changes)),
    )


def _median(figure: str, measured: list[list[float]], goal: float) -> Row:
    found_s, after_s = (sorted(column) for column in zip(*measured, strict=True))
    middle, detail = len(measured) // 2, {"found after s": [round(one, 2) for one in found_s]}
    return Row(
        figure, after_s[middle], "s", goal, n=len(measured), spread=(after_s[0], after_s[-1]), detail=detail
    )


def _changes(lab: LabClient, seconds: float) -> int:
    """Run a member of plain Raft beside each of etcd, and return how often another one led."""
    with ThreadPoolExecutor(len(MEMBERS)) as pool:
        runs = {
            member: pool.submit(
                lab.exec,
                member,
                [sys.executable, "-c", VANILLA, name, str(seconds), *MEMBERS.values()],
                seconds + 30,
            )
            for member, name in MEMBERS.items()
        }
    leaders = {term: member for member, run in runs.items() for term in json.loads(run.result()["stdout"])}
    assert leaders, "nobody ever led"
    return sum(one != other for one, other in pairwise(leaders[term] for term in sorted(leaders)))
