"""Which link each virtual subnet rides on: its home while that is up, else a stable choice among the others.

Both gateways compute the same map from the same states without talking, so the choice must be deterministic and a
failing link must move only its own subnets.

Source: Durga (WAN-aware MPTCP, TNSM 2021), the gateway's map M from virtual subnets to links. Weighted rendezvous
hashing: Thaler and Ravishankar 1998, weights after Schindelhauer and Schomaker 2005 (score ``-w / ln h``).
Deviation: the paper's own placement rule was not at hand; rendezvous is our choice.
"""

import hashlib
import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from apps.wan.shared.engine.addresses import version_of


@dataclass(frozen=True, slots=True)
class LinkWeight:
    """A link that may carry subnets; ``weight`` > 0, e.g. its rate in bit/s."""

    name: str
    weight: float


@dataclass(frozen=True, slots=True)
class Move:
    """A subnet that changes its link; ``from_link`` is empty when it had none."""

    index: int
    from_link: str
    to_link: str


@dataclass(frozen=True, slots=True)
class MapPlan:
    """The map, and what changes against the current one. ``is_stranded``: no link is up, everything stays."""

    mapping: Mapping[int, str]
    moves: tuple[Move, ...]
    is_stranded: bool


@dataclass(frozen=True, slots=True)
class Usable:
    """Which links may carry what.

    Args:
        multipath: for subflows, whose connections go on over other links.
        single_path: for whole connections.
        pausing: fall silent at times.
        silent: are in a pause now; subflows that sit it out may stay, none should come.
    """

    multipath: frozenset[str]
    single_path: frozenset[str]
    pausing: frozenset[str] = frozenset()
    silent: frozenset[str] = frozenset()

    def without(self, drained: frozenset[str]) -> "Usable":
        """Return the same without drained links, except for traffic that has no other link."""
        if not drained:
            return self
        return replace(
            self,
            multipath=self.multipath - drained or self.multipath,
            single_path=self.single_path - drained or self.single_path,
        )


def plan_pair(
    prefixes: Mapping[int, str],
    single_path: Collection[int],
    links: Sequence[LinkWeight],
    usable: Usable,
    home: Mapping[int, str],
    current: Mapping[int, str],
    advice: Mapping[int, str] | None = None,
) -> MapPlan:
    """Return the link of every virtual subnet of a site pair, each by what its traffic can bear; see ``plan_map``.

    Whole connections keep off a pausing link for up to a minute. So that it does not lie idle meanwhile, a subnet of
    subflows from the link that took them in trades places with them.

    Args:
        prefixes: index -> prefix. A connection has subflows of one version of IP, so each version trades for itself.
        single_path: indices of the subnets whose hosts may know no Multipath TCP.

    Complexity: O(subnets x (links + single-path subnets)).

    >>> links, home = [LinkWeight("dsl", 20), LinkWeight("fiber", 50)], {1: "fiber", 2: "dsl"}
    >>> usable = Usable(frozenset({"dsl", "fiber"}), frozenset({"dsl"}), pausing=frozenset({"fiber"}))
    >>> plan_pair({1: "10.1.1.0/24", 2: "10.1.2.0/24"}, {1}, links, usable, home, home).mapping
    {1: 'dsl', 2: 'fiber'}
    """
    whole, subflows = sorted(single_path), sorted(prefixes.keys() - single_path)
    plans = [
        plan_map(subnets, links, up, home, current, advice, usable.pausing)
        for subnets, up in ((whole, usable.single_path), (subflows, usable.multipath))
    ]
    mapping = {index: link for plan in plans for index, link in plan.mapping.items()}
    for index in whole:
        left = home.get(index, "")
        if left not in usable.pausing & usable.multipath:
            continue
        alike = [other for other in mapping if version_of(prefixes[other]) == version_of(prefixes[index])]
        beside = [other for other in alike if other in subflows and mapping[other] == mapping[index]]
        there = [other for other in beside if current.get(other) == left]
        willing = there if there or left in usable.silent else beside
        if willing and all(mapping[other] != left for other in alike):
            mapping[willing[0]] = left
    return MapPlan(mapping, _moves(current, mapping), all(plan.is_stranded for plan in plans))


def plan_map(
    subnets: Sequence[int],
    links: Sequence[LinkWeight],
    up: Collection[str],
    home: Mapping[int, str],
    current: Mapping[int, str],
    advice: Mapping[int, str] | None = None,
    pausing: Collection[str] = (),
) -> MapPlan:
    """Return the link of every virtual subnet.

    Each subnet takes the first of these that is up: its home, the advice, the rendezvous winner. When nothing is up
    the current map stays: a path that may come back beats no path.

    Args:
        subnets: indices of the virtual subnets, any order.
        links: all links of the site pair with weight > 0; not empty.
        up: names of the links that work in both directions.
        home: index -> link it belongs on when all is well.
        current: index -> link it rides on now; may be empty at the start.
        advice: index -> link the portal would choose; only consulted while the home link is down.
        pausing: links that fall silent at times. They take in others' subnets only when no steady link is up.

    Returns:
        A plan whose ``mapping`` has every index. Complexity: O(subnets x links).

    >>> links = [LinkWeight("dsl", 20), LinkWeight("fiber", 50)]
    >>> plan_map([1, 2], links, {"dsl"}, {1: "fiber", 2: "dsl"}, {1: "fiber", 2: "dsl"}).moves
    (Move(index=1, from_link='fiber', to_link='dsl'),)
    """
    alive = [link for link in links if link.name in up]
    refuges = [link for link in alive if link.name not in pausing] or alive
    names = {link.name for link in links}
    mapping: dict[int, str] = {}
    for index in subnets:
        if not alive:
            kept = current.get(index) or home.get(index)
            mapping[index] = kept if kept in names and kept is not None else _winner(index, links)
            continue
        at_home = [link for link in alive if link.name == home.get(index)]
        advised = [link for link in refuges if link.name == (advice or {}).get(index)]
        wanted = at_home or advised
        mapping[index] = wanted[0].name if wanted else _winner(index, refuges)
    return MapPlan(mapping, _moves(current, mapping), is_stranded=not alive)


def plan_home(subnets: Sequence[int], links: Sequence[LinkWeight]) -> dict[int, str]:
    """Return a home map that uses every link: one subnet each, strongest link first, the rest by rendezvous.

    >>> plan_home([1, 2, 3], [LinkWeight("lte", 10), LinkWeight("fiber", 50), LinkWeight("dsl", 20)])
    {1: 'fiber', 2: 'dsl', 3: 'lte'}
    """
    strongest = sorted(links, key=lambda link: (-link.weight, link.name))
    ordered = sorted(subnets)
    home = {index: link.name for index, link in zip(ordered, strongest, strict=False)}
    home.update({index: _winner(index, links) for index in ordered[len(strongest) :]})
    return home


def _moves(current: Mapping[int, str], mapping: Mapping[int, str]) -> tuple[Move, ...]:
    return tuple(
        Move(index, current.get(index, ""), name)
        for index, name in mapping.items()
        if current.get(index) != name
    )


def _winner(index: int, links: Sequence[LinkWeight]) -> str:
    """Return the link with the highest score for this subnet: the same whatever the order of ``links``."""
    return max(links, key=lambda link: (_score(index, link), link.name)).name


def _score(index: int, link: LinkWeight) -> float:
    digest = hashlib.blake2s(f"{index}|{link.name}".encode(), digest_size=8).digest()
    uniform = (int.from_bytes(digest) + 0.5) / 2**64
    return -link.weight / math.log(uniform)
