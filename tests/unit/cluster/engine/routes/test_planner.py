"""Static routes in every small network, checked against a reference implementation; and in six switches."""

from itertools import combinations

import pytest

from apps.cluster.engine.routes.arborescences import arborescences
from apps.cluster.engine.routes.graph import graph_of
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import Allowance, ControlLink, ControlNetwork, Routes
from apps.cluster.engine.routes.verification import Certificate, Counterexample, verify
from nfvportal.common.errors import InvalidInputError
from tests.unit.cluster.engine.routes.networks import (
    K33,
    SIXTEEN_LINKS,
    connected_shapes,
    delay_ms,
    failures_of,
    has_way,
    network,
)


def assert_survives(one: ControlNetwork, routes: Routes, failures: int) -> None:
    """Check that packets arrive wherever a way is left."""
    for failed in failures_of(one, failures):
        for start in one.members:
            for end in one.members:
                if delay_ms(one, routes, start, end, failed) is None:
                    assert not has_way(one, start, end, failed), (one.links, start, end, failed)


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 3, 4, 5, 6])
def test_every_small_network_survives_any_two_failures(count: int) -> None:
    for one in connected_shapes(count):
        assert_survives(one, arborescence_routes(one), 2)


@pytest.mark.parametrize("count", [2, 3, 4, 5, 6])
def test_trees_alone_survive_one_failure_less_than_would_part_the_network(count: int) -> None:
    """And any single failure in networks that a single one parts."""
    for one in connected_shapes(count):
        graph = graph_of(one)
        connectivity = len(arborescences(graph, range(len(graph.heads)), 0))
        assert_survives(one, arborescence_routes(one, effort=0), max(1, connectivity - 1))


def test_six_switches() -> None:
    """300 routes; any two cuts are survived, where with shortest paths one cut parts 4 of 10 pairs."""
    routes = arborescence_routes(K33)
    assert (
        sum(len(p) for table in routes.tables.values() for row in table.values() for p in row.values()) == 300
    )
    assert_survives(K33, routes, 2)
    assert isinstance(verify(K33, routes, 3), Counterexample)
    baseline = shortest_path_routes(K33)
    parted = [
        sum(
            None in (delay_ms(K33, baseline, a, b, failed), delay_ms(K33, baseline, b, a, failed))
            for a, b in combinations(K33.members, 2)
        )
        for failed in failures_of(K33, 1)
    ]
    assert max(parted) == 4


def test_every_failure_of_three_of_sixteen_links_is_tried() -> None:
    routes = arborescence_routes(SIXTEEN_LINKS, 3)
    verdict = verify(SIXTEEN_LINKS, routes, 3)
    assert isinstance(verdict, Certificate)
    assert verdict.set_count == 697


@pytest.mark.parametrize("allowance", [Allowance(1), Allowance(1.5), Allowance(extra_ms=3), Allowance(3, 0)])
def test_no_route_is_slower_than_allowed_while_all_links_work(allowance: Allowance) -> None:
    for one in connected_shapes(5):
        slow = network([(link.a, link.b) for link in one.links], None, [1.0, 2.1, 3.7, 9.2, 4.4] * 2)
        shortest, routes = shortest_path_routes(slow), arborescence_routes(slow, 1, allowance)
        for start in slow.members:
            for end in slow.members:
                shortest_ms = delay_ms(slow, shortest, start, end, ())
                took_ms = delay_ms(slow, routes, start, end, ())
                assert shortest_ms is not None
                assert took_ms is not None
                assert shortest_ms - 1e-6 <= took_ms <= allowance.limit_ms(shortest_ms) + 1e-6


def test_a_slow_ring_needs_an_allowance_to_go_round() -> None:
    """Where the trees' own way is too slow the shortest one stands first, and failures are survived all the same."""
    one = network([("a", "b"), ("b", "c"), ("c", "d"), ("d", "a"), ("a", "c")], None, [1, 1, 1, 9, 5])
    assert_survives(one, arborescence_routes(one, 2, Allowance(1)), 2)


def test_a_network_in_pieces_is_routed_piece_by_piece() -> None:
    one = network([("a", "b"), ("b", "c"), ("c", "a"), ("x", "y")])
    routes = arborescence_routes(one)
    assert_survives(one, routes, 2)
    assert routes.tables["a"][""].keys() == {"at b", "at c"}


def test_what_is_no_network_is_refused() -> None:
    link = ControlLink("ab", "a", "b")
    for switches, links, members in (
        ((), (), {}),
        (("a", "a"), (), {}),
        (("a", "b"), (link, link), {}),
        (("a",), (link,), {}),
        (("a", "b"), (ControlLink("ab", "a", "b", float("nan")),), {}),
        (("a", "b"), (ControlLink("", "a", "b"),), {}),
        (("a", "b"), (link,), {"m1": "c"}),
    ):
        with pytest.raises(InvalidInputError):
            ControlNetwork(switches, links, members)
    for ratio, extra_ms in ((0.9, 1), (1, -1), (float("nan"), 1)):
        with pytest.raises(InvalidInputError):
            Allowance(ratio, extra_ms)
