"""Game days: break the control network of the lab's cluster on purpose, and compare what is found with what is true."""

import sys
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import combinations
from typing import Any, Final

from django.contrib.auth.models import AnonymousUser
from django.utils import timezone

from apps.cluster.engine.diagnosis import diagnose
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind, PathState
from apps.cluster.formats.gameday import LETTERS, GameDay, Link, gamedays
from apps.cluster.mapping import past_of, snapshot_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.protections import protection_undo
from apps.cluster.services.relays import relays_undo
from apps.cluster.services.repairs import repair_carry_out
from nfvportal.common.errors import InvalidInputError
from nfvportal.lab.client import LabClient, LabRefused, LabUnavailable
from nfvportal.portal.demo.services import lab
from nfvportal.portal.jobs.runner import JobHandle

LOOK_EVERY_S: Final = 0.1
FOUND_WITHIN_S: Final = 30.0
ALL_NOTICED_S: Final = 0.5  # members notice a cut one after the other, and half a repair is made anew
REPAIRED_WITHIN_S: Final = 30.0
WELL_WITHIN_S: Final = 60.0
Note = Callable[[float, str], None]
# What a lab may have at rest: etcd 3.4's default is no pre-vote.
AT_REST: Final = frozenset({FindingKind.DANGEROUS_SETTINGS})
WRITE: Final = """
import json, sys, urllib.request
url, count = sys.argv[1] + "/v3/kv/put", int(sys.argv[2])
for number in range(count):
    body = json.dumps({"key": "Z2FtZWRheQ==", "value": "MQ=="}).encode()
    urllib.request.urlopen(url, body, timeout=5).read()
"""


def run(job: JobHandle) -> dict[str, Any]:
    """Run the job ``cluster.gameday``; ``params``: cluster (its number), gameday (a name)."""

    def note(progress_ratio: float, words: str) -> None:
        job.progress(progress_ratio, words)
        job.checkpoint()

    name = job.params["gameday"]
    if name not in gamedays():
        raise InvalidInputError("gameday", f"must be one of {', '.join(gamedays())}")
    try:
        return gameday_run(cluster_id=job.params["cluster"], gameday=gamedays()[name], note=note)
    except (LabUnavailable, LabRefused) as error:
        raise InvalidInputError("lab", str(error)) from error


def gameday_run(*, cluster_id: int, gameday: GameDay, note: Note) -> dict[str, Any]:
    """Carry out a game day, mend everything, and return the report; times are in seconds.

    Returns:
        ``predicted`` and ``found``: the kind that stands first; ``found_after_s`` since the last change of the network;
        ``seen``: everything that was found on the way; ``repaired_after_s``: from the repair until all clients were
        served though the network stayed broken; ``changes_of_leader``: all in all; ``well_after_s``: until the cluster
        was well again once the network was mended.

    Raises:
        InvalidInputError: the cluster is not the lab's, or not well before.
        LabUnavailable, LabRefused: there is no lab, or it would not.
    """
    client = lab()
    line = _wait_well(cluster_id, note)
    names = _names(line)
    nodes = {node["name"] for node in client.status()["nodes"]}
    if len(names) != len(LETTERS) or not nodes.issuperset(names.values()):
        raise InvalidInputError(
            "cluster", "must be the lab's five-member cluster: start with --topology control"
        )
    began_s = time.time()  # what game days before broke is not found again
    broken: set[str] = set()
    seen: list[tuple[float, str]] = []
    repaired_after_s: float | None = None
    try:
        changed_s, predicted = _play(client, line, names, gameday, broken, seen, note)
        note(0.6, "waiting for the finding")
        for_s = FOUND_WITHIN_S if gameday.finds else 0.0
        found = _watch(cluster_id, began_s, seen, for_s, until=gameday.finds)
        if found and gameday.repair:
            note(0.7, f"diagnosed; applying the repair: {gameday.repair.label.lower()}")
            repaired_after_s = _repair(cluster_id, gameday.repair)
    finally:
        for name in broken:
            client.clear(name)
        _undo(line.cluster, gameday.repair)
    mended_s = time.time()
    note(0.8, "faults cleared; waiting for the cluster to recover")
    line = _wait_well(cluster_id, note)
    note(
        1.0,
        "diagnosed and recovered" if found else "not diagnosed" if gameday.finds else "no fault injected",
    )
    return {
        "gameday": gameday.name,
        "title": gameday.title,
        "members": names,
        "expected": gameday.finds and gameday.finds.value,
        "predicted": predicted and predicted.value,
        "found_after_s": found and round(found[0] - changed_s, 2),
        "message": found[1] if found else "",
        "seen": [[round(at_s - changed_s, 2), kind] for at_s, kind in seen],
        "repair": gameday.repair and gameday.repair.value,
        "repaired_after_s": repaired_after_s and round(repaired_after_s, 2),
        "changes_of_leader": len(past_of(line.cluster, began_s).led),
        "well_after_s": round(time.time() - mended_s, 2),
    }


def _play(
    client: LabClient,
    line: ClusterLine,
    names: Mapping[str, str],
    gameday: GameDay,
    broken: set[str],
    seen: list[tuple[float, str]],
    note: Note,
) -> tuple[float, FindingKind | None]:
    """Carry out the steps; return when the network changed last, and what the engine predicted of that."""
    began_s = changed_s = time.time()
    predicted: FindingKind | None = None
    for index, step in enumerate(gameday.steps):
        note(0.1 + 0.4 * index / len(gameday.steps), f"step {index + 1} of {len(gameday.steps)}")
        if step.faults is not None:
            changed_s = _break(client, names, step.faults, broken)
            predicted = _predicted(line, names, step.faults)
        if step.write_count:
            _write(client, line, names["L"], step.write_count)
        _watch(line.cluster.pk, began_s, seen, step.wait_s, until=gameday.finds)
    return changed_s, predicted


def _repair(cluster_id: int, kind: RepairKind) -> float | None:
    """Carry out what is offered until nobody is refused any more; return how many s that took, ``None``: for ever."""
    began_s = time.time()
    time.sleep(ALL_NOTICED_S)
    while time.time() < began_s + REPAIRED_WITHIN_S:
        line = _line(cluster_id, began_s)
        if line.has_leader and not any(finding.is_urgent for finding in line.findings):
            return time.time() - began_s
        for repair in line.repairs:
            if repair.kind is kind:
                with suppress(InvalidInputError):  # it has just ended by itself
                    repair_carry_out(cluster=line.cluster, repair=repair, actor=AnonymousUser())
        time.sleep(LOOK_EVERY_S)
    return None


def _undo(cluster: Cluster, repair: RepairKind | None) -> None:
    if repair is RepairKind.RELAY:
        relays_undo(cluster=cluster, actor=AnonymousUser())
    elif repair is RepairKind.PROTECT:
        protection_undo(cluster=cluster, actor=AnonymousUser())


def _line(cluster_id: int, since_s: float = 0.0) -> ClusterLine:
    return cluster_line(cluster_list().get(pk=cluster_id), since_s)


def _wait_well(cluster_id: int, note: Note) -> ClusterLine:
    """Wait until somebody leads and nothing is wrong now but settings; what was wrong a minute ago does not count."""
    deadline_s = time.monotonic() + WELL_WITHIN_S
    while True:
        line = _line(cluster_id)
        snapshot = snapshot_of(line.cluster, timezone.now())
        findings = diagnose(snapshot) if snapshot else ()
        if line.has_leader and line.paths and not {finding.kind for finding in findings} - AT_REST:
            return line
        if time.monotonic() > deadline_s:
            raise InvalidInputError("cluster", f"is not healthy: {line.sentence}")
        note(0.05, f"waiting for a healthy cluster: {line.sentence}"[:200])
        time.sleep(LOOK_EVERY_S)


def _names(line: ClusterLine) -> dict[str, str]:
    """Return letter -> member."""
    others = sorted(member.name for member in line.members if member.name != line.cluster.leader)
    return dict(zip(LETTERS, [line.cluster.leader, *others], strict=False))


def _break(
    client: LabClient,
    names: Mapping[str, str],
    faults: Mapping[Link, tuple[str, float | None]],
    broken: set[str],
) -> float:
    """Put these faults on the ways between members and mend all others; return when that was done."""
    wanted = {"~".join(sorted(names[letter] for letter in link)): fault for link, fault in faults.items()}
    for name in broken - wanted.keys():
        client.clear(name)
    broken.intersection_update(wanted)
    for name, (kind, value) in wanted.items():
        broken.add(name)
        client.fault(name, kind, value)
    return time.time()


def _predicted(
    line: ClusterLine, names: Mapping[str, str], faults: Mapping[Link, tuple[str, float | None]]
) -> FindingKind | None:
    """Return what the engine says of these faults before anything is measured."""
    snapshot = snapshot_of(line.cluster, timezone.now())
    assert snapshot is not None, "the cluster was well"
    states = {"blackhole": PathState.DOWN, "loss": PathState.LOSSY, "flap": PathState.UP}
    paths = {}
    for link in combinations(LETTERS, 2):
        kind, _ = faults.get(frozenset(link), ("", None))
        ends = names[link[0]], names[link[1]]
        paths[ends] = paths[ends[::-1]] = states.get(kind, PathState.UP)
    findings = [one for one in diagnose(replace(snapshot, paths=paths)) if one.kind not in AT_REST]
    return findings[0].kind if findings else None


def _write(client: LabClient, line: ClusterLine, member: str, count: int) -> None:
    """Write keys from the host of a member."""
    url = next(one.url for one in line.members if one.name == member)
    answer = client.exec(member, [sys.executable, "-c", WRITE, url, str(count)], timeout_s=60)
    if answer["exit_code"] != 0:
        raise LabRefused(f"{member} rejected the writes: {answer['stderr'][-200:]}")


def _watch(
    cluster_id: int,
    since_s: float,
    seen: list[tuple[float, str]],
    for_s: float,
    until: FindingKind | None,
) -> tuple[float, str] | None:
    """Look until a kind is found or time is up; return when it was found and what it says, and note all others."""
    deadline_s = time.monotonic() + for_s
    while True:
        for finding in _line(cluster_id, since_s).findings:
            if finding.kind not in AT_REST and finding.kind.value not in {kind for _, kind in seen}:
                seen.append((time.time(), finding.kind.value))
            if finding.kind is until:
                return time.time(), finding.says
        if time.monotonic() >= deadline_s:
            return None
        time.sleep(LOOK_EVERY_S)
