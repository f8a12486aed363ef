"""What is wrong with a cluster, said so that an operator knows who suffers, why, and whether waiting helps.

Source: When Raft Meets SDN (APNet 2017), scenarios P1 and P2. Deviation: classes beyond those two are ours, after
runs of real clusters and public incident reports. What members say of their leader is believed before the prediction:
their logs are read one after the other, so on a busy cluster they differ though all is well.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import combinations, permutations

from apps.cluster.engine.prediction import (
    WORKING,
    Prediction,
    disruptors,
    is_contained,
    is_linked,
    predict,
    without,
)
from apps.cluster.engine.recurrence import Past, recurring
from apps.cluster.engine.values import Finding, FindingKind, Pair, PathState, Snapshot

KINDS = tuple(FindingKind)
NOTHING = Past()
ROUND_TRIPS = 10  # of which an election timeout takes at least so many. Source: etcd's tuning guide
INFLATED_BY = 2  # terms; one more is what any election takes


def diagnose(snapshot: Snapshot, past: Past = NOTHING, now_s: float = 0.0) -> tuple[Finding, ...]:
    """Return what is wrong, worst first; empty when somebody leads and all members are known to reach each other.

    Args:
        past: what happened until ``now_s``, epoch seconds.

    Complexity: O(members^5), about 15 ms for nine.

    >>> from apps.cluster.engine.values import Member
    >>> cut = {("a", "b"): PathState.DOWN, ("b", "a"): PathState.DOWN}
    >>> [finding.kind.value for finding in diagnose(Snapshot((Member("a"), Member("b")), cut))]
    ['no quorum connected', 'dangerous settings']
    """
    prediction = predict(snapshot)
    leader = leader_of(snapshot, prediction)
    found: list[Finding] = []
    if leader is not None:
        found += [*_outsiders(snapshot, leader), *_refusing(snapshot, leader)]
    elif snapshot.tells_leader or prediction.can_elect is False:
        found += _leaderless_cluster(snapshot, prediction)
    if leader is not None or prediction.can_elect:
        found += _one_failure_away(snapshot, leader)
    if leader is not None:
        found += _single_links(snapshot, leader)
    found += [*_silent(snapshot, leader), *_settings(snapshot), *_paths(snapshot, leader)]
    found += _inflated(snapshot, leader)
    seen = {finding.kind for finding in found}  # what is seen now says more than what was
    found += [finding for finding in recurring(snapshot, past, now_s) if finding.kind not in seen]
    return worst_first(found)


def worst_first(findings: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return findings in the order in which they are shown. Past elections do not hide a fault that lasts."""

    def rank(finding: Finding) -> tuple[bool, bool, int]:
        is_past = finding.kind is FindingKind.OSCILLATING_LEADERSHIP and not finding.pairs
        return not finding.is_urgent, is_past, KINDS.index(finding.kind)

    return tuple(sorted(findings, key=rank))


def sentence(snapshot: Snapshot, findings: Sequence[Finding]) -> str:
    """Return what stands on top of the cluster's page: the worst finding, and whether waiting helps.

    Args:
        findings: what ``diagnose`` returned for this snapshot.
    """
    if findings and findings[0].is_urgent:
        heals = {
            True: " Automatic recovery is expected.",
            False: " It will not recover without a repair.",
            None: "",
        }
        return findings[0].says + heals[findings[0].heals_itself]
    leader = leader_of(snapshot, predict(snapshot))
    leads = f"{leader} is the leader" if snapshot.tells_leader else "The leader is not reported"
    if findings:
        return f"{leads}. {findings[0].says}"
    return f"{leads}, and all {len(snapshot.members)} members are connected."


def leader_of(snapshot: Snapshot, prediction: Prediction) -> str | None:
    """Return who leads in the members' words, the newest term's if they differ.

    Nobody leads who is known to reach no quorum, or whom so many deny that no quorum can follow.
    """
    heard = [member for member in snapshot.members if member.is_answering]
    named = [member.leader for member in heard]
    deniers = len(snapshot.members) - prediction.quorum
    claims = [
        (-1 if member.term is None else member.term, member.leader)
        for member in heard
        if member.leader in snapshot.names
        and prediction.has_quorum[member.leader] is not False
        and len(named) - named.count(member.leader) <= deniers
    ]
    return max(claims, key=lambda claim: claim[0])[1] if claims else None


def _leaderless_cluster(snapshot: Snapshot, prediction: Prediction) -> Iterator[Finding]:
    """Say why nobody leads, and whether somebody will."""
    answering = tuple(member.name for member in snapshot.members if member.is_answering)
    if not answering:
        return
    cure = f"Restore connectivity {_between(prediction.behind)} to allow an election."
    connected = tuple(name for name, has in prediction.has_quorum.items() if has)
    able = [name for name, can in prediction.is_electable.items() if can is not False]
    if prediction.can_elect is False and not connected:
        reaches = "is known to reach" if None in prediction.has_quorum.values() else "reaches"
        says = (
            f"A quorum is {prediction.quorum} of {len(snapshot.members)} members, and no member "
            f"{reaches} a quorum. All client requests fail. {cure}"
        )
        yield Finding(FindingKind.NO_QUORUM, snapshot.names, prediction.behind, says, False, True)
    elif prediction.can_elect is False:
        says = (
            f"No leader can be elected: {listed(connected)} {_verb(connected, 'reaches', 'reach')} a quorum but "
            f"{_verb(connected, 'lacks', 'lack')} log entries that other members have. "
            f"All client requests fail. {cure}"
        )
        yield Finding(FindingKind.STALE_LOG_DEADLOCK, connected, prediction.behind, says, False, True)
    elif (
        prediction.can_elect
        and is_contained(snapshot.variant) is False
        and all(disruptors(snapshot, a) for a in able)
    ):
        yield _oscillating(snapshot, able)
    elif prediction.can_elect:
        says = f"The cluster has no leader. Client requests fail until {listed(able, 'or')} is elected."
        yield Finding(FindingKind.NO_LEADER, snapshot.names, (), says, True, True)
    else:
        silent = [name for name in snapshot.names if name not in answering]
        runs = _verb(silent, "it is", "they are")
        why = "too few paths are probed"
        if silent:
            why = f"no response from {listed(silent)}. Check that {runs} running"
        says = (
            f"No leader is known. Client requests to {listed(answering)} fail. "
            f"It is unknown whether an election can succeed: {why}."
        )
        yield Finding(FindingKind.NO_LEADER, answering, (), says, None, True)


def _outsiders(snapshot: Snapshot, leader: str) -> Iterator[Finding]:
    """Say who is cut off from the leader, and who deposes it for that."""
    cut = [name for name in snapshot.names if is_linked(snapshot, leader, name) is False]
    rebels = disruptors(snapshot, leader)
    contained = is_contained(snapshot.variant)
    if rebels and contained is False:
        yield _oscillating(snapshot, [leader])
        cut = [name for name in cut if name not in rebels]
    if cut:
        is_deaf = all(snapshot.path(name, leader) in WORKING for name in cut)
        verb = (
            _verb(cut, "receives no packets from", "receive no packets from") if is_deaf else "cannot reach"
        )
        says = (
            f"{_members(cut)} {verb} the leader {leader}. Client requests to {_verb(cut, 'it', 'them')} fail."
        )
        if rebels and contained is None:
            says += " Without pre-vote or check-quorum, the leader will change repeatedly."
        pairs = _down(snapshot, ((leader, name) for name in cut))
        yield Finding(FindingKind.LEADERLESS_MEMBER, tuple(cut), pairs, says, False, True)
    lost = [
        member.name
        for member in snapshot.members
        if member.is_answering
        and member.leader is None
        and is_linked(snapshot, leader, member.name) is not False
    ]
    if lost:
        heals = True if all(is_linked(snapshot, leader, name) for name in lost) else None
        why = "the path between them is up" if heals else "the state of the path between them is unknown"
        says = f"{_members(lost)} {_verb(lost, 'reports', 'report')} no leader although {leader} is the leader; {why}."
        yield Finding(FindingKind.LEADERLESS_MEMBER, tuple(lost), (), says, heals, True)


def _refusing(snapshot: Snapshot, leader: str) -> Iterator[Finding]:
    """Say whose clients cannot write though these members follow the leader, by reason."""
    whose: dict[str, list[str]] = {}
    for member in snapshot.members:
        if member.is_answering and member.leader and is_linked(snapshot, leader, member.name) is not False:
            whose.setdefault(member.refuses, []).append(member.name)
    for why, names in whose.items():
        if why:
            says = f"Writes to {listed(names)} fail: {why}."
            yield Finding(FindingKind.WRITES_REFUSED, tuple(names), (), says, None, True)


def _oscillating(snapshot: Snapshot, leaders: Sequence[str]) -> Finding:
    """Say that leadership moves on and on; it ends once somebody leads whom nobody deposes."""
    rebels = [
        name for name in snapshot.names if any(name in disruptors(snapshot, leader) for leader in leaders)
    ]
    electable = predict(snapshot).is_electable
    calm = [name for name, can in electable.items() if can and not disruptors(snapshot, name)]
    if len(leaders) == 1:
        rebel = _verb(rebels, "loses contact with {} and forces", "lose contact with {} and force").format(
            leaders[0]
        )
        why = f"{listed(rebels)} {rebel} elections"
    else:
        why = "no candidate reaches all members, and those that it does not reach force elections"
    end = f" until {listed(calm, 'or')} is elected" if calm else ""
    says = f"The leader changes repeatedly{end}: {why}. Client requests fail during each election."
    pairs = _down(snapshot, ((leader, name) for leader in leaders for name in rebels))
    return Finding(FindingKind.OSCILLATING_LEADERSHIP, tuple(rebels), pairs, says, bool(calm), True)


def _inflated(snapshot: Snapshot, leader: str | None) -> Iterator[Finding]:
    """Say who has called elections in vain, and will depose the leader once its network is back."""
    terms = {member.name: member.term for member in snapshot.members if member.term is not None}
    if leader not in terms or snapshot.variant.pre_vote:
        return
    ahead = [name for name, term in terms.items() if term >= terms[leader] + INFLATED_BY]
    if ahead:
        says = (
            f"{_members(ahead)} {_verb(ahead, 'has', 'have')} started failed elections up to term "
            f"{max(terms.values())}, while {leader} is the leader in term {terms[leader]}. "
            f"When connectivity returns, {leader} will have to step down."
        )
        yield Finding(FindingKind.TERM_INFLATION, tuple(ahead), (), says, None, False)


def _one_failure_away(snapshot: Snapshot, leader: str | None) -> Iterator[Finding]:
    """Say whose failure would leave the cluster without a leader; of small clusters the settings speak."""
    members, links = _critical(snapshot, leader)
    if members or links:
        whose = [*members, *(f"the path {_between([link])}" for link in links)]
        says = f"If {listed(whose, 'or')} also fails, no leader can be elected."
        pairs = tuple(pair for link in links for pair in (link, link[::-1]))
        yield Finding(FindingKind.ONE_FAILURE_AWAY, members, pairs, says, False, False)


def _critical(snapshot: Snapshot, leader: str | None) -> tuple[tuple[str, ...], tuple[Pair, ...]]:
    """Return the members, and the links between others, that no election survives. Followers count as up to date."""
    if len(snapshot.members) < 3:
        return (), ()
    newest = max((member.log for member in snapshot.members if member.log), default=None)
    followers = [name for name in snapshot.names if leader is not None and is_linked(snapshot, leader, name)]
    level = replace(
        snapshot,
        members=tuple(
            replace(member, log=newest) if member.name in followers else member for member in snapshot.members
        ),
    )
    members = tuple(
        name for name in snapshot.names if predict(without(level, members=(name,))).can_elect is False
    )
    links = tuple(
        link
        for link in combinations(snapshot.names, 2)
        if not set(link) & set(members)
        and is_linked(snapshot, *link)
        and predict(without(level, link=link)).can_elect is False
    )
    return members, links


def _single_links(snapshot: Snapshot, leader: str) -> Iterator[Finding]:
    """Say who follows the leader over the only path that it has to a quorum: it could follow nobody else."""
    connected = {name for name, has in predict(snapshot).has_quorum.items() if has is not False}
    alone = [
        name
        for name in snapshot.names
        if name != leader
        and is_linked(snapshot, leader, name)
        and (others := connected - {name, leader})
        and all(is_linked(snapshot, other, name) is False for other in others)
    ]
    if alone:
        reaches, it = _verb(alone, "reaches", "reach"), _verb(alone, "it", "them")
        says = (
            f"{_members(alone)} {reaches} a quorum only through {leader}. If that path fails or the leader changes, "
            f"client requests to {it} will fail."
        )
        pairs = tuple(pair for name in alone for pair in ((leader, name), (name, leader)))
        yield Finding(FindingKind.SINGLE_LINK, tuple(alone), pairs, says, False, False)


def _silent(snapshot: Snapshot, leader: str | None) -> Iterator[Finding]:
    """Say who does not answer, and what it would mean if they were down."""
    silent = tuple(member.name for member in snapshot.members if not member.is_answering)
    if not silent:
        return
    if len(silent) == len(snapshot.members):
        says = "No member responds. It is unknown whether the cluster serves its clients."
        yield Finding(FindingKind.NOT_ANSWERING, silent, (), says, None, True)
        return
    if leader in silent:
        says = (
            f"The other members follow {leader}, but it does not respond: requests sent to the leader fail."
        )
        yield Finding(FindingKind.UNREACHED_LEADER, (leader,), (), says, None, False)
        silent = tuple(name for name in silent if name != leader)
        if not silent:
            return
    runs = _verb(silent, "does not respond and may be down", "do not respond and may be down")
    says = f"{_members(silent)} {runs}."
    worst = without(snapshot, members=silent)
    if predict(worst).can_elect is False:
        says += f" Without {_verb(silent, 'it', 'them')} no leader can be elected."
    elif any(_critical(worst, leader)) and not any(_critical(snapshot, leader)):
        says += f" Without {_verb(silent, 'it', 'them')} the next failure may stop the cluster."
    yield Finding(FindingKind.NOT_ANSWERING, silent, (), says, None, False)


def _settings(snapshot: Snapshot) -> Iterator[Finding]:
    """Say which settings turn small troubles into large ones."""
    count, says = len(snapshot.members), []
    if count == 1:
        says.append("The cluster has one member and no redundancy; three members tolerate one failure.")
    elif count == 2:
        says.append(
            "The cluster has two members and stops when either fails; three members tolerate one failure."
        )
    elif count % 2 == 0:
        says.append(f"{count} members tolerate no more failures than {count - 1}; add or remove a member.")
    if snapshot.variant.pre_vote is False and count > 1:
        says.append("Pre-vote is off: a member that rejoins after a partition forces an election.")
    timeout_ms, rtt_ms = snapshot.variant.election_timeout_ms, snapshot.rtt_ms
    if timeout_ms is not None and rtt_ms is not None and timeout_ms < ROUND_TRIPS * rtt_ms:
        says.append(
            f"The election timeout is {timeout_ms} ms, but the RTT is up to {rtt_ms:.0f} ms, which causes "
            f"unnecessary elections. Set the timeout to at least {ROUND_TRIPS * rtt_ms:.0f} ms."
        )
    if says:
        yield Finding(FindingKind.DANGEROUS_SETTINGS, (), (), " ".join(says), False, False)


def _paths(snapshot: Snapshot, leader: str | None) -> Iterator[Finding]:
    """Say what is wrong with single paths: those cut without harm yet, one-way, lossy and unknown ones."""
    state = {pair: snapshot.path(*pair) for pair in permutations(snapshot.names, 2)}
    down = [pair for pair in state if state[pair] is PathState.DOWN]
    one_way = [pair for pair in down if state[pair[::-1]] in WORKING]
    cut = [
        pair
        for pair in down
        if pair not in one_way
        and (
            not snapshot.tells_leader
            or (leader is not None and all(is_linked(snapshot, leader, a) for a in pair))
        )
    ]
    lossy = [pair for pair in state if state[pair] is PathState.LOSSY]
    unknown = [pair for pair in state if state[pair] is PathState.UNKNOWN]
    if cut:
        says = f"The path {_between(cut)} is down."
        if leader is not None:
            says += f" Clients are not affected while {leader} is the leader."
        yield _path_finding(FindingKind.CUT_PATH, cut, says, False)
    if one_way:
        says = f"One-way connectivity: no packets arrive {from_to(one_way)}. Raft needs both directions."
        yield _path_finding(FindingKind.ONE_WAY_PATH, one_way, says, False)
    if lossy:
        says = f"Packet loss {from_to(lossy)}: writes slow down, and unnecessary elections may start."
        yield _path_finding(FindingKind.LOSSY_PATH, lossy, says, None)
    if len(unknown) == len(state) > 0:
        says = "Connectivity between members is unknown: no agent reports usable probe results."
        yield _path_finding(FindingKind.UNKNOWN_PATH, unknown, says, None)
    elif unknown:
        says = f"Connectivity {_between(unknown)} is unknown: no agent reports usable probe results."
        yield _path_finding(FindingKind.UNKNOWN_PATH, unknown, says, None)


def _path_finding(kind: FindingKind, pairs: Sequence[Pair], says: str, heals: bool | None) -> Finding:
    return Finding(
        kind, tuple(dict.fromkeys(name for pair in pairs for name in pair)), tuple(pairs), says, heals, False
    )


def _down(snapshot: Snapshot, links: Iterable[Pair]) -> tuple[Pair, ...]:
    """Return the directions of these links that are down, each once."""
    both = dict.fromkeys(pair for link in links for pair in (link, link[::-1]))
    return tuple(pair for pair in both if snapshot.path(*pair) is PathState.DOWN)


def _between(pairs: Iterable[Pair]) -> str:
    """Return the links in words; from five on only their number."""
    links = {frozenset(pair): f"between {pair[0]} and {pair[1]}" for pair in reversed([*pairs])}
    return listed([*links.values()][::-1]) if len(links) < 5 else f"between {len(links)} pairs of members"


def from_to(pairs: Sequence[Pair]) -> str:
    """Return the directed pairs in words; from five on their number, and the member that all have in common."""
    if len(pairs) < 5:
        return listed([f"from {start} to {end}" for start, end in pairs])
    common = [name for name in pairs[0] if all(name in pair for pair in pairs)]
    return f"on {len(pairs)} paths" + (f" of {common[0]}" if common else "")


def _members(names: Sequence[str]) -> str:
    return f"{_verb(names, 'Member', 'Members')} {listed(names)}"


def _verb(names: Sequence[str], one: str, several: str) -> str:
    return one if len(names) == 1 else several


def listed(names: Sequence[str], word: str = "and") -> str:
    """Return names as a list in a sentence."""
    return f" {word} ".join([", ".join(names[:-1]), names[-1]] if len(names) > 1 else names)
