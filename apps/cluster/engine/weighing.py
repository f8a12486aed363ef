"""Decides the state of each path from sources that may disagree.

In order of rank: what members report and whether their logs advance; probes of the peer port; UDP probes.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import permutations

from apps.cluster.engine.peer_checks import PeerCheck, PortState
from apps.cluster.engine.reachability import PathWord, paths_of
from apps.cluster.engine.values import Member, Pair, PathState


@dataclass(frozen=True, slots=True)
class Probes:
    """The current results of all agents: ``words`` as in ``paths_of``, ``checks`` by (from, to)."""

    words: Mapping[str, Mapping[str, PathWord]]
    checks: Mapping[Pair, PeerCheck]

    def check(self, start: str, end: str) -> PeerCheck:
        """Return the checks from one member to another."""
        return self.checks.get((start, end), PeerCheck())

    def udp(self, start: str, end: str) -> PathState:
        """Return how UDP probes from one member arrive at another; unknown unless both agents exchange them."""
        if start not in self.words.get(end, {}) or end not in self.words.get(start, {}):
            return PathState.UNKNOWN
        return self.words[end][start].heard


def weighed_paths(
    members: Sequence[Member], probes: Probes, reported: Mapping[Pair, PathState]
) -> dict[Pair, PathState]:
    """Return the known paths; ``reported`` are those that members report directly. Complexity: O(members^2)."""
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
    contradicted = (down & following) - confirmed
    unreliable = {name for pair in contradicted for name in pair}
    for pair in down - confirmed:
        if pair in contradicted - recent:
            paths[pair] = PathState.UP
        elif unreliable & {*pair} and not failing & {*pair}:
            del paths[pair]
    lossy = {pair for pair, state in paths.items() if state is PathState.LOSSY}
    return paths | {
        pair: state for pair, state in reported.items() if state is PathState.DOWN or pair not in lossy
    }


def _probed_paths(members: Sequence[Member], probes: Probes) -> dict[Pair, PathState]:
    """Return the paths according to the probes alone."""
    paths = paths_of(
        {
            name: {peer: _with_port(word, probes.check(name, peer)) for peer, word in words.items()}
            for name, words in probes.words.items()
        }
    )
    for start, end in permutations(members, 2):
        pair = start.name, end.name
        # A stopped member is no network fault, and one direction of connecting carries messages both ways.
        if end.is_answering and probes.check(*pair).is_blocked and not probes.check(*pair[::-1]).is_open:
            if PathState.DOWN not in (paths.get(pair), paths.get(pair[::-1])):
                paths[pair] = paths[pair[::-1]] = PathState.DOWN
        elif probes.check(*pair).is_open:
            paths = {pair: PathState.UP, pair[::-1]: PathState.UP} | paths
    return paths


def _with_port(word: PathWord, check: PeerCheck) -> PathWord:
    """A TCP handshake proves both directions, whatever happens to UDP."""
    if not check.is_open:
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
