"""Rows of ``cluster`` as the values of engine and adapters."""

import json
import math
from collections.abc import Collection, Iterable, Mapping
from dataclasses import astuple, dataclass, replace
from datetime import datetime, timedelta
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from itertools import pairwise, permutations, product
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.adapters import ADAPTERS
from apps.cluster.agent.drivers.values import STRAY, Access
from apps.cluster.engine.detours import DetourReport, detour_report_from
from apps.cluster.engine.evidence import Observations
from apps.cluster.engine.peer_checks import check_from
from apps.cluster.engine.reachability import PathWord, silent_of
from apps.cluster.engine.recurrence import Past, is_same_leadership
from apps.cluster.engine.routes.values import ControlLink, ControlNetwork, RoutedPort, Routes
from apps.cluster.engine.values import MAX_MEMBERS, Member, Pair, PathState, Snapshot, Variant
from apps.cluster.engine.weighing import Probes, weighed_paths
from apps.cluster.models import Cluster, ClusterMember, MemberReport, Protection
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.inventory.models import Interface, Link

# Agents report every two seconds.
FRESH_FOR: Final = timedelta(seconds=6)
# Longer than an election takes, once it has begun.
LEADERLESS_FOR: Final = timedelta(seconds=1.2)
# A log is stalled when it has not advanced for this many election timeouts, and at least as many seconds.
STALL_TIMEOUTS: Final = 3
STALLED: Final = "the leader has log entries that are not being committed there"
SWITCH_ROLE: Final = "cluster.switch"
DELAY_MS: Final = 1.0  # of a link of which nobody entered it


def access_of(cluster: Cluster) -> Access:
    """Return what opens a cluster, secrets included.

    Raises:
        ImproperlyConfigured: the secrets were sealed with a key that is gone.
    """
    secrets = json.loads(unseal(cluster.secrets_sealed)) if cluster.secrets_sealed else {}
    return Access(cluster.ca_certificate, cluster.client_certificate, user=cluster.user, **secrets)


def snapshot_of(cluster: Cluster, now: datetime) -> Snapshot | None:
    """Return what the engine judges; ``None``: no voting members are known, or more than it takes.

    While somebody leads or is being elected, logs differ by the last entries though all is well; when that has lasted
    for ``LEADERLESS_FOR``, they tell whose is behind. Where not all tell terms of entries, as etcd, which tells only
    what is committed, the longer log is taken for the newer.
    """
    rows = list(cluster.members.all())
    is_stuck = (
        not cluster.leader
        and cluster.leader_since is not None
        and now - cluster.leader_since > LEADERLESS_FOR
    )
    voters = [row for row in rows if not row.is_learner]
    if not 1 <= len(voters) <= MAX_MEMBERS:
        return None
    has_terms = all(row.log_term is not None for row in voters if row.log_index is not None)
    members = tuple(
        Member(
            row.name,
            log=((row.log_term or 0) * has_terms, row.log_index)
            if is_stuck and row.log_index is not None and not row.problem
            else None,
            term=row.term,
            leader=row.leader or None,
            is_answering=not row.problem,
            refuses=row.refuses or (STALLED if _is_stalled(row) else ""),
        )
        for row in voters
    )
    # One member without it is enough to depose a leader.
    pre_votes = {row.has_pre_vote for row in voters}
    pre_vote = False if False in pre_votes else None if None in pre_votes else True
    adapter = ADAPTERS[cluster.kind]
    timeouts_ms = [row.election_timeout_ms for row in voters if row.election_timeout_ms is not None]
    variant = replace(adapter.variant, pre_vote=pre_vote, election_timeout_ms=min(timeouts_ms, default=None))
    probes = _probes_of(cluster, now)
    rtts_ms = [
        word.rtt_ms for told in probes.words.values() for word in told.values() if word.rtt_ms is not None
    ]
    lag_s = max(adapter.notices_within_s, 2 * variant.election_timeout_s)
    reported = {
        pair: state
        for pair, state in _paths_told(voters).items()
        if state is PathState.DOWN or lag_s < math.inf
    }
    paths = weighed_paths(members, probes, reported, _unnoticed(cluster, now.timestamp() - lag_s))
    return Snapshot(members, paths, variant, max(rtts_ms, default=None), adapter.tells_leader)


def _unnoticed(cluster: Cluster, since_s: float) -> set[Pair]:
    """Return both directions of the paths that have failed since then; all if members never notice."""
    if since_s == -math.inf:
        return {*permutations((row.name for row in cluster.members.all()), 2)}
    return {
        pair
        for name, report in _reports_of(cluster).items()
        for peer, moments in report.falls.items()
        if moments and moments[-1] > since_s
        for pair in ((name, peer), (peer, name))
    }


def _is_stalled(row: ClusterMember) -> bool:
    if row.behind_since is None or row.answered_at is None:
        return False
    timeout_s = max(1.0, Variant(election_timeout_ms=row.election_timeout_ms).election_timeout_s)
    return (row.answered_at - row.behind_since).total_seconds() > STALL_TIMEOUTS * timeout_s


def _probes_of(cluster: Cluster, now: datetime) -> Probes:
    voters = [row for row in cluster.members.all() if not row.is_learner]
    checks = {
        (name, peer): check_from(sent)
        for name, report in _reports_of(cluster).items()
        if now - report.at < FRESH_FOR
        for peer, sent in report.checks.items()
    }
    return Probes(words_between(voters, cluster.reports.all(), now), checks)


def _reports_of(cluster: Cluster) -> dict[str, MemberReport]:
    """Return the newest report on each voting member."""
    names = {row.url: row.name for row in cluster.members.all() if not row.is_learner}
    reports = sorted(cluster.reports.all(), key=lambda report: report.at)
    return {names[report.url]: report for report in reports if report.url in names}


def detour_reports(cluster: Cluster, now: datetime | None) -> dict[str, DetourReport]:
    """Return the reports of the agents that can prepare relays: fresh ones, or without ``now`` the last of each."""
    names = {row.url: row.name for row in cluster.members.all()}
    return {
        names[report.url]: detours
        for report in sorted(cluster.reports.all(), key=lambda report: report.at)
        if report.url in names
        and (now is None or now - report.at < FRESH_FOR)
        and (detours := detour_report_from(report.detours))
    }


def lasting_detour_reports(cluster: Cluster, now: datetime) -> dict[str, DetourReport]:
    """Return the fresh reports, and the detours that stopped agents have left on hosts whose members respond."""
    responding = {row.name for row in cluster.members.all() if not row.problem}
    left = {
        name: DetourReport(active=report.active)
        for name, report in detour_reports(cluster, None).items()
        if name in responding
    }
    return left | detour_reports(cluster, now)


def observations_of(cluster: Cluster, now: datetime) -> Observations:
    """Return the observations behind ``snapshot_of``."""
    rows, tells_leader = cluster.members.all(), ADAPTERS[cluster.kind].tells_leader
    return Observations(
        _probes_of(cluster, now),
        {row.name: (_status(row, tells_leader), (row.observed_at or now).timestamp()) for row in rows},
        {row.name: row.address for row in rows},
        {name: report.at.timestamp() for name, report in _reports_of(cluster).items()},
        (now - (cluster.failing_since or now)).total_seconds(),
        strays={row.name: row.url for row in rows if row.problem == STRAY},
        hears={
            (row.name, peer): heard for row in rows if not row.problem for peer, heard in row.hears.items()
        },
        cut_effect=ADAPTERS[cluster.kind].cut_effect,
        detours=lasting_detour_reports(cluster, now),
        relays_in_force=relays_in_force(cluster, now) if cluster.relays else {},
    )


def _status(row: ClusterMember, tells_leader: bool) -> str:
    if row.problem:
        return row.problem
    parts = [f"leader {row.leader}" if row.leader else "no leader" if tells_leader else "responding"]
    if row.term is not None:
        parts.append(f"term {row.term}")
    if row.log_index is not None:
        parts.append(f"log {'stalled at ' if _is_stalled(row) else ''}index {row.log_index}")
    if (row.last_index or 0) > (row.log_index or 0):
        parts.append(f"uncommitted entries up to {row.last_index}")
    parts += [f"no contact with {peer}" for peer, is_heard in row.hears.items() if not is_heard]
    if row.refuses:
        parts.append(row.refuses.partition(". ")[0])
    return ", ".join(parts)


def past_of(cluster: Cluster, since_s: float = 0.0) -> Past:
    """Return what happened to a cluster lately, but not before ``since_s``, epoch seconds."""
    names = {row.url: row.name for row in cluster.members.all()}
    falls = {
        (peer, names[report.url]): [float(at_s) for at_s in moments if at_s >= since_s]
        for report in cluster.reports.all()
        if report.url in names
        for peer, moments in report.falls.items()
    }
    # Whoever leads the same term again had never stopped: only the portal had lost sight of them.
    named = [change for change in cluster.leader_changes if change[1]]
    led = [
        (after[0], after[1])
        for before, after in pairwise([[None] * 3, *named])
        if not is_same_leadership(before[1:], after[1:]) and after[0] >= since_s
    ]
    return Past(led, falls)


def _paths_told(rows: Iterable[ClusterMember]) -> dict[Pair, PathState]:
    """Return the paths that members themselves tell of. Silence means a cut only when the silent one runs."""
    answering = {row.name: row for row in rows if not row.problem}
    return {
        (peer, name): PathState.UP if heard else PathState.DOWN
        for name, row in answering.items()
        for peer, heard in row.hears.items()
        if heard or peer in answering
    }


def relayed(cluster: Cluster) -> dict[Pair, str]:
    """Return who passes packets on between members: (from, to) -> over whom."""
    ways = {(one, other): over for one, other, over in cluster.relays}
    return {pair[::-1]: over for pair, over in ways.items()} | ways


def relays_in_force(cluster: Cluster, now: datetime) -> dict[Pair, str]:
    """Return the relays less those over members that are silent: nothing passes there, and the direct way may have
    healed.
    """
    silent = silent_of(words_between(cluster.members.all(), cluster.reports.all(), now))
    return {pair: over for pair, over in relayed(cluster).items() if over not in silent}


def relay_rows(ways: Mapping[Pair, str]) -> list[list[str]]:
    """Return relays as they are stored: once where both directions go over the same member."""
    return [[*pair, over] for pair, over in ways.items() if pair < pair[::-1] or ways.get(pair[::-1]) != over]


def words_between(
    rows: Iterable[ClusterMember], reports: Iterable[MemberReport], now: datetime
) -> dict[str, dict[str, PathWord]]:
    """Return what members say of the paths from each other one, as far as fresh reports tell."""
    by_url = {row.url: row.name for row in rows}
    names = {*by_url.values()}
    return {
        by_url[report.url]: {
            peer: word for peer, told in report.paths.items() if peer in names and (word := _word(told))
        }
        for report in reports
        if report.url in by_url and now - report.at < FRESH_FOR
    }


def _word(told: Any) -> PathWord | None:
    """Return what an agent said of a path; ``None``: nothing that makes sense."""
    try:
        heard, hears_us, rtt_ms = told
        return PathWord(PathState(heard), hears_us, None if rtt_ms is None else float(rtt_ms))
    except (TypeError, ValueError):
        return None


@dataclass(frozen=True, slots=True)
class ControlWiring:
    """A cluster's control network as the inventory tells it.

    Args:
        devices: switch -> number of its device.
        ports: switch -> link -> its end.
        addresses: member -> IPv4 address.
        sources: switch -> address of the member that runs on the switch itself, where one does.
        hints: links that are left out, and what to enter for them.
    """

    network: ControlNetwork
    devices: Mapping[str, int]
    ports: Mapping[str, Mapping[str, RoutedPort]]
    addresses: Mapping[str, str]
    sources: Mapping[str, str]
    hints: tuple[str, ...]

    def row(self) -> dict[str, Any]:
        """Return it as it is stored: equal rows mean the same plan."""
        return {
            "devices": dict(self.devices),
            "sources": dict(self.sources),
            "links": [[*astuple(link)] for link in self.network.links],
            "ports": {
                switch: {link: [*astuple(port)] for link, port in ports.items()}
                for switch, ports in self.ports.items()
            },
            "members": {
                member: [self.addresses[member], switch] for member, switch in self.network.members.items()
            },
        }


def control_wiring(cluster: Cluster) -> ControlWiring:
    """Return how devices with the role ``cluster.switch``, and the links between them, join a cluster's members.

    Raises:
        InvalidInputError: the inventory or the list of members is incomplete; says all that is to be entered.
    """
    interfaces = Interface.objects.filter(device__roles__contains=[SWITCH_ROLE]).select_related("device")
    switches = {one.device_id: one.device.name for one in interfaces}
    members = list(cluster.members.all())
    if not members:
        raise InvalidInputError("members", "are not known yet: the cluster has not responded")
    if not switches:
        raise InvalidInputError(
            "inventory",
            f"has no switches for this cluster: add the devices between its members with the role {SWITCH_ROLE}",
        )
    links = Link.objects.filter(a__device__in=switches, b__device__in=switches).select_related(
        "a__device", "b__device"
    )
    ports: dict[str, dict[str, RoutedPort]] = {name: {} for name in switches.values()}
    joined = [link for link in links if _wire(link, ports)]
    attached, problems = _attached(members, interfaces)
    own = {(one.device.name, str(address.ip)) for one in interfaces for address in _ipv4(one)}
    homes = sorted({home for home, _ in attached.values()})
    reached = _reached(homes[:1], joined)
    problems += [f"Add the links that connect {homes[0]} to {home}" for home in homes if home not in reached]
    if len(homes) == 1 and not problems:
        problems.append(f"All members are attached to {homes[0]}: there are no routes to protect")
    if problems:
        raise InvalidInputError(
            "inventory", f"does not describe how the members are connected. {'. '.join(problems)[:1500]}"
        )
    network = ControlNetwork(
        tuple(sorted(reached)),
        tuple(
            ControlLink(link.name, link.a.device.name, link.b.device.name, link.delay_ms or DELAY_MS)
            for link in joined
            if link.a.device.name in reached
        ),
        {member: home for member, (home, _) in attached.items()},
    )
    return ControlWiring(
        network,
        {name: number for number, name in sorted(switches.items()) if name in reached},
        {switch: ports[switch] for switch in network.switches},
        {member: address for member, (_, address) in attached.items()},
        {home: address for home, address in attached.values() if (home, address) in own},
        tuple(
            f"Link {link} is ignored: give {link.a} and {link.b} IPv4 addresses in the same subnet"
            for link in links
            if link not in joined and {link.a.device.name, link.b.device.name} & reached
        ),
    )


def missing_links() -> list[tuple[Interface, Interface]]:
    """Return pairs of switch interfaces that are alone in an IPv4 subnet and have no link in the inventory."""
    switches = Interface.objects.filter(device__roles__contains=[SWITCH_ROLE])
    free = set(switches.filter(links_a=None, links_b=None).values_list("pk", flat=True))
    subnets: dict[IPv4Network, list[Interface]] = {}
    for interface in switches.select_related("device"):
        for network in {address.network for address in _ipv4(interface)}:
            subnets.setdefault(network, []).append(interface)
    pairs = dict.fromkeys((ends[0], ends[1]) for ends in subnets.values() if len(ends) == 2)
    return [(a, b) for a, b in pairs if a.device_id != b.device_id and {a.pk, b.pk} <= free]


def protected_routes(cluster: Cluster, wiring: ControlWiring) -> Routes | None:
    """Return the routes that protect a cluster; ``None``: none do, or they were planned for another network."""
    protection = Protection.objects.filter(cluster=cluster, network=wiring.row()).first()
    if protection is None:
        return None
    specs = protection.specs
    return Routes({switch: specs[str(number)]["table"] for switch, number in wiring.devices.items()})


def _wire(link: Link, ports: dict[str, dict[str, RoutedPort]]) -> bool:
    """Add both ends of a link between switches; return whether they have addresses in one network."""
    for a, b in product(_ipv4(link.a), _ipv4(link.b)):
        if a.network == b.network and a.ip != b.ip:
            ports[link.a.device.name][link.name] = RoutedPort(link.a.name, str(b.ip))
            ports[link.b.device.name][link.name] = RoutedPort(link.b.name, str(a.ip))
            return True
    return False


def _attached(
    members: Iterable[ClusterMember], interfaces: Iterable[Interface]
) -> tuple[dict[str, tuple[str, str]], list[str]]:
    """Return member -> (the switch that has its network, its address), and what is missing for others."""
    attached, problems = {}, []
    places = [(own, interface.device.name) for interface in interfaces for own in _ipv4(interface)]
    for member in members:
        host = member.address or host_of(member.url)
        try:
            address = IPv4Address(host)
        except ValueError:
            problems.append(
                f"Member {member.name} has the address {host or '(none)'}: routes need an IPv4 address"
            )
            continue
        # A switch that the member runs on comes before those in whose network it is.
        near = sorted((own.ip != address, name) for own, name in places if address in own.network)
        if near:
            attached[member.name] = near[0][1], host
        else:
            problems.append(f"Add a switch interface with an address in the subnet of {member.name} ({host})")
    return attached, problems


def _reached(switches: Collection[str], links: Collection[Link]) -> set[str]:
    """Return all switches that links join with some."""
    reached, size = {*switches}, -1
    while len(reached) > size:
        size = len(reached)
        for link in links:
            ends = {link.a.device.name, link.b.device.name}
            if ends & reached:
                reached |= ends
    return reached


def _ipv4(interface: Interface) -> list[IPv4Interface]:
    return [IPv4Interface(address) for address in interface.addresses if ":" not in address]


def host_of(url: str) -> str:
    """Return the host of an address like ``https://10.0.0.1:2379``; empty when it has none."""
    return urlsplit(url).hostname or ""
