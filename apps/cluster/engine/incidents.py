"""Findings that explain all other failures of a cluster, and those about its prepared relays. Pure."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import combinations
from typing import Final

from apps.cluster.engine.detours import DetourReport
from apps.cluster.engine.diagnosis import listed
from apps.cluster.engine.peer_checks import PortState
from apps.cluster.engine.repair_results import RELAY_PORT
from apps.cluster.engine.values import Finding, FindingKind, Pair, PathState, Snapshot
from apps.cluster.engine.weighing import Probes

INCIDENTS: Final = (FindingKind.PARTIAL_PARTITION, FindingKind.NO_QUORUM)


def partial_partition(snapshot: Snapshot, probes: Probes, effect: str) -> Finding | None:
    """Return the finding for software that any cut harms. It lasts while members restart, since agents do not."""
    links = [link for link in combinations(snapshot.names, 2) if effect and _is_cut(snapshot, probes, link)]
    if not links:
        return None
    pairs = [pair for link in links for pair in (link, link[::-1]) if snapshot.path(*pair) is PathState.DOWN]
    where = listed([f"between {listed(link)}" for link in links])
    says = f"The link {where} is cut. {effect}"
    return Finding(
        FindingKind.PARTIAL_PARTITION, _members_of(snapshot, links), tuple(pairs), says, False, True
    )


def _is_cut(snapshot: Snapshot, probes: Probes, link: Pair) -> bool:
    """Lost UDP probes alone are no cut."""
    if PathState.DOWN not in (snapshot.path(*link), snapshot.path(*link[::-1])):
        return False
    checks = probes.both(link)
    has_probes = probes.udp(*link) is not PathState.UNKNOWN or any(check.tcp for check in checks)
    return not has_probes or any(check.is_blocked for check in checks)


def lost_quorum(snapshot: Snapshot, probes: Probes, hears: Mapping[Pair, bool]) -> Finding | None:
    """Return the finding if too many members have stopped; a leader may not have noticed that yet.

    A member that does not respond has stopped if its peer port refuses connections, or the others have lost it.

    Args:
        hears: (responding member, peer) -> whether it reports contact.
    """
    stopped = []
    for name in (member.name for member in snapshot.members if not member.is_answering):
        ports, heard = probes.towards(name), {is_heard for pair, is_heard in hears.items() if pair[1] == name}
        if PortState.OPEN not in ports and (PortState.REFUSED in ports or heard == {False}):
            stopped.append(name)
    quorum = len(snapshot.members) // 2 + 1
    if len(snapshot.members) - len(stopped) >= quorum:
        return None
    says = (
        f"A quorum is {quorum} of {len(snapshot.members)} members, and these have stopped or are cut off: "
        f"{listed(stopped)}. All client requests fail until they are back."
    )
    return Finding(FindingKind.NO_QUORUM, snapshot.names, (), says, None, True)


def active_detours(reports: Mapping[str, DetourReport]) -> dict[Pair, str]:
    """Return the hub of each link that is relayed now. Links are sorted pairs."""
    return {
        (min(name, peer), max(name, peer)): hub
        for name, report in sorted(reports.items())
        for peer, hub in report.active.items()
    }


def relay_findings(
    snapshot: Snapshot, reports: Mapping[str, DetourReport], relays: Mapping[Pair, str]
) -> Iterator[Finding]:
    """Yield the relayed links; if there are none and all members run, the links that have no working detour.

    Args:
        relays: those of the portal that are in force, as (from, to) -> the forwarding member.
    """
    active = active_detours(reports)
    fixed = {(min(pair), max(pair)): hub for pair, hub in sorted(relays.items(), reverse=True)}
    if active or fixed:
        says = " ".join([*_detour_words(active, reports), *_relay_words(fixed)])
        members = _members_of(snapshot, [*active, *fixed])
        yield Finding(FindingKind.RELAYED_PATH, members, (), says, False, False)
        return
    links = sorted(
        {
            (min(name, peer), max(name, peer))
            for name, report in reports.items()
            for peer, hubs in report.working.items()
            if hubs and not any(hubs.values())
        }
    )
    if links and all(member.is_answering for member in snapshot.members):
        says = (
            f"No prepared relay works {listed([f'between {listed(link)}' for link in links])}. Check that all agents "
            f"are current, and that firewalls allow UDP {RELAY_PORT}, also in full-size packets, and forwarding "
            "between the interfaces nfvrelay*."
        )
        yield Finding(FindingKind.NO_DETOUR, _members_of(snapshot, links), (), says, False, False)


def _detour_words(active: Mapping[Pair, str], reports: Mapping[str, DetourReport]) -> Iterator[str]:
    if active:
        is_size = any(peer in one.drops_large for one in reports.values() for peer in one.active)
        fault, advice = ("drops large packets", "its MTU") if is_size else ("has failed", "the link")
        yield f"A direct path {fault}, so agents relay traffic {_routes(active)}. Check {advice}."
        yield "They return to it automatically once it has been stable for a while."


def _relay_words(fixed: Mapping[Pair, str]) -> Iterator[str]:
    if fixed:
        yield f"The portal's relay carries traffic {_routes(fixed)}."
        yield "The direct path is not probed meanwhile: repair it, and then remove the relay."


def _routes(hubs: Mapping[Pair, str]) -> str:
    return listed([f"between {listed(link)} through {hub}" for link, hub in sorted(hubs.items())])


def _members_of(snapshot: Snapshot, links: Sequence[Pair]) -> tuple[str, ...]:
    return tuple(name for name in snapshot.names if any(name in link for link in links))
