"""Which cuts would hurt a cluster: the smallest sets of links whose failure parts members or costs the leader."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from itertools import permutations

from apps.cluster.engine.prediction import predict
from apps.cluster.engine.routes.failure_sets import failure_sets
from apps.cluster.engine.routes.forwarding import Ending, Walk
from apps.cluster.engine.routes.graph import graph_of
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.routes.verification import follower, link_names
from apps.cluster.engine.values import Pair, PathState, Snapshot


@dataclass(frozen=True, slots=True)
class HarmfulCut:
    """Links whose joint failure does harm that no part of them does.

    Args:
        links: their names; none: the harm is there although all work.
        parted: members whose packets no longer arrive, as (from, to).
        can_elect: whether somebody can still be elected; ``None``: cannot be known.
    """

    links: tuple[str, ...]
    parted: tuple[Pair, ...]
    can_elect: bool | None

    @property
    def says(self) -> str:
        """Return what happens in a sentence."""
        pairs = list(dict.fromkeys(" and ".join(sorted(pair)) for pair in self.parted))
        others = f", and {len(pairs) - 1} more pair{'s' * (len(pairs) > 2)}," if len(pairs) > 1 else ""
        when = f"Without {' and '.join(self.links)}" if self.links else "With all links up"
        election = {True: "", None: "an election may fail", False: "no leader can be elected"}[self.can_elect]
        parted = f"{pairs[0]}{others} are disconnected" if pairs else ""
        return f"{when}, {'; '.join(filter(None, (parted, election)))}."


def harmful_cuts(
    network: ControlNetwork, routes: Routes, snapshot: Snapshot, most: int = 2
) -> tuple[HarmfulCut, ...]:
    """Return the cuts of up to ``most`` links that would hurt under these routes, smallest first.

    A larger cut is told only if it does worse than every smaller one in it: parting members is bad, not knowing whether
    anybody can be elected is worse, knowing that nobody can is worst.

    Args:
        snapshot: the cluster's members, logs and settings; paths between members in the network follow from the routes
            instead.

    Returns:
        The cuts; none if no such cut hurts. Complexity: O(links^most x members^3).
    """
    names = _joined(network, snapshot)
    walks = _walks(network, routes, names)

    def trial(failed: int) -> tuple[tuple[Pair, ...], int]:
        asked = 0
        for walk in (ways := walks(failed)).values():
            asked |= walk.asked
        return _lost(ways), asked

    found: list[tuple[int, int, HarmfulCut]] = []
    known: dict[tuple[Pair, ...], bool | None] = {}
    for failed, parted in failure_sets(trial, most):
        if parted not in known:
            known[parted] = predict(_parted(snapshot, names, parted)).can_elect
        harm = _harm(parted, known[parted])
        if harm > max((before for links, before, _ in found if links & failed == links), default=0):
            found.append((failed, harm, HarmfulCut(link_names(network, failed), parted, known[parted])))
    return tuple(cut for _, _, cut in found)


def without_links(
    network: ControlNetwork, routes: Routes, snapshot: Snapshot, links: Collection[str]
) -> Snapshot:
    """Return the cluster as it would be if these links failed and switches went on with these routes."""
    names = _joined(network, snapshot)
    failed = sum(1 << index for index, link in enumerate(network.links) if link.name in links)
    return _parted(snapshot, names, _lost(_walks(network, routes, names)(failed)))


def _joined(network: ControlNetwork, snapshot: Snapshot) -> list[str]:
    return [name for name in snapshot.names if name in network.members]


def _walks(
    network: ControlNetwork, routes: Routes, names: Collection[str]
) -> Callable[[int], dict[Pair, Walk]]:
    """Return what follows packets between all members while some links have failed."""
    graph = graph_of(network)
    at = {name: network.switches.index(network.members[name]) for name in names}
    follow = {name: follower(network, graph, routes, name) for name in names}
    return lambda failed: {(a, b): follow[b](at[a], failed) for a, b in permutations(names, 2)}


def _lost(walks: Mapping[Pair, Walk]) -> tuple[Pair, ...]:
    return tuple(pair for pair, walk in walks.items() if walk.ending is not Ending.DELIVERED)


def _harm(parted: tuple[Pair, ...], can_elect: bool | None) -> int:
    return {True: int(bool(parted)), None: 2, False: 3}[can_elect]


def _parted(snapshot: Snapshot, names: list[str], parted: tuple[Pair, ...]) -> Snapshot:
    """Return the cluster with the paths that routes leave."""
    paths: Mapping[Pair, PathState] = {
        pair: PathState.DOWN if pair in parted else PathState.UP for pair in permutations(names, 2)
    }
    return replace(snapshot, paths={**snapshot.paths, **paths})
