"""What an operator can do about a cluster's findings, least disruptive first, each with its predicted effect. Pure.

Never offered: forcing a new cluster from one member, which loses what others have acknowledged.

Source: the ladder is ours. Measured on etcd 3.4: moving the leader takes .2 s with pre-vote; without, it fails when a
member that is cut off has raised its term, so it is not offered then.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import permutations
from typing import Final

from apps.cluster.engine.diagnosis import INFLATED_BY, diagnose, leader_of, sentence
from apps.cluster.engine.prediction import WORKING, is_linked, predict
from apps.cluster.engine.values import Finding, FindingKind, Pair, PathState, Snapshot, Variant

NOTHING: Final[Mapping[Pair, str]] = {}
EXPECTED: Final = "Expected result: "


class RepairKind(StrEnum):
    """A repair. The values are stored and public; ``action`` and ``label`` are what REST and pages prefer."""

    WAIT = "wait"
    MOVE_LEADER = "move the leader"
    RELAY = "relay over members"
    PROTECT = "lead packets around"
    MEND_PATHS = "mend the paths"
    PRE_VOTE = "turn pre-vote on"
    PATIENCE = "wait longer before elections"

    @property
    def action(self) -> str:
        """Its identifier in the REST API."""
        return _NAMES[self][0]

    @property
    def label(self) -> str:
        """Its name on pages."""
        return _NAMES[self][1]


_NAMES: Final = {
    RepairKind.WAIT: ("wait", "Wait"),
    RepairKind.MOVE_LEADER: ("transfer_leadership", "Leadership transfer"),
    RepairKind.RELAY: ("relay", "Relay"),
    RepairKind.PROTECT: ("protect", "Route protection"),
    RepairKind.MEND_PATHS: ("restore_links", "Link repair"),
    RepairKind.PRE_VOTE: ("enable_pre_vote", "Pre-vote"),
    RepairKind.PATIENCE: ("raise_election_timeout", "Election timeout"),
}

# By the portal; all else needs hands.
CARRIED_OUT: Final = (RepairKind.MOVE_LEADER, RepairKind.RELAY, RepairKind.PROTECT)
# With these, somebody deposes a healthy leader by coming back.
DEPOSING: Final = {
    FindingKind.OSCILLATING_LEADERSHIP,
    FindingKind.FLAPPING_MEMBER,
    FindingKind.TERM_INFLATION,
}
# Faults that drop only some packets -> the remedy. Switches see no failed link, so they would not reroute.
FILTERS: Final = {
    FindingKind.RELAY_FAILING: "Fix the relay between {}, or choose Remove relays if the direct path has recovered.",
    FindingKind.PEER_PORT_BLOCKED: "Allow the peer port between {}.",
    FindingKind.LARGE_PACKETS_DROPPED: "Correct the MTU between {}.",
}


@dataclass(frozen=True, slots=True)
class Repair:
    """One thing to do.

    Args:
        says: what it is and what it changes, in whole sentences.
        leader: who shall lead, for ``MOVE_LEADER``.
    """

    kind: RepairKind
    says: str
    leader: str = ""


def repairs(
    snapshot: Snapshot,
    able: Collection[str] = (),
    relayed: Mapping[Pair, str] = NOTHING,
    findings: Sequence[Finding] | None = None,
) -> tuple[Repair, ...]:
    """Return what helps now, least disruptive first; empty when nothing is wrong. See ``relays`` for the rest.

    Args:
        findings: what ``diagnose`` returned; without, the past does not count.

    Complexity: members^6.
    """
    findings = diagnose(snapshot) if findings is None else findings
    urgent = [finding for finding in findings if finding.is_urgent]
    ways = relays(snapshot, able, relayed)
    filtered = {frozenset(pair): one.kind for one in findings if one.kind in FILTERS for pair in one.pairs}
    cut_hops = tuple(
        (start, hub)
        for (start, end), hub in relayed.items()
        if filtered.get(frozenset((start, end))) is FindingKind.RELAY_FAILING
        and is_linked(snapshot, start, hub) is False
    )
    urgent = [replace(one, pairs=(*one.pairs, *cut_hops)) if one.pairs else one for one in urgent]
    ladder = _ladder(snapshot, urgent, ways if ways != relayed else NOTHING, filtered) if urgent else ()
    return (*ladder, *_settings({finding.kind for finding in findings}, snapshot.variant))


def relays(snapshot: Snapshot, able: Collection[str], relayed: Mapping[Pair, str]) -> dict[Pair, str]:
    """Return over whom members should send to those whom they do not reach: (from, to) -> who passes it on.

    Whoever passes on sends over others too where it has to, each one step nearer: even the ends of a row of members
    reach each other.

    Args:
        able: members that can pass packets on, the preferred ones first.
        relayed: what is in force. It stays where packets pass.
    """
    ways = {pair: over for pair, over in relayed.items() if is_linked(snapshot, *pair) is not False}
    for end in able:
        steps, found = {end: end}, [end]
        for name in found:  # grows: the nearest first
            for start in able:
                if start not in steps and (start, name) not in relayed and _passes(snapshot, start, name):
                    steps[start] = name
                    found.append(start)
        ways |= {
            (start, end): over for start, over in steps.items() if is_linked(snapshot, start, end) is False
        }
    return ways


def _passes(snapshot: Snapshot, one: str, other: str) -> bool:
    """Hosts forward packets also while their members restart."""
    return snapshot.path(one, other) in WORKING and snapshot.path(other, one) in WORKING


def _ladder(
    snapshot: Snapshot,
    findings: list[Finding],
    over: Mapping[Pair, str],
    filtered: Mapping[frozenset[str], FindingKind],
) -> Iterator[Repair]:
    if all(finding.heals_itself for finding in findings):
        yield Repair(RepairKind.WAIT, "The cluster is expected to recover within seconds.")
        return
    pairs = {frozenset(pair): filtered.get(frozenset(pair)) for one in findings for pair in one.pairs}
    if not pairs:  # no path is at fault, so neither another leader nor another route helps
        return
    leader = leader_of(snapshot, predict(snapshot))
    if leader is not None:
        snapshot = _without_write_errors_of_cuts(snapshot, leader)
    if leader is not None and (heir := _heir(snapshot, leader)):
        after = sentence(led := led_by(snapshot, heir), diagnose(led))
        says = f"Transfer leadership from {leader} to {heir}; writes pause for less than a second. {EXPECTED}{after}"
        yield Repair(RepairKind.MOVE_LEADER, says, heir)
    yield from _ways_around(snapshot, leader, pairs, over)


def _without_write_errors_of_cuts(snapshot: Snapshot, leader: str) -> Snapshot:
    """Drop the write errors of members that are cut off from the leader: they end when the member is reconnected."""
    members = tuple(
        replace(member, refuses="") if is_linked(snapshot, leader, member.name) is False else member
        for member in snapshot.members
    )
    return replace(snapshot, members=members)


def _settings(kinds: Collection[FindingKind], variant: Variant) -> Iterator[Repair]:
    """Say with which settings nobody deposes a leader by coming back."""
    if not DEPOSING & {*kinds}:
        return
    if variant.pre_vote is False:
        says = (
            "Restart the members one at a time with --pre-vote=true, the leader last, "
            "so that a rejoining member does not force an election."
        )
        yield Repair(RepairKind.PRE_VOTE, says)
    elif variant.pre_vote is None and variant.election_timeout_ms:
        says = (
            f"The election timeout is {variant.election_timeout_ms} ms. Set it above the longest expected outage, "
            "so that a rejoining member does not force an election."
        )
        yield Repair(RepairKind.PATIENCE, says)


def _ways_around(
    snapshot: Snapshot,
    leader: str | None,
    pairs: Mapping[frozenset[str], FindingKind | None],
    over: Mapping[Pair, str],
) -> Iterator[Repair]:
    """Yield the repairs for cut pairs, each given with its key in ``FILTERS``, or ``None`` if no packet passes."""
    joined = _joined(snapshot, over, leader)
    reconnects = any(frozenset(pair) in pairs for pair in over)
    if over and (reconnects if leader else predict(joined).can_elect is not False):
        hubs = " and ".join(sorted({*over.values()}))
        says = f"Relay traffic between the disconnected members through {hubs}. {EXPECTED}"
        yield Repair(RepairKind.RELAY, says + sentence(joined, diagnose(joined)))
    for cause in (None, *FILTERS):
        cut = ", ".join(sorted(" and ".join(sorted(pair)) for pair in pairs if pairs[pair] is cause))
        if cut and cause:
            yield Repair(RepairKind.MEND_PATHS, FILTERS[cause].format(cut))
        elif cut:
            whole = _joined(snapshot, permutations(snapshot.names, 2), leader)
            says = f"Reroute traffic between {cut} over other links, if any remain. {EXPECTED}"
            yield Repair(RepairKind.PROTECT, says + sentence(whole, diagnose(whole)))
            yield Repair(RepairKind.MEND_PATHS, f"Restore connectivity between {cut}.")


def _heir(snapshot: Snapshot, leader: str) -> str | None:
    """Return whose leadership would hurt fewest members, when that is fewer than now and the leader can hand over."""
    terms = {member.name: member.term or 0 for member in snapshot.members}
    if not snapshot.variant.pre_vote and max(terms.values()) >= terms[leader] + INFLATED_BY:
        return None
    responding = [member.name for member in snapshot.members if member.is_answering]
    if leader not in responding:
        return None
    harm = {
        name: _harm(led_by(snapshot, name))
        for name in responding
        if name != leader and is_linked(snapshot, leader, name) and predict(snapshot).has_quorum[name]
    }
    best = min(harm, key=lambda name: (harm[name], name), default=None)
    return best if best is not None and harm[best] < _harm(snapshot) else None


def led_by(snapshot: Snapshot, leader: str) -> Snapshot:
    """Return the cluster as it would be if somebody else led: whoever reaches the new leader follows."""
    members = tuple(
        replace(member, leader=leader if is_linked(snapshot, leader, member.name) else None)
        for member in snapshot.members
    )
    return replace(snapshot, members=members)


def _joined(snapshot: Snapshot, pairs: Iterable[Pair], leader: str | None) -> Snapshot:
    """Return the cluster as it would be if these paths worked too."""
    joined = replace(snapshot, paths={**snapshot.paths, **dict.fromkeys(pairs, PathState.UP)})
    return joined if leader is None else led_by(joined, leader)


def _harm(snapshot: Snapshot) -> int:
    """Return how many members are in urgent trouble."""
    return len({name for finding in diagnose(snapshot) if finding.is_urgent for name in finding.members})
