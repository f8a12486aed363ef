"""Trees in every small network: as many as the smallest cut allows, and no arc in two of them."""

import pytest

from apps.cluster.engine.routes.arborescences import arborescences, disjoint_ways
from apps.cluster.engine.routes.graph import Graph, graph_of
from tests.unit.cluster.engine.routes.networks import connected_shapes, failures_of, has_way


def assert_spanning(graph: Graph, tree: dict[int, int], root: int) -> None:
    """Check that from every switch the tree's arcs lead to the root."""
    assert tree.keys() == set(range(len(graph.leaving))) - {root}
    for start in tree:
        switch = start
        for _ in tree:
            if switch != root:
                assert graph.tails[tree[switch]] == switch
                switch = graph.heads[tree[switch]]
        assert switch == root


@pytest.mark.parametrize("count", [2, 3, 4, 5])
def test_every_small_network(count: int) -> None:
    for one in connected_shapes(count):
        graph = graph_of(one)
        arcs = range(len(graph.heads))
        for root, end in enumerate(one.members):
            cuts = {
                start: next(
                    len(failed) for failed in failures_of(one, count) if not has_way(one, start, end, failed)
                )
                for start in one.members
                if start != end
            }
            trees = arborescences(graph, arcs, root)
            assert len(trees) == min(cuts.values())
            taken = [arc for tree in trees for arc in tree.values()]
            assert len(set(taken)) == len(taken)
            for tree in trees:
                assert_spanning(graph, tree, root)
            for start, size in cuts.items():
                assert disjoint_ways(graph, arcs, one.switches.index(one.members[start]), root, count) == size
