"""Decides the state of each path from sources that may disagree.

Probes of the peer port outrank UDP probes. That a member follows its leader outranks both, unless its connections have
stalled or its timers have not yet had time to notice the cut.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import permutations

from apps.cluster.engine.peer_checks import PeerCheck, PortState
from apps.cluster.engine.reachability import PathWord, paths_of
from apps.cluster.engine.values import Member, Pair, PathState

_RESPONSES = {PortState.OPEN, PortState.REFUSED}


@dataclass(frozen=True, slots=True)
class Probes:
    """The current results of all agents: ``words`` as in ``paths_of``, ``checks`` by (from, to)."""

    words: Mapping[str, Mapping[str, PathWord]]
    checks: Mapping[Pair, PeerCheck]

    def check(self, start: str, end: str) -> PeerCheck:
        """Return the checks from one member to another."""
        return self.checks.get((start, end), PeerCheck())

    def both(self, pair: Pair) -> tuple[PeerCheck, PeerCheck]:
        """Return the checks in both directions."""
        return self.check(*pair), self.check(*pair[::-1])

    def towards(self, end: str) -> set[PortState | None]:
        """Return the results of all probes of a member's port."""
        return {check.tcp for pair, check in self.checks.items() if pair[1] == end}

    def udp(self, start: str, end: str) -> PathState:
        """Return how UDP probes from one member arrive at another; unknown unless both agents exchange them."""
        if start not in self.words.get(end, {}) or end not in self.words.get(start, {}):
            return PathState.UNKNOWN
        return self.words[end][start].heard


def weighed_paths(
    members: Sequence[Member],
    probes: Probes,
    reported: Mapping[Pair, PathState],
    unnoticed: Collection[Pair] = (),
) -> dict[Pair, PathState]:
    """Return the known paths. Complexity: O(members^3).

    Args:
        reported: those that members report directly. They count where the peer port is not probed.
        unnoticed: those on which members may not have noticed a cut yet.
    """
    paths = _probed_paths(members, probes)
    following = _following(members)
    failing = {one.name for one in members if one.is_answering} - {
        name for pair in following for name in pair
    }
    for member in members:
        # Lost large packets break a path only once replication suffers: TCP may have found a size that passes.
        for peer in members if member.name in failing else ():
            pair = member.name, peer.name
            if False in (probes.check(*pair).size_passes, probes.check(*pair[::-1]).size_passes):
                paths[pair] = paths[pair[::-1]] = PathState.DOWN
    down = {pair for pair, state in paths.items() if state is PathState.DOWN}
    recent = {
        pair for pair in down if PortState.PENDING in (probes.check(*pair).tcp, probes.check(*pair[::-1]).tcp)
    }
    # Members notice a partition one after the other. Once one has, the others are not awaited.
    confirmed = recent if any(failing & {*pair} for pair in recent) else set()
    confirmed = confirmed | {pair for pair in down if _is_certain(probes, pair, pair in unnoticed)}
    contradicted = (down & following) - confirmed
    unreliable = {name for pair in contradicted for name in pair}
    for pair in down - confirmed:
        if pair in contradicted - recent and pair in unnoticed and not _is_flowing(probes, pair):
            del paths[pair]
        elif pair in contradicted - recent or _is_flowing(probes, pair):
            paths[pair] = PathState.UP
        elif unreliable & {*pair} and not failing & {*pair}:
            del paths[pair]
    lossy = {pair for pair, state in paths.items() if state is PathState.LOSSY}
    return paths | {
        pair: state
        for pair, state in reported.items()
        if (state is PathState.DOWN or pair not in lossy) and not any(one.tcp for one in probes.both(pair))
    }


def _is_flowing(probes: Probes, pair: Pair) -> bool:
    """Whether established connections work, although new ones fail."""
    return {check.is_flowing for check in probes.both(pair)} - {None} == {True}


def _is_certain(probes: Probes, pair: Pair, is_unnoticed: bool) -> bool:
    """Whether a path is down whatever the members report. A refusal alone may come from a member that has stopped."""
    is_silent = PathState.DOWN in (probes.udp(*pair), probes.udp(*pair[::-1]))
    return not _is_flowing(probes, pair) and any(
        check.is_blocked
        and (is_silent or check.tcp is not PortState.REFUSED)
        and (is_unnoticed or check.is_flowing is False)
        for check in probes.both(pair)
    )


def _probed_paths(members: Sequence[Member], probes: Probes) -> dict[Pair, PathState]:
    """Return the paths according to the probes alone."""
    silent = {one.name for one in members if not one.is_answering}
    paths = paths_of(
        {
            name: {
                peer: _with_port(word, probes.check(name, peer), peer in silent)
                for peer, word in words.items()
            }
            for name, words in probes.words.items()
        }
    )
    for start, end in permutations(members, 2):
        pair = start.name, end.name
        # A stopped member is no network fault, and one direction of connecting carries messages both ways.
        check, back = probes.both(pair)
        others_get_through = check.tcp is not PortState.REFUSED and bool(
            probes.towards(end.name) & _RESPONSES
        )
        is_needed = check.is_flowing is False or not back.is_open
        if (end.is_answering or others_get_through) and check.is_blocked and is_needed:
            if PathState.DOWN not in (paths.get(pair), paths.get(pair[::-1])):
                paths[pair] = paths[pair[::-1]] = PathState.DOWN
        elif check.is_open:
            paths = {pair: PathState.UP, pair[::-1]: PathState.UP} | paths
    return paths


def _with_port(word: PathWord, check: PeerCheck, is_stopped: bool) -> PathWord:
    """A TCP handshake proves both directions, whatever happens to UDP. So does the refusal of a stopped member."""
    if not (check.is_open or (is_stopped and check.tcp is PortState.REFUSED)):
        return word
    return replace(word, heard=PathState.UP if word.heard is PathState.DOWN else word.heard, hears_us=True)


def _following(members: Sequence[Member]) -> set[Pair]:
    """Return both directions between each leader and the members that follow it and keep up with it."""
    return {
        pair
        for member, leader in permutations(members, 2)
        if member.is_answering
        and member.leader == leader.name
        and (leader.leader == leader.name or not leader.is_answering)
        and (not member.refuses or leader.refuses)
        for pair in ((member.name, leader.name), (leader.name, member.name))
    }
