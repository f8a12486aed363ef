"""Completes the diagnosis of a running cluster: what the probes found, probable causes, and the evidence.

``diagnose`` also judges hypothetical clusters, for simulations and repairs; everything here needs real observations.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import permutations
from typing import Final

from apps.cluster.engine.detours import DetourReport
from apps.cluster.engine.diagnosis import diagnose, from_to, listed, worst_first
from apps.cluster.engine.incidents import lost_quorum, partial_partition, relay_findings
from apps.cluster.engine.prediction import WORKING, is_linked
from apps.cluster.engine.recurrence import WINDOW_S, Past
from apps.cluster.engine.repair_results import RELAY_PORT
from apps.cluster.engine.values import (
    Evidence,
    EvidenceSource,
    Finding,
    FindingKind,
    Pair,
    PathState,
    Snapshot,
)
from apps.cluster.engine.weighing import Probes

# An election starts within two timeouts, and a split vote takes two more.
RECOVERY_TIMEOUTS: Final = 5
# Faults that can explain failing requests. Until requests fail, they make a cluster degraded.
CAUSES: Final = (
    FindingKind.RELAY_FAILING,
    FindingKind.PEER_PORT_BLOCKED,
    FindingKind.LARGE_PACKETS_DROPPED,
    FindingKind.NAME_UNRESOLVED,
    FindingKind.FLAPPING_MEMBER,
)


@dataclass(frozen=True, slots=True)
class Observations:
    """What a snapshot was made from, by member name. Moments are in epoch seconds.

    Args:
        statuses: what each member reported or why it did not, and when.
        hosts: the peer addresses, as the cluster has them.
        probed_at_s: when each member's agent reported last, however long ago.
        failing_s: for how long client requests have been failing.
        probe_port: the UDP port of the probes.
        relays: (from, to) -> the forwarding member, for the relays that should work by now.
        strays: member -> its URL, at which a server of another cluster responds.
        hears: (responding member, peer) -> whether it reports contact.
        cut_effect: what any cut does to this software; empty if only paths to the leader matter.
        detours: the reports on prepared relays.
        relays_in_force: like ``relays``, with those that are still being set up.
    """

    probes: Probes
    statuses: Mapping[str, tuple[str, float]]
    hosts: Mapping[str, str]
    probed_at_s: Mapping[str, float]
    failing_s: float = 0.0
    probe_port: int = 0
    relays: Mapping[Pair, str] = field(default_factory=dict)
    strays: Mapping[str, str] = field(default_factory=dict)
    hears: Mapping[Pair, bool] = field(default_factory=dict)
    cut_effect: str = ""
    detours: Mapping[str, DetourReport] = field(default_factory=dict)
    relays_in_force: Mapping[Pair, str] = field(default_factory=dict)


def assess(snapshot: Snapshot, seen: Observations, past: Past, now_s: float) -> tuple[Finding, ...]:
    """Return all findings, worst first, each with its evidence."""
    findings = [
        *_split_brain(seen.strays),
        *relay_findings(snapshot, seen.detours, seen.relays_in_force),
        *_without_symptoms(
            snapshot, seen, [*_probe_findings(snapshot, seen), *diagnose(snapshot, past, now_s)]
        ),
    ]
    causes = [finding for finding in findings if finding.kind in CAUSES]
    is_overdue = seen.failing_s > RECOVERY_TIMEOUTS * snapshot.variant.election_timeout_s
    result = []
    for finding in findings:
        related = [cause for cause in causes if _explains(cause, finding)]
        pairs = [*dict.fromkeys(pair for one in (finding, *related) for pair in one.pairs)]
        evidence = (
            *_member_evidence(snapshot, seen, finding),
            *_probe_evidence(seen, pairs),
            *_history_evidence([finding, *related], past, now_s),
        )
        result.append(replace(_explained(finding, related, is_overdue), evidence=evidence))
    return worst_first(result)


def _without_symptoms(snapshot: Snapshot, seen: Observations, findings: list[Finding]) -> list[Finding]:
    """Replace the findings by the incident that explains them, if there is one."""
    if any(finding.kind is FindingKind.NO_QUORUM for finding in findings):
        return findings
    incident = partial_partition(snapshot, seen.probes, seen.cut_effect) or lost_quorum(
        snapshot, seen.probes, seen.hears
    )
    if incident is None:
        return findings
    return [incident, *(one for one in findings if one.kind in CAUSES and {*one.pairs} & {*incident.pairs})]


def _explains(cause: Finding, finding: Finding) -> bool:
    if not finding.is_urgent or finding.kind in (FindingKind.NOT_ANSWERING, FindingKind.SPLIT_BRAIN):
        return False
    if finding.pairs:
        return bool({*cause.pairs} & {*finding.pairs})
    return any({*pair} & {*finding.members} for pair in cause.pairs)


def _explained(finding: Finding, causes: Sequence[Finding], is_overdue: bool) -> Finding:
    """Append the causes, and withdraw a prediction of recovery that they or the elapsed time contradict."""
    says, heals = " ".join([finding.says, *(cause.says for cause in causes)]), finding.heals_itself
    if heals and is_overdue and not causes:
        says += (
            f" Requests have failed for over {RECOVERY_TIMEOUTS} election timeouts: check the members' logs."
        )
    is_flapping = any(cause.kind is FindingKind.FLAPPING_MEMBER for cause in causes)
    is_open = is_flapping or (heals and (causes or is_overdue))
    return replace(finding, says=says, heals_itself=None if is_open else heals)


def _split_brain(strays: Mapping[str, str]) -> Iterator[Finding]:
    if strays:
        says = (
            f"Split brain: another cluster responds at {listed(sorted(strays.values()))}, and its clients read and "
            "write other data. Stop the side whose data you do not need, and join it to the other as a new member."
        )
        yield Finding(FindingKind.SPLIT_BRAIN, tuple(strays), (), says, False, True)


def _probe_findings(snapshot: Snapshot, seen: Observations) -> Iterator[Finding]:
    """Yield the faults that affect only some traffic of a path."""
    probes = seen.probes
    checks = {pair: probes.check(*pair) for pair in permutations(snapshot.names, 2)}
    responding = {member.name for member in snapshot.members if member.is_answering}

    def finding(kind: FindingKind, pairs: Sequence[Pair], says: str) -> Finding:
        names = tuple(name for name in snapshot.names if any(name in pair for pair in pairs))
        return Finding(kind, names, tuple(pairs), says, False, False)

    def carries_traffic(pair: Pair) -> bool:
        return snapshot.path(*pair) in WORKING or probes.udp(*pair) in WORKING

    for ends in sorted({(min(pair), max(pair)) for pair in seen.relays if {*pair} <= responding}):
        pairs = [ends, ends[::-1]]
        is_reachable = all(carries_traffic(pair) or checks[pair].is_open for pair in pairs)
        if is_linked(snapshot, *ends) is False and not is_reachable:
            yield finding(FindingKind.RELAY_FAILING, pairs, _relay_failure(snapshot, ends, seen.relays))
    if pairs := [
        pair
        for pair, check in checks.items()
        if check.is_blocked
        and pair[1] in responding
        and carries_traffic(pair)
        and carries_traffic(pair[::-1])
    ]:
        ports = listed(sorted({str(checks[pair].port) for pair in pairs}))
        says = f"New connections to TCP port {ports} fail {from_to(pairs)}, but other traffic passes: check firewalls."
        yield finding(FindingKind.PEER_PORT_BLOCKED, pairs, says)
    if pairs := [pair for pair, check in checks.items() if check.size_passes is False]:
        size_bytes = min(checks[pair].size_bytes or 0 for pair in pairs)
        says = (
            f"Packets of {size_bytes} bytes are dropped {from_to(pairs)}, while small ones pass. "
            "Large writes can stall replication: correct the MTU, or clamp the TCP MSS."
        )
        yield finding(FindingKind.LARGE_PACKETS_DROPPED, pairs, says)
    if pairs := [pair for pair, check in checks.items() if check.dns_error]:
        hosts, where = sorted({seen.hosts[end] for _, end in pairs}), sorted({start for start, _ in pairs})
        says = (
            f"DNS resolution of {listed(hosts)} fails on {listed(where)}, so peers cannot reconnect: "
            "check the DNS records and resolvers."
        )
        yield finding(FindingKind.NAME_UNRESOLVED, pairs, says)
    if pairs := [pair for pair in checks if _is_udp_lost(probes, *pair) and snapshot.path(*pair) in WORKING]:
        says = (
            f"UDP probes do not arrive {from_to(pairs)}, but the cluster's own traffic does. "
            f"To measure loss and RTT, allow UDP port {seen.probe_port} between the members."
        )
        yield finding(FindingKind.PROBES_BLOCKED, pairs, says)


def _relay_failure(snapshot: Snapshot, ends: Pair, relays: Mapping[Pair, str]) -> str:
    """Describe a relay that delivers nothing. Probes take the relay too, so the direct path is unknown."""
    hops = [(pair[0], relays[pair]) for pair in (ends, ends[::-1]) if pair in relays]
    hubs = listed(sorted({hub for _, hub in hops}))
    cut = [f"{start} cannot reach {hub}" for start, hub in hops if is_linked(snapshot, start, hub) is False]
    why = listed(cut) if cut else f"check that firewalls allow UDP {RELAY_PORT}, and forwarding on {hubs}"
    return (
        f"The relay between {listed(ends)} through {hubs} is failing: {why}. "
        "The direct path is not used until the relay is removed."
    )


def _is_udp_lost(probes: Probes, start: str, end: str) -> bool:
    """Whether both ends agree; otherwise an agent has only just started or stopped."""
    if probes.udp(start, end) is not PathState.DOWN:
        return False
    return probes.udp(end, start) is PathState.DOWN or probes.words[start][end].hears_us is False


def _member_evidence(snapshot: Snapshot, seen: Observations, finding: Finding) -> Iterator[Evidence]:
    """Yield what the members concerned reported; for failing requests, what all of them did."""
    if finding.kind is FindingKind.DANGEROUS_SETTINGS:
        yield Evidence(
            EvidenceSource.MEMBER, _settings(snapshot), min(at for _, at in seen.statuses.values())
        )
        return
    is_of_relays = finding.kind in (FindingKind.RELAYED_PATH, FindingKind.NO_DETOUR)
    if is_of_relays and (probed := [*_detour_evidence(seen, finding)]):
        yield from probed
        return
    groups = defaultdict(list)
    for name in snapshot.names if finding.is_urgent or not finding.members else finding.members:
        groups[seen.statuses[name][0]].append(name)
    for status, names in groups.items():
        at_s = min(seen.statuses[name][1] for name in names)
        yield Evidence(EvidenceSource.MEMBER, f"{listed(names)}: {status}.", at_s)
    if finding.kind is FindingKind.UNKNOWN_PATH:
        for name in finding.members:
            if name in seen.probed_at_s and name not in seen.probes.words:
                says = f"The last report from the agent of {name} is stale."
                yield Evidence(EvidenceSource.PROBE, says, seen.probed_at_s[name])


def _detour_evidence(seen: Observations, finding: Finding) -> Iterator[Evidence]:
    for name in finding.members:
        if (report := seen.detours.get(name)) and name in seen.probed_at_s:
            for peer, hubs in report.working.items():
                if peer in report.active:
                    how = "were lost at full size" if peer in report.drops_large else "failed"
                    result = f"{how} on the direct path, and now go through {report.active[peer]}"
                elif finding.kind is FindingKind.NO_DETOUR and hubs and not any(hubs.values()):
                    result = f"fail through {listed([*hubs])}"
                else:
                    continue
                says = f"{name} → {peer}: probes of the peer port {result}."
                yield Evidence(EvidenceSource.PROBE, says, seen.probed_at_s[name])


def _settings(snapshot: Snapshot) -> str:
    variant, parts = snapshot.variant, [f"Voting members: {len(snapshot.members)}"]
    if variant.pre_vote is not None:
        parts.append(f"pre-vote: {'on' if variant.pre_vote else 'off on at least one member'}")
    if variant.election_timeout_ms is not None:
        parts.append(f"shortest election timeout: {variant.election_timeout_ms} ms")
    return f"{'; '.join(parts)}."


def _probe_evidence(seen: Observations, pairs: Iterable[Pair]) -> Iterator[Evidence]:
    groups = defaultdict(list)
    for pair in pairs:
        if results := ", ".join(_probe_results(seen, *pair)):
            groups[results].append(pair)
    for results, group in groups.items():
        paths = ", ".join(f"{start} → {end}" for start, end in group)
        at_s = min(seen.probed_at_s[start] for start, _ in group)
        yield Evidence(EvidenceSource.PROBE, f"{paths}: {results}.", at_s)


def _probe_results(seen: Observations, start: str, end: str) -> Iterator[str]:
    check, udp = seen.probes.check(start, end), seen.probes.udp(start, end)
    if check.dns_error:
        yield f"{seen.hosts[end]} does not resolve ({check.dns_error})"
    if check.tcp is not None:
        yield f"TCP {check.port} {check.tcp}"
    if check.size_passes is not None:
        yield f"{check.size_bytes}-byte packets {'pass' if check.size_passes else 'dropped'}"
    if udp is not PathState.UNKNOWN:
        yield f"UDP {udp}"
    if check.is_flowing is not None:
        yield f"established connections {'work' if check.is_flowing else 'stalled'}"


def _history_evidence(findings: Iterable[Finding], past: Past, now_s: float) -> Iterator[Evidence]:
    since_s = now_s - WINDOW_S
    for finding in findings:
        if finding.kind is FindingKind.FLAPPING_MEMBER:
            counts = {
                " → ".join(pair): sum(at > since_s for at in past.falls[pair]) for pair in finding.pairs
            }
            outages = ", ".join(f"{path} ({count})" for path, count in counts.items())
            at_s = max(past.falls[pair][-1] for pair in finding.pairs)
            yield Evidence(EvidenceSource.HISTORY, f"Outages in the last minute: {outages}.", at_s)
        leaders = [name for at_s, name in past.led if at_s > since_s]
        if finding.kind is FindingKind.OSCILLATING_LEADERSHIP and leaders:
            says = f"Leaders elected in the last minute: {', '.join(leaders)}."
            yield Evidence(EvidenceSource.HISTORY, says, past.led[-1][0])
