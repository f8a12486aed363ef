"""Asks all clusters how they are, keeps the last word of each member, and reports what is an alarm."""

import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from itertools import chain, repeat
from operator import itemgetter
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import prefetch_related_objects
from django.utils import timezone

from apps.cluster.agent.drivers.adapters import ADAPTERS, news_of
from apps.cluster.agent.drivers.reading import cluster_read
from apps.cluster.agent.drivers.values import NOT_POLLED, REPLACED, STRAY, MemberReading, Reading
from apps.cluster.engine.diagnosis import leader_of
from apps.cluster.engine.peer_checks import PortState, check_from
from apps.cluster.engine.prediction import predict
from apps.cluster.engine.recurrence import is_same_leadership, recurring
from apps.cluster.engine.repair_results import report_from
from apps.cluster.engine.values import FindingKind
from apps.cluster.mapping import FRESH_FOR, access_of, host_of, past_of, snapshot_of
from apps.cluster.models import Cluster, ClusterMember, MemberReport
from apps.cluster.selectors import STALE_AFTER, ClusterLine, absent_members, cluster_line, cluster_list
from apps.cluster.services.leader_events import last_seen_leader, leader_event_publish
from apps.cluster.services.member_rows import members_store
from apps.cluster.services.repairs import cluster_repair
from apps.cluster.specs import ROLE, devices_of
from apps.cluster.specs.deployments import SERVER_ROLE, deployment_status
from apps.cluster.specs.p4 import switch_status
from apps.cluster.specs.repair_state import running_attempt
from nfvportal.lab.programs import CLIENT_PORT
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import about_filter
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.demo.services import lab_addresses, lab_started_at
from nfvportal.portal.fleet.southbound.quota import Quota
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import DesiredState
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.web.live.publish import publish

CLUSTERS_AT_ONCE: Final = 16
CHANGES_KEPT: Final = 50
HEIR_FOR: Final = timedelta(seconds=15)
LAB_STARTUP: Final = timedelta(seconds=60)
# How long a replaced member stays listed when no response has the member list, and so none shows its removal.
REPLACED_KEPT_FOR: Final = timedelta(minutes=10)
IN_LAB: Final = "it runs in the lab, and its agent is not reporting"
READ: Final = (
    "read_at", "problems", "leader", "leader_term", "leader_since", "leader_changes", "heir", "heir_at",
    "failing_since", "reported_id",
)  # fmt: skip
_LOCK: Final = 0x636C  # "cl", apart from other advisory locks
# Cluster -> seconds that may go into looking at it at once: one whose members flap must leave workers to alarms and
# desired states. ``clusters_read`` makes up for looks left out.
_look_s: defaultdict[int, Quota] = defaultdict(lambda: Quota(rate=0.2, burst=5.0))
TOLD = ("name", "url", "is_learner", "problem", "term", "log_index", "leader", "hears", "refuses", "shards")


@dataclass(frozen=True, slots=True)
class Cause:
    """A cause of alarm."""

    kind: str
    key: str
    subject: str
    words: str


def reports_take(*, device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Take what the agent of a device with members says last; when it is news, look at the cluster at once.

    Taken is only what the device was asked for: no device can speak for another's member.
    """
    state = DesiredState.objects.filter(device_id=device_id, role=ROLE).first()
    asked = {(one["number"], one["url"]) for one in ((state and state.spec) or {}).get("clusters", ())}
    names = ("at_s", "cluster", "url", "told", "paths")
    newer = [
        chain(columns.get(name, ()), repeat({})) for name in ("checks", "detours")
    ]  # older agents send none
    rows = [
        row
        for row in zip(*(columns.get(name, ()) for name in names), *newer, strict=False)
        if row[1:3] in asked
        and isinstance(row[0], int | float)
        and isinstance(row[3], dict | str)
        and row[3] != NOT_POLLED
        and all(isinstance(value, dict) for value in row[4:])
    ]
    series = defaultdict(list)
    for at_s, number, url, told, paths, checks, detours in sorted(rows, key=itemgetter(0)):
        at = min(datetime.fromtimestamp(at_s, UTC), timezone.now())
        series[number].append(
            MemberReport(
                cluster_id=number,
                device_id=device_id,
                url=url,
                told=told,
                paths=paths,
                checks=checks,
                detours=detours,
                at=at,
            )
        )
    for number, reports in series.items():
        if _report_store(reports):
            cluster_look(cluster_id=number)
            publish("clusters", "changed", {})


def _report_store(reports: Sequence[MemberReport]) -> bool:
    """Store the last report, with the outages in all, unless a newer one is there; return whether it is news."""
    report = reports[-1]
    with transaction.atomic():
        cluster = Cluster.objects.select_for_update().filter(pk=report.cluster_id).first()
        known = MemberReport.objects.filter(cluster=report.cluster_id, device=report.device_id).first()
        if cluster is None or (known is not None and known.at >= report.at):
            return False
        report.falls = _falls(known or reports[0], reports)
        is_news = (
            known is None
            or report.at - known.at > FRESH_FOR  # until now its member counted as silent
            or report.falls != known.falls
            or _news(cluster.kind, known) != _news(cluster.kind, report)
        )
        report.pk = known.pk if known else None
        report.changed_at = known.changed_at if known and not is_news else timezone.now()
        report.save(force_update=known is not None)
        if bool(report.detours) != bool(known and known.detours):  # its agent was updated
            devices_mark([report.device_id])
    return is_news


def _falls(known: MemberReport, reports: Sequence[MemberReport]) -> dict[str, list[float]]:
    """Return when the path from each peer went down, up to the last report."""
    falls, previous = dict(known.falls), known
    for report in (one for one in reports if one.at > known.at):
        for peer in report.paths.keys() & previous.paths.keys():
            if _is_down(report, peer) and not _is_down(previous, peer):
                falls[peer] = [*falls.get(peer, ()), report.at.timestamp()][-CHANGES_KEPT:]
        previous = report
    return {peer: moments for peer, moments in falls.items() if peer in reports[-1].paths}


def _is_down(report: MemberReport, peer: str) -> bool:
    """An open peer port outranks lost UDP probes, and a refusal shows that the network works too."""
    word, check = report.paths[peer], check_from(report.checks.get(peer))
    if check.tcp in (None, PortState.PENDING):
        return isinstance(word, list) and word[:1] == ["down"]
    return check.tcp not in (PortState.OPEN, PortState.REFUSED)


def _news(kind: str, report: MemberReport) -> object:
    """Return what of a report means something new; round-trip times and the log change all the time."""
    heard = {peer: word[:2] if isinstance(word, list) else None for peer, word in report.paths.items()}
    status = news_of(kind, report.url, report.told)
    return report.url, status, heard, report.checks, report.detours, report_from(report.told)


def cluster_look(*, cluster_id: int) -> None:
    """Read one cluster now; what agents report meanwhile is looked at before this ends, by whoever is at it."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_try_advisory_lock(%s, %s)", [_LOCK, cluster_id % 2**31])
        if cursor.fetchone() != (True,):
            return
        try:
            started, quota = None, _look_s[cluster_id]
            while not quota.take(0.0, began_s := time.monotonic()) and (
                started is None
                or MemberReport.objects.filter(cluster_id=cluster_id, changed_at__gt=started).exists()
            ):
                started = timezone.now()
                cluster = cluster_list().filter(pk=cluster_id).first()
                if cluster is None:
                    return
                # Who did not answer the portal is asked again by ``clusters_read``: waiting for it would cost seconds.
                silent = {member.url: member.problem for member in cluster.members.all() if member.problem}
                silent |= cluster.problems
                reading_store(cluster=cluster, reading=_read(cluster, silent))
                now_s = time.monotonic()
                quota.take(now_s - began_s, now_s)
        finally:
            cursor.execute("SELECT pg_advisory_unlock(%s, %s)", [_LOCK, cluster_id % 2**31])


def clusters_read() -> None:
    """Ask all side by side, so that one that is silent holds up no other; nothing but the asking runs in threads."""
    clusters = list(cluster_list())
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        readings = {cluster: pool.submit(_read, cluster) for cluster in clusters}
        owners = {future: cluster for cluster, future in readings.items()}
        for_each(
            (owners[future] for future in as_completed(owners)),
            lambda cluster: reading_store(cluster=cluster, reading=readings[cluster].result()),
            task="cluster.read",
        )


def reading_store(*, cluster: Cluster, reading: Reading) -> None:
    """Store a reading, unless the cluster was deleted or its endpoints changed meanwhile.

    Args:
        cluster: the row as it was when the reading began.
    """
    with transaction.atomic():
        row = Cluster.objects.select_for_update().filter(pk=cluster.pk, endpoints=cluster.endpoints).first()
        if row is None:
            return
        before, previous_leader = _shown(row), last_seen_leader(row)
        now, places, is_overtaken = timezone.now(), _places(row), row.read_at != cluster.read_at
        members_store(row, reading, now, is_overtaken=is_overtaken)
        if _places(row) != places:  # each member's agent shall know the others
            devices_mark(devices_of(row))
        _former_agents_forget(cluster, now)
        prefetch_related_objects([row], "members", "reports")
        if row.read_at and now - row.read_at > STALE_AFTER:
            _change_note(row, row.read_at, None, None)
        row.read_at, row.reported_id = now, reading.cluster_id or row.reported_id
        members = list(row.members.all())
        failing = {*row.endpoints} - {member.url for member in members if not member.problem}
        row.problems = {url: why for url, why in reading.problems.items() if url in failing}
        _leader_note(row, members, now)
        leader_event_publish(row, previous_leader, members)
        if row.heir and row.heir_at and (row.leader == row.heir or now - row.heir_at > HEIR_FOR):
            row.heir, row.heir_at = "", None
            devices_mark(devices_of(row))
        if row.relays:  # those over a member that fell silent rest until it is back
            devices_mark(devices_of(row))
        line, was_failing = cluster_line(row), row.failing_since is not None
        row.failing_since = (row.failing_since or now) if line.state == "down" else None
        row.save(update_fields=READ)
        if not _awaits_lab(row, members, now):
            _alarms_compare(line)
        # The diagnosis of a failure also changes as time passes.
        if (
            was_failing
            or row.failing_since
            or _shown(row) != before
            or _lately(cluster, now) != _lately(cluster, cluster.read_at or now)
        ):
            transaction.on_commit(lambda: publish("clusters", "changed", {}), robust=True)
    cluster_repair(cluster_id=cluster.pk)


def _former_agents_forget(cluster: Cluster, now: datetime) -> None:
    """Delete stale reports of devices that no longer monitor the cluster: no newer ones are due."""
    stale = {report.device_id for report in cluster.reports.all() if now - report.at > FRESH_FOR}
    if stale and (former := stale - devices_of(cluster)):
        cluster.reports.filter(device__in=former).delete()


def _read(cluster: Cluster, silent: Mapping[str, str] | None = None) -> Reading:
    oldest = timezone.now() - FRESH_FOR
    rows = cluster.members.all()
    # On this machine's own network, the lab's addresses may belong to other hosts.
    etcd_urls = (f"http://{address}:{CLIENT_PORT}" for address in lab_addresses())
    in_lab = [*_lab_endpoints(cluster), *etcd_urls] if _lab_endpoints(cluster) else []
    unpolled = {**dict.fromkeys(in_lab, IN_LAB), **(silent or {})}
    reports = [report for report in cluster.reports.all() if report.at > oldest]
    told = unpolled | {report.url: report.told for report in reports}
    # A problem that is only carried over must not outrank a response that arrives meanwhile.
    observed_at_s = dict.fromkeys(unpolled, oldest.timestamp()) | {
        one.url: _polled_at_s(one) for one in reports
    }
    known = [
        MemberReading(row.member_id, row.name, row.url, row.is_learner, address=row.address)
        for row in rows
        if not (
            row.problem.startswith(REPLACED)
            and row.answered_at
            and oldest - row.answered_at > REPLACED_KEPT_FOR
        )
    ]
    reading = cluster_read(
        cluster.endpoints,
        access_of(cluster),
        known,
        told,
        kind=cluster.kind,
        tries_writes=cluster.tries_writes or running_attempt(cluster) is not None,
        cluster_id=cluster.reported_id,
    )
    return replace(reading, observed_at_s={**observed_at_s, **reading.observed_at_s})


def _polled_at_s(report: MemberReport) -> float:
    """Return when the agent polled its member; it repeats that response until the next one."""
    age_s = report.told.get("age_s") if isinstance(report.told, dict) else None
    is_valid = isinstance(age_s, int | float) and 0 <= age_s <= STALE_AFTER.total_seconds()
    return report.at.timestamp() - (report.told["age_s"] if is_valid else 0.0)


def _lab_endpoints(cluster: Cluster) -> list[str]:
    return [url for url in cluster.endpoints if host_of(url) in lab_addresses(SERVER_ROLE)]


def _awaits_lab(row: Cluster, members: Sequence[ClusterMember], now: datetime) -> bool:
    """Whether a cluster runs in a lab that is not up yet: it starts with the portal, and its agents a little later."""
    if not _lab_endpoints(row):
        return False
    started_at = lab_started_at()
    if started_at is None:
        return True
    if now - started_at > LAB_STARTUP:
        return False
    have_answered = all(member.answered_at and member.answered_at > started_at for member in members)
    has_led = any(leader and at_s > started_at.timestamp() for at_s, leader, _ in row.leader_changes)
    return not (have_answered and has_led)


def _shown(row: Cluster) -> object:
    return (
        row.read_at is None,
        row.problems,
        row.leader,
        row.leader_term,
        list(row.members.values_list(*TOLD)),
    )


def _lately(cluster: Cluster, at: datetime) -> object:
    """Return what expires without anything new: findings about the past, and paths."""
    snapshot = snapshot_of(cluster, at)
    return snapshot and ([*recurring(snapshot, past_of(cluster), at.timestamp())], snapshot.paths)


def _places(row: Cluster) -> set[tuple[str, str, str]]:
    return {*row.members.values_list("name", "url", "address")}


def _leader_note(row: Cluster, members: Sequence[ClusterMember], now: datetime) -> None:
    """Note who leads, as the engine sees it. While nobody answers, that is not known."""
    answering = [member for member in members if not member.problem]
    if not answering:
        return _change_note(row, now, None, None)
    claims = [(member.term or 0, member.leader) for member in answering if member.leader]
    if snapshot := snapshot_of(row, now):
        leader = leader_of(snapshot, predict(snapshot)) or ""
    else:
        leader = max(claims, default=(0, ""))[1]
    term = max((term for term, name in claims if term and name == leader), default=None)
    if term is None and leader and leader == row.leader:
        term = row.leader_term  # OVSDB tells its term only to an agent
    if term is not None and any(
        term < (newer or 0) and now.timestamp() - at_s < FRESH_FOR.total_seconds()
        for at_s, _, newer in row.leader_changes
    ):
        return None  # from members whose status predates the last election; a restored cluster outlasts this
    if not is_same_leadership((row.leader, row.leader_term), (leader, term)):
        # A term has one leader, so a gap in the reports does not end its leadership.
        known = (at_s for at_s, *was in row.leader_changes if leader and term and was == [leader, term])
        row.leader_since = datetime.fromtimestamp(next(known, now.timestamp()), UTC)
    row.leader, row.leader_term = leader, term
    return _change_note(row, now, leader, term)


def _change_note(row: Cluster, at: datetime, leader: str | None, term: int | None) -> None:
    """Add who leads from now on to what is kept, unless it was so before."""
    if [change[1:] for change in row.leader_changes[-1:]] != [[leader, term]]:
        row.leader_changes = [*row.leader_changes[1 - CHANGES_KEPT :], [at.timestamp(), leader, term]]


def _alarms_compare(line: ClusterLine) -> None:
    """Report what is wrong and clear what is no more, also of members that were removed."""
    row = line.cluster
    causes = {(cause.kind, cause.key): cause for cause in _causes(line)}
    known = Alarm.objects.filter(about_filter(f"cluster:{row.pk}"), kind__startswith="cluster.", lasts=True)
    for kind, key in set(known.values_list("kind", "key")) - causes.keys():
        alarm_clear(kind=kind, key=key)
    for cause in causes.values():
        alarm_report(kind=cause.kind, key=cause.key, subject=cause.subject, words=cause.words)


def _causes(line: ClusterLine) -> Iterator[Cause]:
    """Yield a cluster that refuses clients, and members that do not answer; all of them silent are one cause."""
    row, members = line.cluster, line.members
    key = f"cluster:{row.pk}"
    switch = switch_status(row.deployment) if hasattr(row, "deployment") else None
    if switch and switch.state == "failed":
        yield Cause("cluster.p4_failed", key, row.name, f"{switch.device.name}: {switch.detail}.")
    if hasattr(row, "deployment") and (errors := deployment_status(row.deployment).snapshot_errors):
        yield Cause("cluster.snapshots_failing", key, row.name, f"{'; '.join(errors)}.")
    silent = [member for member in members if member.problem]
    if split := [finding.says for finding in line.findings if finding.kind is FindingKind.SPLIT_BRAIN]:
        yield Cause("cluster.split_brain", key, row.name, split[0])
    says = {finding.kind: finding.says for finding in line.findings}
    if words := says.get(FindingKind.RELAYED_PATH):
        yield Cause("cluster.link_relayed", key, row.name, words)
    if words := says.get(FindingKind.PARTIAL_PARTITION):  # members that restart are its symptom
        yield Cause("cluster.partial_partition", key, row.name, words)
        return
    if len(silent) == len(members) and FindingKind.NO_QUORUM not in says:
        whys = "; ".join(sorted({member.problem for member in members} or set(row.problems.values())))
        words = f"No member responds. It is unknown whether the cluster serves its clients. Cause: {whys}."
        yield Cause("cluster.silent", key, row.name, words)
        return
    urgent = [finding.says for finding in line.findings if finding.is_urgent and finding.says not in split]
    if FindingKind.NO_QUORUM in says or (not row.leader and ADAPTERS[row.kind].tells_leader):
        words = (
            "No responding member reports a leader, so client requests fail. Restore the unreachable members."
        )
        yield Cause("cluster.no_leader", key, row.name, urgent[0] if urgent else words)
    elif urgent:
        kind = "cluster.writes_failing" if _accepts_no_writes(line) else "cluster.clients_refused"
        yield Cause(kind, key, row.name, " ".join(urgent))
    if words := absent_members(row):
        yield Cause("cluster.member_silent", f"{key}/absent", row.name, words)
    for member in silent:
        if not (split and member.problem == STRAY):
            words = f"{member.url or 'No address'}: {member.problem}."
            yield Cause("cluster.member_silent", f"{key}/{member.pk}", f"{member.name} of {row.name}", words)


def _accepts_no_writes(line: ClusterLine) -> bool:
    kinds = FindingKind.WRITES_REFUSED, FindingKind.LEADERLESS_MEMBER
    failing = {name for finding in line.findings if finding.kind in kinds for name in finding.members}
    return all(member.name in failing or member.problem or member.is_learner for member in line.members)
