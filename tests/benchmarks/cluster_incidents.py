"""What ``cluster_repair`` does inside a portal: these run in its ``manage.py shell``, and print what they measured."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

from django.contrib.auth.models import AnonymousUser

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind
from apps.cluster.formats.gameday import gameday_read
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.gamedays import _wait_well, _write, gameday_run
from apps.cluster.services.protections import protection_apply, protection_undo
from apps.cluster.services.relays import relays_apply, relays_undo
from apps.cluster.services.repairs import repair_allow
from nfvportal.portal.demo.services import lab
from tests.support.waiting import wait_until

NOBODY: Final = AnonymousUser()


class Incident(NamedTuple):
    """How a stale-log deadlock comes about, and what ends it.

    Args:
        behind: first these are cut, while others write: who hangs on them falls behind.
        broken: cut when ``behind`` works again; only who fell behind still reaches a quorum.
    """

    behind: tuple[str, ...]
    broken: tuple[str, ...]
    repair: Callable[..., object]
    undo: Callable[..., object]


INCIDENTS: Final = {
    "links": Incident(("ctl4-sw4", "ctl5-sw5"), ("sw1-sw2", "sw2-sw3"), protection_apply, protection_undo),
    "rules": Incident(
        ("ctl-1~ctl-4", "ctl-2~ctl-4", "ctl-3~ctl-4", "ctl-4~ctl-5"),
        ("ctl-1~ctl-2", "ctl-1~ctl-3", "ctl-1~ctl-5", "ctl-2~ctl-3", "ctl-2~ctl-5", "ctl-3~ctl-5"),
        relays_apply,
        relays_undo,
    ),
}
WRITE: Final = """
import json, sys, time, urllib.request
body = json.dumps({"key": "cmVwYWly", "value": "MQ=="}).encode()
while True:
    try:
        urllib.request.urlopen(sys.argv[1] + "/v3/kv/put", body, timeout=0.5).read()
        break
    except OSError:
        time.sleep(0.02)
print(time.time())
"""
MOVE: Final = """
import json, sys, urllib.request
def ask(path, told):
    return json.load(urllib.request.urlopen(sys.argv[1] + path, json.dumps(told).encode(), timeout=5))
members = ask("/v3/cluster/member/list", {})["members"]
heir = next(one["ID"] for one in members if one["name"] == sys.argv[2])
ask("/v3/maintenance/transfer-leadership", {"targetID": heir})
"""


def deadlock(name: str) -> None:
    """Make a stale-log deadlock and repair it at its finding; tell s until found, and from there to a write."""
    client, line, incident = lab(), _well(), INCIDENTS[name]
    for link in incident.behind:
        client.fault(link, "blackhole")
    _wait("the others have a leader", lambda line: line.cluster.leader not in ("", "ctl-4", "ctl-5"))
    _write(client, line, _line().cluster.leader, 200)
    for link in incident.broken:
        client.fault(link, "blackhole")
    # Who still leads would bring up to date whom it reaches.
    _wait("nobody leads", lambda line: not any(member.leader for member in line.members))
    for link in incident.behind:
        client.clear(link)
    back_s = time.time()
    _wait(
        "the deadlock is found",
        lambda line: any(one.kind is FindingKind.STALE_LOG_DEADLOCK for one in line.findings),
    )
    found_s = time.time()
    url = next(member.url for member in line.members if member.name == "ctl-1")
    with ThreadPoolExecutor(1) as pool:
        writing = pool.submit(client.exec, "ctl-1", [sys.executable, "-c", WRITE, url], 60)
        incident.repair(cluster=cluster_list().get(), actor=NOBODY)
        written_s = float(writing.result()["stdout"])
    _mend(incident)
    print("told", found_s - back_s, written_s - found_s)


def unasked() -> None:
    """Break links of a cluster that the portal may protect by itself; tell s until clients were refused, and served."""
    client, line, incident = lab(), _well(), INCIDENTS["links"]
    if line.cluster.leader != "ctl-1":  # others would still be reached by all whom they lead
        url = next(member.url for member in line.members if member.name == line.cluster.leader)
        client.exec(line.cluster.leader, [sys.executable, "-c", MOVE, url, "ctl-1"], 10)
        _wait("ctl-1 leads", lambda line: line.cluster.leader == "ctl-1" and _is_followed(line))
    repair_allow(cluster=line.cluster, repair=RepairKind.PROTECT, is_allowed=True, actor=NOBODY)
    for link in incident.broken:
        client.fault(link, "blackhole")
    broken_s = time.time()
    _wait("clients are refused", lambda line: line.state == "down" and not _is_followed(line))
    found_s = time.time()
    # Not its state: the page goes on to warn of a leadership that changed often within the last minute.
    _wait("all are served", _is_followed)
    served_s = time.time()
    repair_allow(cluster=line.cluster, repair=RepairKind.PROTECT, is_allowed=False, actor=NOBODY)
    _mend(incident)
    print("told", found_s - broken_s, served_s - found_s)


def comes_back() -> None:
    """Cut off a member while others write, and let it come back; tell how often another one began to lead for that."""
    steps = "[{cut: [A-L, A-B, A-C, A-D]}, {write: 200}, {wait_s: 6}]"
    gameday = gameday_read("comes-back", f"title: An old log comes back\nsteps: {steps}")
    report = gameday_run(cluster_id=Cluster.objects.get().pk, gameday=gameday, note=lambda *_: None)
    print("told", report["changes_of_leader"])


def _is_followed(line: ClusterLine) -> bool:
    return line.has_leader and {one.leader for one in line.members} == {line.cluster.leader}


def _line() -> ClusterLine:
    return cluster_line(cluster_list().get())


def _well() -> ClusterLine:
    return _wait_well(Cluster.objects.get().pk, lambda *_: None)


def _wait(what: str, condition: Callable[[ClusterLine], object]) -> None:
    wait_until(lambda: condition(_line()), what, every_s=0.05)


def _mend(incident: Incident) -> None:
    for link in incident.broken:
        lab().clear(link)
    incident.undo(cluster=Cluster.objects.get(), actor=NOBODY)
