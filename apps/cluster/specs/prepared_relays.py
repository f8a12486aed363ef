"""Which clusters have prepared relays, and their state as pages and REST show it."""

from collections.abc import Collection
from dataclasses import dataclass
from datetime import datetime
from ipaddress import IPv4Address
from itertools import combinations

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.engine.detours import DetourReport
from apps.cluster.engine.incidents import active_detours
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import MAX_MEMBERS, Pair
from apps.cluster.mapping import detour_reports
from apps.cluster.models import Cluster


@dataclass(frozen=True, slots=True)
class DetourLine:
    """The detour between two members through a third. ``state``: in use, working, failing, unavailable or unknown."""

    start: str
    end: str
    hub: str
    state: str


def is_wanted(cluster: Cluster) -> bool:
    """Whether the operator has turned prepared relays on."""
    return cluster.prepares_relays and RepairKind.RELAY in cluster.automatic


def obstacle(cluster: Cluster) -> str:
    """Return why this cluster cannot have prepared relays; empty if it can."""
    addresses = [member.address for member in cluster.members.all() if member.address]
    if ADAPTERS[cluster.kind].peer_port is None:
        return "they need a TCP peer port"
    try:
        count = len({IPv4Address(address) for address in addresses})
    except ValueError:
        return "all peer addresses must be IPv4 addresses"
    is_possible = 3 <= count == len(addresses) <= MAX_MEMBERS
    return "" if is_possible else f"they need 3 to {MAX_MEMBERS} members with different addresses"


def is_prepared_on(cluster: Cluster, member: str) -> bool:
    """Whether a member's agent shall prepare relays. An older one would reject the request."""
    return is_wanted(cluster) and not obstacle(cluster) and member in detour_reports(cluster, None)


def detour_lines(cluster: Cluster, now: datetime) -> list[DetourLine]:
    """Return every detour of a cluster with prepared relays."""
    if not is_wanted(cluster) or obstacle(cluster):
        return []
    reports = detour_reports(cluster, now)
    names = sorted(member.name for member in cluster.members.all() if member.address)
    lines, cut = [], [{*link} for link in active_detours(reports)]
    for start, end in combinations(names, 2):
        ends = [(reports.get(own, DetourReport()), peer) for own, peer in ((start, end), (end, start))]
        for hub in (name for name in names if name not in (start, end)):
            results = [report.working.get(peer, {}).get(hub) for report, peer in ends]
            state = "working" if all(results) else "failing" if False in results else "unknown"
            if state == "failing" and ({start, hub} in cut or {hub, end} in cut):
                state = "unavailable"
            is_used = any(report.active.get(peer) == hub for report, peer in ends)
            lines.append(DetourLine(start, end, hub, "in use" if is_used else state))
    return lines


def detour_problems(cluster: Cluster, now: datetime) -> list[str]:
    """Return what keeps the cluster, or single members, from preparing relays."""
    if not is_wanted(cluster):
        return []
    if why := obstacle(cluster):
        return [why]
    reports, missing = detour_reports(cluster, now), DetourReport(error="no current agent is reporting")
    errors = {member.name: reports.get(member.name, missing).error for member in cluster.members.all()}
    return [f"{name}: {error}" for name, error in errors.items() if error]


def covers(cluster: Cluster, cut: Collection[Pair], now: datetime) -> bool:
    """Whether the agents have a detour for each of these paths."""
    usable = {
        (one.start, one.end) for one in detour_lines(cluster, now) if one.state in ("in use", "working")
    }
    return bool(usable) and all((min(pair), max(pair)) in usable for pair in cut)
