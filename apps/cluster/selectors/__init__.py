"""Reads of ``cluster``."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from itertools import pairwise, permutations
from typing import Any, Final

from django.contrib.auth.models import User
from django.db.models import QuerySet
from django.utils import timezone

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.agent.drivers.values import STRAY
from apps.cluster.charts import Picture, control_picture
from apps.cluster.engine.controllers import controller_findings
from apps.cluster.engine.diagnosis import listed, sentence
from apps.cluster.engine.evidence import CAUSES, Observations, assess
from apps.cluster.engine.incidents import INCIDENTS, active_detours
from apps.cluster.engine.outlook import Outlook, outlook
from apps.cluster.engine.repair_results import Attempt
from apps.cluster.engine.repairs import CARRIED_OUT, Repair, RepairKind, repairs
from apps.cluster.engine.routes.fallback import with_fallback
from apps.cluster.engine.routes.harmful_cuts import without_links
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.values import Finding, FindingKind, Pair, PathState, Snapshot
from apps.cluster.mapping import (
    SWITCH_ROLE,
    control_wiring,
    lasting_detour_reports,
    observations_of,
    past_of,
    protected_routes,
    relayed,
    relays_in_force,
    snapshot_of,
)
from apps.cluster.models import Cluster, ClusterMember, Protection
from apps.cluster.specs import probe_port
from apps.cluster.specs.fallback import FallbackStatus, fallback_status
from apps.cluster.specs.prepared_relays import DetourLine, detour_lines, detour_problems
from apps.cluster.specs.repair_state import attempt_of, relay_lacks, relay_members, running_attempt
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.time_axis import Span
from nfvportal.lab.client import LabUnavailable
from nfvportal.portal.alarms.selectors import alarm_list, alarm_spans
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.demo.services import lab, lab_links
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState, Device

STALE_AFTER: Final = timedelta(seconds=30)
POLL_OVERDUE_AFTER: Final = timedelta(seconds=12)  # two missed polls
STATES: Final = ("down", "unknown", "degraded", "up")  # worst first
REPAIR_SHOWN_FOR: Final = timedelta(minutes=10)
PAST_MINUTES: Final = 60
EVENTS_READ: Final = 500
SAME_FALL_S: Final = 2.0  # members notice one cut at different moments
LINK_EVENTS: Final = {
    "lab.fault_started": True,
    "lab.fault_cleared": False,
    "cluster.link_avoided": True,
    "cluster.link_readmitted": False,
}
CHANGES: Final = {
    "cluster.cluster_create": "cluster added",
    "cluster.cluster_update": "cluster edited",
    "cluster.cluster_delete": "cluster deleted",
    "cluster.allow": "automatic repairs changed",
    "cluster.leader_move": "leadership transferred",
    "cluster.relay": "relays enabled",
    "cluster.unrelay": "relays removed",
    "cluster.protect": "protection applied",
    "cluster.unprotect": "protection removed",
}


@dataclass(frozen=True, slots=True)
class ClusterLine:
    """A cluster as people read it.

    Args:
        paths: how packets fare between voting members; empty where nobody probes.
        repairs: what helps, least disruptive first.
        problems: what is wrong with entered endpoints that no member stands for.
    """

    cluster: Cluster
    members: Sequence[ClusterMember]
    state: str
    sentence: str
    findings: Sequence[Finding]
    paths: Mapping[Pair, PathState]
    repairs: Sequence[Repair]
    problems: Sequence[tuple[str, str]]

    @property
    def has_leader(self) -> bool:
        """Whether somebody leads as far as is known now."""
        return bool(self.cluster.leader) and self.state != "unknown"

    @property
    def failing(self) -> dict[str, str]:
        """Member name -> the worst finding that makes its clients' requests fail."""
        urgent = [finding for finding in reversed(self.findings) if finding.is_urgent]
        return {name: finding.kind.label for finding in urgent for name in finding.members}

    @property
    def label(self) -> str:
        """The state as pages show it: a cluster whose leader still serves clients is only partly down."""
        is_serving = self.has_leader and self.cluster.leader not in self.failing
        kinds = (FindingKind.OSCILLATING_LEADERSHIP, *INCIDENTS)
        is_stable = all(finding.kind not in kinds for finding in self.findings)
        return (
            "partly down"
            if self.state == "down" and self.failing and is_serving and is_stable
            else self.state
        )

    @property
    def responding_count(self) -> int:
        """How many members responded to the last poll."""
        return sum(not member.problem for member in self.members)

    @property
    def may_lead_longer(self) -> bool:
        """Whether nobody looked just before the leader was seen first."""
        since, changes = self.cluster.leader_since, self.cluster.leader_changes
        at = next((at for at, each in enumerate(changes) if since and each[0] == since.timestamp()), None)
        return not changes or (at is not None and (at == 0 or changes[at - 1][1] is None))

    @property
    def tells_leader(self) -> bool:
        """Whether members of this kind say who leads."""
        return ADAPTERS[self.cluster.kind].tells_leader

    @property
    def automatic(self) -> list[tuple[RepairKind, bool]]:
        """The repairs that the portal can apply, and whether it may do so automatically."""
        return [(kind, kind in self.cluster.automatic) for kind in carried_out(self.cluster)]

    @property
    def relay_warning(self) -> str:
        """What clients of this kind of cluster suffer when a relay starts."""
        return ADAPTERS[self.cluster.kind].relay_warning

    @property
    def relays(self) -> list[list[str]]:
        """The portal's relays and the detours in use, each as two members and the one that forwards."""
        detours = active_detours(lasting_detour_reports(self.cluster, timezone.now()))
        return [*self.cluster.relays, *([*link, hub] for link, hub in detours.items())]

    @property
    def detours(self) -> list[DetourLine]:
        """The prepared relays."""
        return detour_lines(self.cluster, timezone.now())

    @property
    def detour_problems(self) -> list[str]:
        """What keeps relays from being prepared."""
        return detour_problems(self.cluster, timezone.now())

    @property
    def shards(self) -> list[tuple[str, str]]:
        """Each shard with the leader that most responding members name; empty if none does."""
        named: dict[str, list[str]] = {}
        for member in self.members:
            for shard, leader in member.shards.items():
                named.setdefault(shard, []).extend([leader] if leader and not member.problem else [])
        return [
            (shard, max(leaders, key=leaders.count, default="")) for shard, leaders in sorted(named.items())
        ]

    @property
    def last_repair(self) -> Attempt | None:
        """The last repair and its result."""
        return attempt_of(self.cluster)

    @property
    def recent_repair(self) -> Attempt | None:
        """The last repair, if it is recent or was made during the current outage."""
        attempt, now = self.last_repair, timezone.now()
        since = min(now - REPAIR_SHOWN_FOR, self.cluster.failing_since or now)
        return attempt if attempt and attempt.started_at >= since else None

    @property
    def why_no_relay(self) -> str:
        """The unmet preconditions of a relay, if a path is cut and none is offered."""
        kinds = {repair.kind for repair in self.repairs}
        if RepairKind.RELAY in kinds or RepairKind.MEND_PATHS not in kinds:
            return ""
        lacks = relay_lacks(self.cluster, timezone.now())
        return "; ".join(
            f"{lack} ({', '.join(name for name in lacks if lacks[name] == lack)})"
            for lack in sorted({*lacks.values()} - {""})
        )

    @property
    def protection(self) -> "ProtectionLine | None":
        """What protects the cluster now; asked of the database when it is needed."""
        return protection_line(self.cluster)

    @property
    def matrix(self) -> list[tuple[str, list[tuple[str, str]]]]:
        """Who reaches whom: a row for each member that sends, with the state to each other one in order."""
        relays = {pair for one, other, _ in self.relays for pair in ((one, other), (other, one))}
        states = {
            pair: "relayed" if pair in relays and state is PathState.UP else state.value
            for pair, state in self.paths.items()
        }
        names = list(dict.fromkeys(name for pair in states for name in pair))
        return [(start, [(end, states.get((start, end), "")) for end in names]) for start in names]


@dataclass(frozen=True, slots=True)
class ProtectionLine:
    """A protection as people read it.

    Args:
        switch_count: so many switches should carry the routes; ``ready_count`` say that they do.
        outdated: why it should be planned again; empty: it should not.
    """

    protection: Protection
    switch_count: int
    ready_count: int
    outdated: str

    @property
    def fallback(self) -> FallbackStatus:
        """The state of fallback routing."""
        return fallback_status(self.protection)


def protection_line(cluster: Cluster) -> ProtectionLine | None:
    """Return what protects a cluster; ``None``: nothing."""
    protection = Protection.objects.filter(cluster=cluster).first()
    if protection is None:
        return None
    outdated = ""
    try:
        if control_wiring(cluster).row() != protection.network:
            outdated = "The members or the inventory have changed since it was planned"
    except InvalidInputError as error:
        outdated = f"The {error.field} {error.limit}"
    states = DesiredState.objects.filter(device__in=[*protection.specs], role=SWITCH_ROLE).defer("spec")
    return ProtectionLine(
        protection, len(protection.specs), sum(one.is_converged for one in states), outdated
    )


def cluster_list() -> QuerySet[Cluster]:
    """Return all clusters with their members."""
    return Cluster.objects.prefetch_related("members", "reports", "deployment__members__device")


def cluster_line(cluster: Cluster, since_s: float = 0.0) -> ClusterLine:
    """Say how a row of ``cluster_list`` is. What happened before ``since_s``, epoch seconds, does not count."""
    members = list(cluster.members.all())
    findings: tuple[Finding, ...] = ()
    offers: tuple[Repair, ...] = ()
    now = timezone.now()
    snapshot = snapshot_of(cluster, now)
    if cluster.read_at is None:
        state, words = "unknown", "Waiting for the first poll, which takes a few seconds."
    elif timezone.now() - cluster.read_at > STALE_AFTER:
        state, words = (
            "unknown",
            "The cluster has not been polled recently. Check that the portal's workers are running.",
        )
        snapshot = None
    elif not members:
        state, words = "unknown", "No endpoint has returned a member list."
    elif snapshot is None:
        state = "up" if cluster.leader else "down"
        words = f"Leader: {cluster.leader or 'none'}. Clusters of this size are not diagnosed."
    else:
        seen = replace(
            observations_of(cluster, now),
            probe_port=probe_port(cluster),
            relays=_settled_relays(cluster, now),
        )
        # A deployment's revision is the time of its last change, which may have restarted members on purpose.
        since_s = max(since_s, cluster.deployment.revision) if hasattr(cluster, "deployment") else since_s
        findings = assess(snapshot, seen, past_of(cluster, since_s), now.timestamp())
        if not ADAPTERS[cluster.kind].is_raft:
            findings = tuple(controller_findings(findings))
        state, words = _state(members, findings), sentence(snapshot, findings)
        if state == "up" and not snapshot.tells_leader and PathState.DOWN in snapshot.paths.values():
            state = "degraded"  # without a known leader, any cut may affect clients
        if state == "up" and (absent := absent_members(cluster)):
            state, words = "degraded", f"{cluster.leader} is the leader. {absent}"
        if stale := _why_stale(seen, state, now - cluster.read_at):
            state, words = "unknown", stale
            findings = tuple(finding for finding in findings if not finding.is_urgent)
        offers = _offers(cluster, snapshot, findings)
    known = {member.url for member in members}
    if members and hasattr(cluster, "deployment"):
        known |= {*cluster.endpoints}
    problems = [(url, why) for url, why in cluster.problems.items() if url not in known]
    return ClusterLine(cluster, members, state, words, findings, _paths(snapshot), offers, problems)


def absent_members(cluster: Cluster) -> str:
    """Describe the devices of a deployment that are no members yet, as after a restore; empty if there are none."""
    addresses = {member.address for member in cluster.members.all()}
    if not addresses or not hasattr(cluster, "deployment"):
        return ""
    names = [one.device.name for one in cluster.deployment.members.all() if one.address not in addresses]
    advice = "Start their agents, or replace them on the deployment's page."
    return f"These devices have not joined the cluster: {listed(names)}. {advice}" if names else ""


def _settled_relays(cluster: Cluster, now: datetime) -> dict[Pair, str]:
    """Return the relays in force, unless they are still being set up and verified."""
    attempt = running_attempt(cluster)
    is_starting = attempt is not None and attempt.kind is RepairKind.RELAY
    return relays_in_force(cluster, now) if cluster.relays and not is_starting else {}


def _state(members: Sequence[ClusterMember], findings: Sequence[Finding]) -> str:
    if any(finding.kind in INCIDENTS for finding in findings):
        return "down"
    if all(member.problem not in ("", STRAY) for member in members):
        return "unknown"
    if any(finding.is_urgent for finding in findings):
        return "down"
    kinds = (*CAUSES, FindingKind.RELAYED_PATH)
    is_degraded = any(member.problem for member in members) or any(one.kind in kinds for one in findings)
    return "degraded" if is_degraded else "up"


def _why_stale(seen: Observations, state: str, poll_age: timedelta) -> str:
    """Return why the data is too old for this state; empty if it is not. A fault that members report now stands."""
    is_overdue = poll_age > POLL_OVERDUE_AFTER
    if not seen.probed_at_s or seen.probes.words or (state != "up" and not is_overdue):
        return ""
    members = (
        "The members' status is stale" if is_overdue else "The members reported no fault at the last poll"
    )
    return (
        f"No agent has reported recently, so connectivity is unknown. {members}. "
        "Check that the agents are online and that the portal is not overloaded."
    )


def cluster_lines() -> list[ClusterLine]:
    """Return the status of all clusters, worst first."""
    return sorted(map(cluster_line, cluster_list()), key=lambda line: STATES.index(line.state))


def member_agents(line: ClusterLine) -> list[tuple[ClusterMember, Device | None, str]]:
    """Return each member with the device whose agent reported on it last, and why its requests fail."""
    reports = line.cluster.reports.select_related("device").order_by("at")
    devices = {report.url: report.device for report in reports}
    failing = line.failing
    return [(member, devices.get(member.url), failing.get(member.name, "")) for member in line.members]


def _offers(cluster: Cluster, snapshot: Snapshot, findings: Sequence[Finding]) -> tuple[Repair, ...]:
    """Return what helps now, without what cannot be done to such a cluster or has been done."""
    offers = repairs(snapshot, relay_members(cluster, timezone.now()), relayed(cluster), findings)
    adapter = ADAPTERS[cluster.kind]
    offers = tuple(
        replace(one, says=f"{one.says} {adapter.relay_warning}".strip())
        if one.kind is RepairKind.RELAY
        else one
        for one in offers
    )
    if adapter.transfer_warning:  # it comes last, and without a prediction
        transfers = [
            replace(one, says=f"Transfer leadership to {one.leader}. {adapter.transfer_warning}")
            for one in offers
            if one.leader
        ]
        offers = (*(one for one in offers if not one.leader), *transfers)
    if any(one.kind is RepairKind.PROTECT for one in offers) and not _can_protect(cluster):
        offers = tuple(one for one in offers if one.kind is not RepairKind.PROTECT)
    return tuple(one for one in offers if one.kind in carried_out(cluster) or one.kind not in CARRIED_OUT)


def _can_protect(cluster: Cluster) -> bool:
    """Whether the inventory describes the control network, and no current plan is in force."""
    try:
        network = control_wiring(cluster).row()
    except InvalidInputError:
        return False
    return not Protection.objects.filter(cluster=cluster, network=network).exists()


def carried_out(cluster: Cluster) -> tuple[RepairKind, ...]:
    """Return the repairs that the portal can carry out for such a cluster."""
    can_move = ADAPTERS[cluster.kind].move is not None
    return tuple(kind for kind in CARRIED_OUT if can_move or kind is not RepairKind.MOVE_LEADER)


def _paths(snapshot: Snapshot | None) -> dict[Pair, PathState]:
    """Return the state of every path; none when no path is known."""
    if snapshot is None:
        return {}
    paths = {pair: snapshot.path(*pair) for pair in permutations(snapshot.names, 2)}
    return paths if {*paths.values()} - {PathState.UNKNOWN} else {}


def clusters_snapshot(user: User, topic: str) -> dict[str, Any]:
    """Return what the topic ``clusters`` starts with: nothing; who hears of a change fetches the page again."""
    del user, topic
    return {}


@dataclass(frozen=True, slots=True)
class Supposition:
    """What becomes of a cluster when links fail while packets take these routes; ``is_now``: they do today."""

    routes: str
    is_now: bool
    outlook: Outlook


@dataclass(frozen=True, slots=True)
class ControlLine:
    """A cluster's control network, and what it would mean if some of its links failed.

    Args:
        broken: links that have a fault now, as far as known; they count as cut.
        supposed: those that are cut only in thought.
        suppositions: what would become of the cluster then, with the routes of today first.
    """

    network: ControlNetwork
    broken: Collection[str]
    supposed: Collection[str]
    suppositions: Sequence[Supposition]

    @property
    def picture(self) -> Picture:
        """Return it as it is drawn."""
        return control_picture(self.network, self.broken, self.supposed)


def control_line(cluster: Cluster, supposed: Collection[str] = ()) -> ControlLine:
    """Return a cluster's control network, and what happens if these links fail too. Nothing is touched.

    Raises:
        InvalidInputError: the inventory is incomplete, or there is no such link.
    """
    wiring, snapshot = control_wiring(cluster), snapshot_of(cluster, timezone.now())
    fallback = fallback_status(Protection.objects.filter(cluster=cluster).defer("specs").first())
    network, broken = wiring.network, lab_faults() | fallback.down_links
    if unknown := {*supposed} - {link.name for link in network.links}:
        raise InvalidInputError(
            "without", f"is not a link between its switches: {', '.join(sorted(unknown))}"
        )
    if not supposed or snapshot is None:
        return ControlLine(network, broken, supposed, ())
    protection, shortest = protected_routes(cluster, wiring), shortest_path_routes(network)
    active = fallback.active_links if protection else {link.name for link in network.links}
    protected = with_fallback(network, protection or shortest, active - {*supposed, *broken})
    choices = (
        ("Shortest paths", protection is None, shortest),
        ("Protected routes", protection is not None, protected),
    )
    suppositions = [
        Supposition(words, is_now, outlook(_without(network, routes, snapshot, {*supposed, *broken}, is_now)))
        for words, is_now, routes in choices
    ]
    return ControlLine(network, broken, supposed, sorted(suppositions, key=lambda one: not one.is_now))


def _without(
    network: ControlNetwork, routes: Routes, now: Snapshot, links: Collection[str], is_now: bool
) -> Snapshot:
    """Return a cluster without some links; what is down today, for whatever reason, stays so on the routes of today."""
    then = without_links(network, routes, now, links)
    down = {pair: state for pair, state in now.paths.items() if state is PathState.DOWN and is_now}
    return replace(then, paths={**then.paths, **down})


def lab_faults() -> frozenset[str]:
    """Return the links of the lab that have a fault now; none when there is no lab, or it does not answer."""
    if not lab_links():
        return frozenset()
    try:
        return frozenset(link["name"] for link in lab().status()["links"] if link["fault"])
    except LabUnavailable:
        return frozenset()


def cluster_past(cluster: Cluster, since: datetime) -> list[Span]:
    """Return what happened to a cluster: who led, what its links did, alarms, and what people did."""
    spans = [
        *_leader_spans(cluster, since.timestamp()),
        *_link_spans(cluster),
        *_falls(cluster),
        *alarm_spans(alarm_list(about=f"cluster:{cluster.pk}")),
        *(
            Span("Changes", "info", one.at.timestamp(), one.at.timestamp(), _act_words(one))
            for one in AuditEntry.objects.filter(
                subject=cluster.name, action__startswith="cluster.", at__gte=since
            )
        ),
    ]
    since_s = since.timestamp()
    return [span for span in spans if span.end_s is None or span.end_s >= since_s]


def _leader_spans(cluster: Cluster, since_s: float) -> Iterator[Span]:
    """Yield who led; times in which nobody looked or answered are told as such."""
    first_s = min([since_s, *(change[0] for change in cluster.leader_changes[:1])])
    changes = [[first_s, None, None], *cluster.leader_changes]
    if cluster.read_at and timezone.now() - cluster.read_at > STALE_AFTER:
        changes.append([cluster.read_at.timestamp(), None, None])
    tells = ADAPTERS[cluster.kind].tells_leader
    for (at_s, leader, term), after in pairwise([*changes, [None]]):
        if leader is None:
            yield Span(
                "Unknown", "unknown", at_s, after[0], "The portal was not polling, or no member responded"
            )
        elif leader or tells:
            row, state = (f"Leader {leader}", "up") if leader else ("No leader", "down")
            yield Span(row, state, at_s, after[0], "" if term is None else f"term {term}")


def _link_spans(cluster: Cluster) -> Iterator[Span]:
    """Yield when links of the control network were out of order, as the lab and protecting switches told."""
    try:
        control = control_line(cluster)
    except InvalidInputError:
        return
    names = [link.name for link in control.network.links]
    began: dict[str, tuple[float, str]] = {}
    tellers: dict[str, set[str]] = {}
    rows = Event.objects.filter(type__in=LINK_EVENTS, subject__in=names).order_by("-at", "-id")[:EVENTS_READ]
    for event in reversed(rows):
        name, told = event.subject, tellers.setdefault(event.subject, set())
        if LINK_EVENTS[event.type]:
            began.setdefault(
                name, (event.at.timestamp(), event.data.get("kind") or event.data.get("why", ""))
            )
            told.add(event.device_name)
        else:
            told.discard(event.device_name)
            if not told and name in began:
                start_s, why = began.pop(name)
                yield Span(f"Link {name} down", "warning", start_s, event.at.timestamp(), why)
    is_protected = Protection.objects.filter(cluster=cluster).exists()  # else its switches watch no link
    for name, (start_s, why) in began.items():
        lasts = name in control.broken or (is_protected and any(tellers[name]))
        yield Span(f"Link {name} down", "warning", start_s, None if lasts else start_s, why)


def _falls(cluster: Cluster) -> Iterator[Span]:
    """Yield when packets between members stopped to arrive; what fell at once is one cut."""
    moments = sorted((at_s, pair) for pair, falls in past_of(cluster).falls.items() for at_s in falls)
    while moments:
        start_s = moments[0][0]
        pairs = [" to ".join(pair) for at_s, pair in moments if at_s < start_s + SAME_FALL_S]
        moments = moments[len(pairs) :]
        yield Span("Path down", "warning", start_s, start_s, f"from {', '.join(pairs)}")


def _act_words(entry: AuditEntry) -> str:
    return f"{CHANGES.get(entry.action, entry.action)} by {entry.actor or 'the portal'}"
