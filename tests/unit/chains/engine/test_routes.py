"""Chains with several instances: who gets which connections, on which servers, and what a new plan moves."""

from dataclasses import replace

import pytest

from apps.chains.engine.chain import Chain, CostConstants, Server, ServiceTime
from apps.chains.engine.hybrid import Infeasible, Plan, leaves
from apps.chains.engine.planning.routes import Known, plan_routes, split_by
from tests.unit.chains.engine.analysed_chains import chain_of

SERVERS = [Server(name, 4) for name in "abc"]
COSTS = CostConstants()


def slow_chain(**fields: object) -> Chain:
    """Return a chain whose one function does 5000 packets/s."""
    chain = chain_of("firewall")
    nfs = (replace(chain.nfs[0], service=ServiceTime(200.0)),)
    return replace(chain, nfs=nfs, rate_pps=8000, instances=2, **fields)  # type: ignore[arg-type]


def plan_of(chain: Chain, known: Known = Known()) -> Plan:
    """Return the plan of a chain that has one."""
    plan = plan_routes(chain, SERVERS, COSTS, known=known)
    assert isinstance(plan, Plan), plan
    assert plan.split is not None
    return plan


def test_two_instances_carry_what_one_cannot_on_servers_of_their_own() -> None:
    chain = slow_chain()
    alone = plan_routes(replace(chain, instances=1), SERVERS, COSTS)
    assert isinstance(alone, Infeasible)
    split = plan_of(chain).split
    assert split is not None
    assert [leaf.server for root in split.roots for leaf in leaves(root)] == ["a", "b"]
    assert [split.buckets.count(route) for route in (0, 1)] == [128, 128]


def test_a_slow_server_gets_less_and_few_buckets_move() -> None:
    chain = slow_chain()
    before = plan_of(chain).split
    assert before is not None
    measured = {("firewall", "a"): 200.0, ("firewall", "b"): 100.0}
    after = plan_of(chain, Known(measured, before.roots, before.buckets)).split
    assert after is not None
    assert after.roots == before.roots
    counts = [after.buckets.count(route) for route in (0, 1)]
    assert counts[0] < 100 < counts[1]
    moved = sum(one != other for one, other in zip(before.buckets, after.buckets, strict=True))
    assert moved == 128 - counts[0]


def test_shares_stay_while_all_is_well() -> None:
    chain = replace(slow_chain(), rate_pps=1000)
    before = plan_of(chain).split
    assert before is not None
    noise = Known({("firewall", "a"): 250.0, ("firewall", "b"): 150.0}, before.roots, before.buckets)
    after = plan_of(chain, noise).split
    assert after is not None
    assert after.buckets == before.buckets
    more = plan_of(replace(chain, instances=3), noise).split
    assert more is not None
    assert [more.buckets.count(route) for route in range(3)] == [86, 85, 85]


def test_a_target_holds_on_the_slow_instance_too() -> None:
    """Shared out in proportion, the slow instance would miss it."""
    measured = Known({("firewall", "a"): 1000.0, ("firewall", "b"): 100.0})
    chain = slow_chain(slo_p99_us=8000.0)
    plan = plan_of(chain, measured)
    assert plan.split is not None
    assert plan.split.buckets.count(0) / 256 < 1 / 11
    assert all(prediction.p99_us <= 8000 for prediction in plan.split.predictions)


@pytest.mark.parametrize(
    ("types", "words"),
    [
        ("monitor firewall", "src dst src_port dst_port"),
        ("firewall load_balancer", "src src_port dst_port"),
        ("firewall nat", "dst dst_port"),
        ("vpn firewall", "src dst"),
        ("vpn firewall load_balancer", "src"),
        ("monitor vpn", "src dst src_port dst_port"),
    ],
)
def test_what_no_function_changes_tells_the_instance(types: str, words: str) -> None:
    assert sorted(split_by(chain_of(*types.split()))) == sorted(words.split())


def test_where_all_changes_there_is_one_instance() -> None:
    answer = plan_routes(replace(chain_of("vpn", "nat", "load_balancer"), instances=2), SERVERS, COSTS)
    assert isinstance(answer, Infeasible)
    assert answer.kind == "split"
    assert "nat, load_balancer" in answer.witness
