"""Which cuts hurt: against the definition, tried on every set of links."""

from itertools import permutations

import pytest

from apps.cluster.engine.prediction import predict
from apps.cluster.engine.routes.harmful_cuts import HarmfulCut, harmful_cuts
from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.values import Member, PathState, Snapshot
from tests.unit.cluster.engine.routes.backbones import backbone
from tests.unit.cluster.engine.routes.networks import K33, delay_ms, failures_of, network

HARM = {True: 1, None: 2, False: 3}


def cluster_on(one: ControlNetwork, stale: int = 0) -> Snapshot:
    """Return a cluster of the network's members; the first ones have old logs."""
    return Snapshot(
        tuple(Member(name, (1, 1 if index < stale else 2)) for index, name in enumerate(one.members))
    )


def by_definition(one: ControlNetwork, routes: Routes, snapshot: Snapshot, most: int) -> list[HarmfulCut]:
    """Return the sets of links that do worse than each of their subsets."""
    harms: dict[tuple[str, ...], int] = {}
    found = []
    for failed in failures_of(one, most):
        parted = tuple(
            pair for pair in permutations(one.members, 2) if delay_ms(one, routes, *pair, failed) is None
        )
        paths = {
            pair: PathState.DOWN if pair in parted else PathState.UP for pair in permutations(one.members, 2)
        }
        can_elect = predict(Snapshot(snapshot.members, paths)).can_elect
        harm = HARM[can_elect] if parted or can_elect is not True else 0
        if harm > max((old for part, old in harms.items() if {*part} < {*failed}), default=0):
            found.append(HarmfulCut(failed, parted, can_elect))
        harms[failed] = harm
    return found


@pytest.mark.parametrize("stale", [0, 3])
@pytest.mark.parametrize("one", [K33, backbone("Abilene, 2004"), backbone("RedCLARA, 2005")])
def test_cuts_are_those_of_the_definition(one: ControlNetwork, stale: int) -> None:
    snapshot = cluster_on(one, stale)
    for routes in (shortest_path_routes(one), arborescence_routes(one)):
        cuts = harmful_cuts(one, routes, snapshot)
        assert sorted(cuts, key=repr) == sorted(by_definition(one, routes, snapshot, 2), key=repr)
        assert [len(cut.links) for cut in cuts] == sorted(len(cut.links) for cut in cuts)


def test_a_chain_loses_its_leader_where_it_is_cut_twice() -> None:
    one = network([("a", "b"), ("b", "c"), ("c", "d"), ("d", "e")])
    cuts = harmful_cuts(one, arborescence_routes(one), cluster_on(one))
    assert [len(cut.links) for cut in cuts if cut.can_elect] == [1, 1, 1, 1]
    assert {cut.links for cut in cuts if not cut.can_elect} == {
        ("a-b#0", "c-d#2"),
        ("b-c#1", "c-d#2"),
        ("b-c#1", "d-e#3"),
    }


def test_six_switches_lose_nobody_to_any_two_cuts() -> None:
    assert harmful_cuts(K33, arborescence_routes(K33), cluster_on(K33)) == ()
    assert len(harmful_cuts(K33, shortest_path_routes(K33), cluster_on(K33), 1)) > 0


@pytest.mark.parametrize(
    ("cut", "says"),
    [
        (HarmfulCut(("x",), (("b", "a"), ("a", "b")), True), "Without x, a and b are disconnected."),
        (
            HarmfulCut(("x", "y"), (("a", "b"), ("a", "c"), ("c", "a")), False),
            "Without x and y, a and b, and 1 more pair, are disconnected; no leader can be elected.",
        ),
        (HarmfulCut((), (), None), "With all links up, an election may fail."),
    ],
)
def test_cuts_in_words(cut: HarmfulCut, says: str) -> None:
    assert cut.says == says
