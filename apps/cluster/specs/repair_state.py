"""Reads a cluster's last repair, and which members meet the preconditions of a relay."""

from datetime import datetime
from ipaddress import IPv4Address
from typing import Any

from apps.cluster.engine.repair_results import Attempt, Outcome, RepairReport, report_from
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.mapping import FRESH_FOR
from apps.cluster.models import Cluster


def attempt_of(cluster: Cluster) -> Attempt | None:
    """Return the last repair, if there was one."""
    row = cluster.last_repair
    return (
        Attempt(**row | {"kind": RepairKind(row["kind"]), "outcome": Outcome(row["outcome"])})
        if row
        else None
    )


def running_attempt(cluster: Cluster) -> Attempt | None:
    """Return the repair that is being verified, if any."""
    attempt = attempt_of(cluster)
    return attempt if attempt and attempt.outcome is Outcome.VERIFYING else None


def repair_reports(cluster: Cluster, now: datetime) -> dict[str, RepairReport | None]:
    """Return the members whose agents report; ``None`` where the agent does not verify repairs."""
    names = {member.url: member.name for member in cluster.members.all()}
    return {
        names[report.url]: report_from(report.told)
        for report in cluster.reports.all()
        if report.url in names and now - report.at < FRESH_FOR
    }


def last_reports(cluster: Cluster) -> dict[str, RepairReport | None]:
    """Return ``repair_reports`` of any age: on a busy portal, reports are stale by the time they are stored."""
    names = {member.url: member.name for member in cluster.members.all()}
    reports = sorted(cluster.reports.all(), key=lambda report: report.at)
    return {names[report.url]: report_from(report.told) for report in reports if report.url in names}


def verify_request(cluster: Cluster, member: str) -> dict[str, Any] | None:
    """Return the request for a member's agent; see ``repair_watch.py``. Older agents would reject it."""
    attempt = running_attempt(cluster)
    if attempt is None or last_reports(cluster).get(member) is None:
        return None
    return {"id": attempt.id, "cut": [*attempt.cut.get(member, ())], "for_s": attempt.timeout_s}


def relay_lacks(cluster: Cluster, now: datetime) -> dict[str, str]:
    """Return why each member cannot take part in a relay; empty for one that can."""
    members, reports = cluster.members.all(), repair_reports(cluster, now)
    try:
        for member in members:
            if member.address:
                IPv4Address(member.address)
    except ValueError:
        return {member.name: "all peer addresses must be IPv4 addresses" for member in members}
    lacks = {name: report.cannot_relay if report else "" for name, report in reports.items()}
    return {member.name: lacks.get(member.name, "no agent is reporting") for member in members}


def relay_members(cluster: Cluster, now: datetime) -> list[str]:
    """Return the members that can relay, in order of preference: those that have failed to come last."""
    attempt = attempt_of(cluster)
    rank = {name: place for place, name in enumerate(attempt.failed_hubs if attempt else (), 1)}
    able = [name for name, lack in relay_lacks(cluster, now).items() if not lack]
    return sorted(able, key=lambda name: (rank.get(name, 0), name))
