"""Verifies a repair: confirms that the members accept writes again, or names the obstacle."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict, replace
from datetime import datetime
from typing import Final

from django.db import transaction
from django.utils import timezone

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.engine.diagnosis import listed
from apps.cluster.engine.repair_results import Attempt, Outcome, RepairReport, relay_obstacle
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import Pair, PathState
from apps.cluster.mapping import SWITCH_ROLE, relay_rows, relayed
from apps.cluster.models import Cluster
from apps.cluster.selectors import ClusterLine, cluster_line, cluster_list
from apps.cluster.services.clusters import clusters_announce
from apps.cluster.specs import ROLE, devices_of
from apps.cluster.specs.repair_state import attempt_of, last_reports, repair_reports, running_attempt
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.events.words import severity_of
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import DesiredState

TIMEOUT_MIN_S: Final = 15.0
TIMEOUT_MAX_S: Final = 600.0
TIMEOUT_ELECTIONS: Final = 10
# Stale or missing data does not show that a repair has failed, so fresh data is awaited for this many timeouts.
UNKNOWN_TIMEOUTS: Final = 4
NO_RESULT: Final = "no test write has completed"


def verification_start(*, cluster_id: int, kind: RepairKind) -> None:
    """Begin to verify a repair. A change to a cluster that serves all clients is no repair."""
    with transaction.atomic():
        cluster = cluster_list().select_for_update().get(pk=cluster_id)
        line, previous = cluster_line(cluster), attempt_of(cluster)
        if line.state != "down":
            return
        names = [member.name for member in line.members]
        cut = {name: [peer for peer in names if _is_cut(line, (name, peer))] for name in names}
        if previous and (previous.outcome, previous.kind, previous.cut) == (Outcome.VERIFYING, kind, cut):
            return
        election_s = max(member.election_timeout_ms or 0 for member in line.members) / 1000
        moving_s = ADAPTERS[cluster.kind].moves_within_s if kind is RepairKind.MOVE_LEADER else 0.0
        timeout_s = min(max(TIMEOUT_MIN_S, TIMEOUT_ELECTIONS * election_s, moving_s), TIMEOUT_MAX_S)
        attempt = Attempt(kind, timezone.now().timestamp(), timeout_s, cut)
        if previous and previous.outcome is not Outcome.VERIFIED:
            attempt = replace(attempt, failed_at_s=previous.failed_at_s, failed_hubs=previous.failed_hubs)
        _store(cluster, attempt)


def verification_cancel(*, cluster_id: int, kind: RepairKind) -> None:
    """Stop verifying a repair that was undone."""
    with transaction.atomic():
        cluster = Cluster.objects.select_for_update().get(pk=cluster_id)
        if (attempt := running_attempt(cluster)) and attempt.kind is kind:
            _store(cluster, None)


def verification_advance(*, cluster_id: int) -> None:
    """Conclude the running verification if writes are back, a relay is obstructed, or the time is up."""
    with transaction.atomic():
        running = cluster_list().select_for_update().filter(last_repair__outcome=Outcome.VERIFYING.value)
        cluster = running.filter(pk=cluster_id).first()
        if cluster is None or (attempt := attempt_of(cluster)) is None:
            return
        now = timezone.now()
        line, agents = cluster_line(cluster, attempt.started_at_s), repair_reports(cluster, now)
        reports = {name: report for name, report in agents.items() if report and report.id == attempt.id}
        writes, elapsed_s = _writes(line, attempt, agents), now.timestamp() - attempt.started_at_s
        is_serving = line.state in ("up", "degraded")
        if is_serving and not any(writes.values()):
            _conclude(
                cluster,
                replace(attempt, outcome=Outcome.VERIFIED, message=_success(line, writes, elapsed_s)),
                now,
            )
            return
        lacks_data = line.state == "unknown" or (is_serving and {*writes.values()} <= {"", NO_RESULT})
        is_overdue = elapsed_s > attempt.timeout_s * (UNKNOWN_TIMEOUTS if lacks_data else 1)
        relays = relayed(cluster) if attempt.kind is RepairKind.RELAY and line.state == "down" else {}
        dead = {pair: relay_obstacle(pair, relays, reports) for pair in relays if _is_cut(line, pair)}
        if not is_overdue and not (dead and all(dead.values())):
            return
        causes = [*filter(None, dead.values())] or [*_causes(line, attempt, writes, reports)]
        if dead:
            _relays_roll_back(cluster, {pair: hub for pair, hub in relays.items() if pair not in dead})
            causes.append("The relays that did not work were removed.")
        hubs = sorted({relays[pair] for pair in dead})
        failed = replace(
            attempt,
            outcome=Outcome.FAILED,
            message=" ".join(dict.fromkeys(causes)),
            failed_at_s={**attempt.failed_at_s, attempt.kind.value: now.timestamp()},
            failed_hubs=[*(hub for hub in attempt.failed_hubs if hub not in hubs), *hubs],
        )
        _conclude(cluster, failed, now)


def _is_cut(line: ClusterLine, pair: Pair) -> bool:
    return PathState.DOWN in (line.paths.get(pair), line.paths.get(pair[::-1]))


def _writes(line: ClusterLine, attempt: Attempt, agents: Mapping[str, RepairReport | None]) -> dict[str, str]:
    """Return why the test write failed, or an empty string, for each member on which one can be made."""
    if ADAPTERS[line.cluster.kind].write is None:
        return {}
    writes, reports = {}, last_reports(line.cluster)
    for member in (one for one in line.members if not one.problem and not one.is_learner):
        error: str | None
        if (last := reports.get(member.name)) and (last.id, last.write_error) == (attempt.id, ""):
            error = ""
        elif member.name not in agents:  # the portal writes when it polls
            is_tested = member.leader and member.answered_at and member.answered_at > attempt.started_at
            error = member.refuses if is_tested else None
        elif report := agents[member.name]:
            error = report.write_error if report.id == attempt.id else None
        else:
            continue
        writes[member.name] = NO_RESULT if error is None else error
    return writes


def _success(line: ClusterLine, writes: Mapping[str, str], elapsed_s: float) -> str:
    if not writes:
        return f"The members reported recovery after {elapsed_s:.1f} s. Writes were not tested."
    message = f"Writes to {listed([*writes])} were confirmed after {elapsed_s:.1f} s."
    untested = [one.name for one in line.members if one.name not in writes and not one.is_learner]
    return f"{message} Not tested: {listed(untested)}." if untested else message


def _causes(
    line: ClusterLine, attempt: Attempt, writes: Mapping[str, str], reports: Mapping[str, RepairReport]
) -> Iterator[str]:
    """Yield what is known about a repair that has timed out."""
    yield f"Recovery was not confirmed within {attempt.timeout_s:.0f} s."
    role = SWITCH_ROLE if attempt.kind is RepairKind.PROTECT else ROLE
    states = DesiredState.objects.filter(device__in=devices_of(line.cluster), role=role)
    for state in states.select_related("device").defer("spec"):
        if state.applied_ok is False:
            yield f"{state.device.name} could not apply the repair: {state.applied_error[:300]}."
        elif not state.is_converged and state.device.status == "offline":
            yield f"The agent of {state.device.name} is offline."
    if line.state in ("down", "unknown"):
        yield next((finding.says for finding in line.findings if finding.is_urgent), line.sentence)
    else:
        yield from (f"On {name}, {error}." for name, error in writes.items() if error)
    for name, report in reports.items():
        if report.reset_error:
            yield f"Stalled connections on {name} could not be reset ({report.reset_error}): restart it."


def _relays_roll_back(cluster: Cluster, working: Mapping[Pair, str]) -> None:
    """Remove the other relays, which would keep their members apart even after the direct path has recovered."""
    before, cluster.relays = cluster.relays, relay_rows(working)
    cluster.save(update_fields=["relays"])
    audit_record(
        actor=None,
        action="cluster.unrelay",
        subject=cluster.name,
        before={"relays": before},
        after={"relays": cluster.relays},
    )


def _conclude(cluster: Cluster, attempt: Attempt, now: datetime) -> None:
    _store(cluster, attempt)
    name = "cluster.repair_verified" if attempt.outcome is Outcome.VERIFIED else "cluster.repair_failed"
    data = {"cluster": cluster.name, "repair": attempt.kind.action, "message": attempt.message}
    event_publish(
        type=name, at_s=now.timestamp(), severity=severity_of(name), subject=cluster.name, data=data
    )


def _store(cluster: Cluster, attempt: Attempt | None) -> None:
    cluster.last_repair = asdict(attempt) if attempt else {}
    cluster.save(update_fields=["last_repair"])
    devices_mark(devices_of(cluster))
    clusters_announce()
