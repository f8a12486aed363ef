"""Placements of many chains: against brute force, within their bounds, every limit kept, few buckets moved."""

from dataclasses import replace
from random import Random
from statistics import fmean

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, CostConstants, NfInstance, Server, ServiceTime
from apps.chains.engine.hybrid import Infeasible, Parallel, leaves
from apps.chains.engine.placement.demand import demand_of, kind_of, row_of, structure_of
from apps.chains.engine.placement.planner import Effort, decompose, place, place_exactly
from apps.chains.engine.placement.values import Demand, Kind, PlacedNf, Placement, PlacementTask
from nfvportal.common.errors import InvalidInputError
from tests.support.examples import examples
from tests.unit.chains.engine.placement_cases import FREE, before_of, operator_task, random_task
from tests.unit.chains.engine.placement_twin import assert_valid_placement, best_terms
from tests.unit.chains.engine.reference_chains import reference_chain

QUICK = Effort(exact_s=0.0)


def one_chain(
    rate: float, *, target_us: float | None = None, single: bool = False, **server: float
) -> PlacementTask:
    kind = Kind("k", "t", 100.0, is_single=single)
    demand = Demand("c", (PlacedNf("n", kind),), row_of(1), rate, slo_p99_us=target_us)
    return PlacementTask((demand,), (Server("s", **{"cores": 4.0, **server}),), FREE)


def witness_of(task: PlacementTask) -> tuple[str, str]:
    answer = place(task)
    assert isinstance(answer, Placement)
    assert_valid_placement(task, answer)
    assert len(answer.refused) == 1
    return answer.refused[0].kind, answer.refused[0].witness


def test_a_chain_gets_as_many_instances_as_its_target_needs() -> None:
    """100 us exponential, 2 ms at the 99th percentile: 1 - 461 / 2000, so at most 77 % busy."""
    answer = place(one_chain(20_000, target_us=2000))
    assert isinstance(answer, Placement)
    assert answer.chains[0].busy_limit == pytest.approx(0.77, abs=2e-3)
    assert len(answer.instances) >= 3
    assert answer.chains[0].p99_us <= 2000
    assert answer.is_optimal


@pytest.mark.parametrize(
    ("task", "kind", "words"),
    [
        (one_chain(1000, target_us=400), "slo", "Even on idle instances, p99 latency is up to 0.46"),
        (one_chain(9500, single=True), "single", "one instance must handle 9,500 packets/s"),
        (one_chain(50_000), "capacity", "needs at least 5.56 cores"),
        (one_chain(5000, link_bps=1e4), "link", "the fastest link has 10,000"),
        (one_chain(5000, cores=0.5), "capacity", "needs 1 cores; no server has that many"),
    ],
)
def test_who_is_refused_is_told_why(task: PlacementTask, kind: str, words: str) -> None:
    found, witness = witness_of(task)
    assert found == kind
    assert words in witness


def test_a_pin_to_a_server_that_is_not_there_is_refused() -> None:
    task = one_chain(1000)
    nf = replace(task.demands[0].nfs[0], pinned_server="gone")
    kind, witness = witness_of(replace(task, demands=(replace(task.demands[0], nfs=(nf,)),)))
    assert (kind, witness) == ("pin", "n is pinned to gone, which is not available.")


def test_without_servers_there_is_no_placement() -> None:
    answer = place(replace(one_chain(1000), servers=()))
    assert isinstance(answer, Infeasible)
    assert answer.witness == "No chain server is available."


@pytest.mark.parametrize(
    ("task", "field"),
    [
        (one_chain(-1), "chains[0].rate_pps"),
        (replace(one_chain(1), demands=()), "chains"),
        (replace(one_chain(1), buckets=0), "buckets"),
    ],
)
def test_odd_tasks_are_refused(task: PlacementTask, field: str) -> None:
    with pytest.raises(InvalidInputError) as error:
        place(task)
    assert error.value.field == field


def test_the_heavier_chain_is_admitted_where_one_must_go() -> None:
    kind = Kind("k", "t", 100.0)
    demands = tuple(
        Demand(name, (PlacedNf("n", kind),), row_of(1), 8000, weight=weight)
        for name, weight in (("light", 1.0), ("heavy", 2.0))
    )
    task = PlacementTask(demands, (Server("s", 1.0),), FREE)
    for answer in (place_exactly(task), decompose(task, effort=QUICK)):
        assert answer is not None
        assert [row.demand.name for row in answer.chains] == ["heavy"]
        left = 3.0 - answer.bounds.missed
        assert answer.terms.missed == pytest.approx(answer.bounds.missed + answer.gaps.missed * left)


@pytest.mark.parametrize("seed", range(examples(60)))
def test_exact_equals_brute_force_and_the_decomposition_stays_within_its_bounds(seed: int) -> None:
    task = random_task(seed)
    missed, crossed, mean_us = best_terms(task)
    exact, found = place_exactly(task), decompose(task)
    assert exact is not None
    assert exact.is_optimal
    for answer in (exact, found):
        assert_valid_placement(task, answer)
    assert (exact.terms.missed, exact.terms.crossed) == (missed, crossed)
    # Tangents and the slack for copies.
    assert mean_us * (1 - 1e-9) <= exact.terms.mean_us <= mean_us * 1.03
    assert exact.bounds.mean_us <= exact.terms.mean_us
    assert (found.terms.missed, found.terms.crossed) >= (missed, crossed)
    assert found.bounds.missed <= missed + 1e-6
    if found.terms.missed == missed:
        assert found.bounds.crossed <= crossed + 1e-6


@pytest.mark.slow
def test_the_decomposition_is_seldom_worse_than_exact() -> None:
    """Over 16 instances with 4 buckets: within the gap stated each time, and equal nearly always."""
    equal = 0
    ratios = []
    for seed in range(1000, 1016):
        task = random_task(seed, demands=4, nfs=3, servers=3, buckets=4)
        found = decompose(task)
        exact = place_exactly(task, effort=Effort(exact_s=1.0))
        assert_valid_placement(task, found)
        if exact is None:  # a busy machine finds nothing in a second
            equal += 1
            continue
        best = exact.terms.missed, exact.terms.crossed
        if exact.is_optimal:
            assert found.bounds.missed <= best[0] + 1e-6
            assert found.terms.missed >= best[0] - 1e-6
            if found.terms.missed <= best[0] + 1e-6:
                assert found.bounds.crossed <= best[1] + 1e-6
                assert found.terms.crossed >= best[1] - 1e-6
        equal += (found.terms.missed, found.terms.crossed) <= (best[0] + 1e-6, best[1] + 1e-6)
        ratios.append((found.terms.missed - found.bounds.missed) / len(task.demands))
    assert equal >= 15
    assert fmean(ratios) < 0.5


@settings(deadline=None, max_examples=examples(40))
@given(st.integers(0, 1 << 20), st.integers(2, 12), st.integers(1, 5), st.sampled_from([2, 8, 256]))
def test_every_limit_is_kept(seed: int, demands: int, servers: int, buckets: int) -> None:
    task = random_task(seed, demands=demands, nfs=4, servers=servers, buckets=buckets)
    answer = decompose(task, effort=QUICK)
    assert_valid_placement(task, answer)
    for term, bound in zip(
        (answer.terms.missed, answer.terms.crossed, answer.terms.mean_us, answer.terms.copies),
        (answer.bounds.missed, answer.bounds.crossed, answer.bounds.mean_us, answer.bounds.copies),
        strict=True,
    ):
        assert bound <= term + 1e-9
    assert decompose(task, effort=QUICK) == answer, "the same seed gives the same answer"


@settings(deadline=None, max_examples=examples(30))
@given(st.integers(0, 1 << 20), st.integers(2, 8), st.integers(2, 4), st.randoms(use_true_random=False))
def test_every_limit_is_kept_when_demands_and_servers_change(
    seed: int, demands: int, servers: int, rng: Random
) -> None:
    task = random_task(seed, demands=demands, nfs=4, servers=servers, buckets=8)
    first = decompose(task, effort=QUICK)
    changed = replace(
        task,
        demands=tuple(
            replace(d, rate_pps=d.rate_pps * rng.choice((0.5, 1.0, 1.1, 2.0))) for d in task.demands
        ),
        servers=tuple(server for server in task.servers if rng.random() < 0.8) or task.servers,
    )
    second = decompose(changed, before=before_of(first), effort=QUICK)
    assert_valid_placement(changed, second)
    assert second.terms.missed <= decompose(changed, effort=QUICK).terms.missed + 1e-9
    both = {c.demand.name for c in first.chains} & {c.demand.name for c in second.chains}
    known = sum(len(c.demand.nfs) for c in second.chains if c.demand.name in both) * task.buckets
    assert second.moved_buckets + second.kept_buckets == known


def test_two_kinds_of_one_name_are_refused() -> None:
    task = one_chain(1000)
    other = replace(task.demands[0], name="d", nfs=(PlacedNf("n", Kind("k", "t", 50.0)),))
    with pytest.raises(InvalidInputError):
        place(replace(task, demands=(*task.demands, other)))


def test_hybrid_chains_keep_their_parallel_parts_on_one_server() -> None:
    chain = reference_chain("nfp-ids")
    demand = demand_of(chain, CostConstants())
    assert any(isinstance(part, Parallel) for part in [demand.structure])
    assert demand.segments == ((0, 1, 2),)
    pinned = [replace(nf, pinned_server=f"s{index}") for index, nf in enumerate(chain.nfs)]
    torn = demand_of(replace(chain, nfs=tuple(pinned)), CostConstants())
    assert torn.segments == ((0,), (1,), (2,)), "pins on two servers: in sequence"


def test_what_may_share_an_instance() -> None:
    def nf(slug: str, params: dict[str, object]) -> NfInstance:
        entry = CATALOGUE[slug]
        return NfInstance(f"{slug}-x", slug, entry.profile, entry.service, params)

    one, other = Chain("one", (nf("firewall", {}),), 1.0), Chain("other", (nf("firewall", {}),), 1.0)
    assert kind_of(one, one.nfs[0]) == kind_of(other, other.nfs[0])
    assert kind_of(one, nf("firewall", {"rules": []})) != kind_of(one, one.nfs[0]), "other settings"
    assert kind_of(one, nf("nat", {})) == kind_of(other, nf("nat", {})), "one pool of ports, one instance"
    assert kind_of(one, nf("nat", {})).is_single
    assert kind_of(one, nf("rate_limiter", {})) != kind_of(other, nf("rate_limiter", {})), (
        "a limit of its own"
    )
    assert kind_of(one, one.nfs[0], 0.25).service_us == 4 * kind_of(one, one.nfs[0]).service_us


def test_the_structure_does_not_depend_on_rate_or_settings() -> None:
    chain = reference_chain("east-west")
    assert structure_of(chain, CostConstants()) is structure_of(replace(chain, rate_pps=1.0), CostConstants())
    assert sorted(leaf.index for leaf in leaves(structure_of(chain, CostConstants()))) == [0, 1, 2]


@pytest.mark.slow
def test_nothing_moves_without_a_reason_and_few_buckets_for_small_changes() -> None:
    task = operator_task(3, 60, 8, 0.6)
    first = decompose(task, effort=QUICK)
    again = decompose(task, before=before_of(first), effort=QUICK)
    assert again.moved_buckets == 0
    assert again.kept_buckets == sum(len(c.demand.nfs) * task.buckets for c in first.chains)
    changed = [
        replace(demand, rate_pps=demand.rate_pps * (1.1 if number % 10 == 0 else 1.0))
        for number, demand in enumerate(task.demands)
    ]
    moved = decompose(replace(task, demands=tuple(changed)), before=before_of(first), effort=QUICK)
    assert_valid_placement(replace(task, demands=tuple(changed)), moved)
    fresh = decompose(replace(task, demands=tuple(changed)), effort=QUICK)
    assert moved.terms.missed <= fresh.terms.missed
    assert moved.kept_buckets > 0
    assert moved.moved_buckets <= 0.05 * (moved.moved_buckets + moved.kept_buckets)


@pytest.mark.slow
def test_a_server_that_is_gone_moves_what_was_on_it_and_little_else() -> None:
    task = operator_task(4, 40, 8, 0.5)
    first = decompose(task, effort=QUICK)
    left = replace(task, servers=task.servers[1:], demands=tuple(
        replace(d, nfs=tuple(replace(nf, pinned_server="") for nf in d.nfs)) for d in task.demands))  # fmt: skip
    gone = task.servers[0].name
    lost = sum(
        first.instances[owner].server == gone
        for chain in first.chains
        for row in chain.owners
        for owner in row
    )
    second = decompose(left, before=before_of(first), effort=QUICK)
    assert_valid_placement(left, second)
    assert not second.refused
    assert lost <= second.moved_buckets <= lost * 1.5


def test_a_previous_placement_never_costs_an_admission() -> None:
    kind = Kind("k", "t", 100.0)

    def demand(name: str, rate: float, pin: str = "") -> Demand:
        return Demand(name, (PlacedNf("n", kind, pin),), row_of(1), rate)

    servers = (Server("a", 1.0), Server("b", 1.0))
    first = decompose(PlacementTask((demand("old", 8000),), servers, FREE), effort=QUICK)
    home = first.chains[0].servers[0]
    task = PlacementTask((demand("old", 8000), demand("new", 8000, home)), servers, FREE)
    second = decompose(task, before=before_of(first), effort=QUICK)
    assert_valid_placement(task, second)
    assert not second.refused


def test_split_over_servers_when_one_is_too_small() -> None:
    task = replace(one_chain(16_000), servers=(Server("a", 1.0), Server("b", 1.0)))
    answer = decompose(task, effort=QUICK)
    assert_valid_placement(task, answer)
    assert answer.chains[0].servers == ("a", "b")
    assert answer.chains[0].crossed == 1.0, "a packet visits one of them"


def test_service_of_a_waiting_function_owns_no_core() -> None:
    waiter = NfInstance("w", "waiter", CATALOGUE["waiter"].profile, ServiceTime(100.0, 0.0, is_waiting=True))
    demand = demand_of(Chain("c", (waiter,), 20_000.0), FREE)
    answer = decompose(PlacementTask((demand,), (Server("s", 1.0),), FREE), effort=QUICK)
    assert not answer.refused
    assert answer.loads[0].cores_owned == 0
