"""The verifier against the dumb twin that tries every set of failures, on routes good and bad."""

from itertools import pairwise
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.cluster.engine.routes.planner import arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.engine.routes.verification import Certificate, Counterexample, verify
from tests.support.examples import examples
from tests.unit.cluster.engine.routes.networks import K33, delay_ms, failures_of, has_way, network

SWITCHES = "abcde"


def shuffled(one: ControlNetwork, routes: Routes, rng: Random, changes: int) -> Routes:
    """Return the routes with the ports of some places in another order, or one missing."""
    tables = {
        switch: {in_port: dict(row) for in_port, row in table.items()}
        for switch, table in routes.tables.items()
    }
    for _ in range(changes):
        row = rng.choice([*tables[rng.choice(one.switches)].values()])
        if row:
            member = rng.choice([*row])
            ports = [*row[member]]
            rng.shuffle(ports)
            row[member] = tuple(ports[: rng.choice([len(ports), len(ports), 1])])
    return Routes(tables)


@pytest.mark.slow
@given(st.integers(0, 10**6), st.integers(0, 3), st.sampled_from([0, 1, 3, 30]))
@settings(deadline=None, max_examples=examples(80))
def test_verdicts_are_those_of_the_dumb_twin(seed: int, most: int, changes: int) -> None:
    rng = Random(seed)
    pairs = [(a, b) for a in SWITCHES for b in SWITCHES if a < b] * 2  # two links between some
    links = [*pairwise(SWITCHES), *rng.sample(pairs, rng.randint(0, 4))]
    one = network(links, "abde", [rng.choice([1.0, 2.0, 5.0]) for _ in links])
    routes = shuffled(one, arborescence_routes(one, 1), rng, changes)
    lost, longest_ms = None, 0.0
    for failed in failures_of(one, most):
        for start in one.members:
            for end in one.members:
                took_ms = delay_ms(one, routes, start, end, failed)
                if took_ms is not None:
                    shortest_ms = delay_ms(one, shortest_path_routes(one), start, end, ())
                    assert shortest_ms is not None
                    longest_ms = max(longest_ms, took_ms - shortest_ms)
                elif lost is None and has_way(one, start, end, failed):
                    lost = len(failed)
    verdict = verify(one, routes, most)
    if isinstance(verdict, Certificate):
        assert lost is None
        assert verdict.set_count == sum(1 for _ in failures_of(one, most))
        assert verdict.detour is not None
        assert verdict.detour.delay_ms - verdict.detour.shortest_ms == pytest.approx(longest_ms)
        assert delay_ms(one, routes, *verdict.detour.pair, verdict.detour.failed) == verdict.detour.delay_ms
    else:
        assert len(verdict.failed) == lost
        assert delay_ms(one, routes, *verdict.pair, verdict.failed) is None
        assert has_way(one, *verdict.pair, verdict.failed)
        assert verdict.switches[0] == one.members[verdict.pair[0]]


def test_verdicts_in_words() -> None:
    verdict = verify(K33, shortest_path_routes(K33), 2)
    assert isinstance(verdict, Counterexample)
    assert verdict.says == (
        "When s1-s4#0 fails, packets from at s2 to at s1 are dropped at s4, although a physical path exists."
    )
    assert verify(K33, arborescence_routes(K33), 2).says == (
        "After any 2 link failures, members stay connected if a physical path remains. Static routes are "
        "sufficient."
    )


def test_members_at_one_switch_need_no_routes() -> None:
    one = ControlNetwork(("s",), (), {"a": "s", "b": "s"})
    verdict = verify(one, arborescence_routes(one), 3)
    assert verdict == Certificate(3, 1, True, None)
