"""Clusters for tests: shapes of networks, and snapshots of them."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import combinations, permutations

from apps.cluster.engine.values import Member, Pair, PathState, Snapshot, Variant

ETCD = Variant(pre_vote=True, check_quorum=True)
VANILLA = Variant(pre_vote=False, check_quorum=False, sticky=False)
FIVE = ("m1", "m2", "m3", "m4", "m5")
STAR = [("m1", leaf) for leaf in FIVE[1:]]
K23 = [(hub, leaf) for hub in FIVE[:2] for leaf in FIVE[2:]]


def ring(names: Sequence[str]) -> list[Pair]:
    """Return the links of a ring."""
    return [(names[index - 1], name) for index, name in enumerate(names)]


def cluster(
    names: Sequence[str] = FIVE,
    links: Collection[Pair] | None = None,
    *,
    cut: Collection[Pair] = (),
    leader: str | None = "m1",
    logs: Mapping[str, tuple[int, int] | None] | None = None,
    silent: Collection[str] = (),
    paths: Mapping[Pair, PathState] | None = None,
    variant: Variant = ETCD,
) -> Snapshot:
    """Return a cluster with these links (all by default) less the cut ones; who hears the leader follows it."""
    kept = {
        pair
        for link in (combinations(names, 2) if links is None else links)
        for pair in (link, link[::-1])
        if link not in cut and link[::-1] not in cut
    }
    states = {pair: PathState.UP if pair in kept else PathState.DOWN for pair in permutations(names, 2)}
    states |= paths or {}
    members = tuple(
        Member(
            name,
            (logs or {}).get(name, (1, 9)),
            1,
            leader if name == leader or states.get((leader or "", name)) in ("up", "lossy") else None,
            name not in silent,
        )
        for name in names
    )
    return Snapshot(members, states, variant)


def shapes(count: int) -> Iterator[list[Pair]]:
    """Yield the links of every undirected graph of ``count`` members, one of each shape."""
    names = [f"m{number}" for number in range(1, count + 1)]
    every = list(combinations(range(count), 2))
    bit = {frozenset(link): 1 << index for index, link in enumerate(every)}
    renamings = [[bit[frozenset((to[a], to[b]))] for a, b in every] for to in permutations(range(count))]
    seen: set[int] = set()
    for graph in range(1 << len(every)):
        if graph not in seen:
            seen |= {
                sum(new for index, new in enumerate(renamed) if graph >> index & 1) for renamed in renamings
            }
            yield [(names[a], names[b]) for index, (a, b) in enumerate(every) if graph >> index & 1]
