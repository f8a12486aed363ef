"""Twenty real networks: what shortest paths lose at one failure, and what the planned routes survive."""

import pytest

from apps.cluster.engine.routes.link_reversal import link_reversal_routes
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.verification import Certificate, Counterexample, verify
from tests.unit.cluster.engine.routes.backbones import LINES, backbone
from tests.unit.cluster.engine.routes.networks import delay_ms, failures_of, has_way

# The search finds no static routes there that survive every two failures.
ONE_FAILURE = {"National LambdaRail"}


def test_there_are_twenty_and_each_is_in_one_piece() -> None:
    assert len(LINES) == 20
    for name in LINES:
        one = backbone(name)
        first, *others = one.members
        assert all(has_way(one, first, member, ()) for member in others)


@pytest.mark.parametrize("name", LINES)
def test_planned_routes_survive_failures(name: str) -> None:
    one, most = backbone(name), 1 if name in ONE_FAILURE else 2
    assert isinstance(verify(one, arborescence_routes(one, most), most), Certificate)
    assert isinstance(verify(one, link_reversal_routes(one), 2), Certificate)
    assert isinstance(verify(one, shortest_path_routes(one), 1), Counterexample)


def test_shortest_paths_lose_a_fifth_of_the_pairs_at_one_failure() -> None:
    """After one failure, shortest paths deliver 70 to 92 % of the pairs that are still connected."""
    shares = []
    for name in LINES:
        one = backbone(name)
        routes = shortest_path_routes(one)
        arrived = [
            delay_ms(one, routes, start, end, failed) is not None
            for failed in failures_of(one, 1)
            if failed
            for start in one.members
            for end in one.members
            if start != end and has_way(one, start, end, failed)
        ]
        shares.append(sum(arrived) / len(arrived))
    assert (round(min(shares), 2), round(max(shares), 2)) == (0.7, 0.92)
