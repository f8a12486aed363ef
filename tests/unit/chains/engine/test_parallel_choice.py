"""The planner runs NFs in parallel only where the benchmark part ``parallel`` measures a gain."""

from dataclasses import asdict, replace

import pytest

from apps.chains.engine.chain import Chain, CostConstants, Server, ServiceTime
from apps.chains.engine.hybrid import Nf, Parallel, Plan, leaves
from apps.chains.engine.placement.demand import structure_of
from apps.chains.engine.planning.blocks import parallel, series, with_copies
from apps.chains.engine.planning.planner import hybridize
from apps.chains.engine.planning.prediction import predict
from apps.chains.formats.definition import chain_of, definition_parse
from apps.chains.formats.plan_json import (
    chain_from_json,
    chain_to_json,
    constants_from_json,
    node_formula,
    node_to_json,
)
from apps.chains.formats.planning import known_types
from tests.unit.chains.engine.valid_root import is_valid_root

# Before any self-test, and as self-tests find them on a virtual machine.
CONSTANTS = (CostConstants(), CostConstants(hop_us=40, local_hop_us=130, wake_us=130))


def chain_with(slugs: str, **options: object) -> Chain:
    types = known_types({})
    nfs = [
        {"name": f"nf-{index}", "type": slug, "is_mptcp_aware": False, **options}
        for index, slug in enumerate(slugs.split())
    ]
    return chain_of(definition_parse({"name": "c", "nfs": nfs, "rate_pps": 200}), types)


def plan_on(chain: Chain, *servers: Server, constants: CostConstants = CONSTANTS[1]) -> Plan:
    plan = hybridize(chain, servers, constants)
    assert isinstance(plan, Plan), plan
    assert is_valid_root(chain, plan.root) == []
    return plan


@pytest.mark.parametrize("constants", CONSTANTS)
@pytest.mark.parametrize(
    ("slugs", "cores", "expected"),
    [
        ("suricata_inline_ids suricata_ips", 2, "(suricata_inline_ids ∥ suricata_ips)"),
        (
            "suricata_inline_ids suricata_inline_ids suricata_ips",
            2,
            "(suricata_inline_ids ∥ suricata_inline_ids ∥ suricata_ips)",
        ),
        ("ndpi suricata_ids", 2, "ndpi → suricata_ids"),
        ("ndpi suricata_ips", 2, "ndpi → suricata_ips"),
        ("ids ngrep", 2, "ids → ngrep"),
        ("ndpi suricata_inline_ids suricata_ips", 2, "ndpi → (suricata_inline_ids ∥ suricata_ips)"),
        ("suricata_inline_ids suricata_ips", 1, "suricata_inline_ids → suricata_ips"),
        ("ids dpi proxy waiter waiter", 1, "ids → dpi → proxy → (waiter ∥ waiter)"),
    ],
)
def test_the_planners_choice(slugs: str, cores: int, expected: str, constants: CostConstants) -> None:
    chain = chain_with(slugs)
    plan = plan_on(chain, Server("a", cores), constants=constants)
    assert node_formula(node_to_json(chain, plan.root)) == expected


@pytest.mark.parametrize("slugs", ["ids suricata_ips", "ids dpi"])
@pytest.mark.parametrize(("service_us", "is_parallel"), [(10, False), (300, True)])
def test_a_branch_must_save_more_than_a_hand_over(slugs: str, service_us: float, is_parallel: bool) -> None:
    chain = chain_with(slugs, service={"mean_us": service_us})
    assert bool(plan_on(chain, Server("a", 2)).obligations) == is_parallel


def test_two_inline_programs_that_drop_stay_in_sequence_even_with_advisory_state() -> None:
    chain = chain_with("suricata_ips suricata_ips", is_state_advisory=True)
    assert not plan_on(chain, Server("a", 8)).obligations


def test_a_server_with_more_cores_is_preferred_unless_the_chain_is_pinned() -> None:
    servers = Server("small", 1), Server("large", 4)
    plan = plan_on(chain_with("suricata_inline_ids suricata_ips"), *servers)
    assert plan.obligations
    assert {leaf.server for leaf in leaves(plan.root)} == {"large"}
    assert not plan_on(
        chain_with("suricata_inline_ids suricata_ips", pinned_server="small"), *servers
    ).obligations


@pytest.mark.parametrize(("cores", "turns"), [(0.5, 4), (1, 4), (2, 2), (3, 2), (4, 1), (float("inf"), 1)])
def test_branches_take_turns_on_the_cores(cores: float, turns: int) -> None:
    chain = replace(chain_with("ids ids ids ids", service={"mean_us": 100, "scv": 0}), rate_pps=1e-3)
    root = with_copies(chain, parallel([Nf(index, "a") for index in range(4)], "a"))
    prediction = predict(chain, root, [Server("a", cores)], CostConstants(30, 0, 0, 0, 0, 0, 0))
    assert prediction.mean_us == pytest.approx(2 * 30 + 100 * turns, abs=1)


def test_branches_that_share_a_remote_core_share_the_hop() -> None:
    chain = replace(chain_with("ids ids ids", service={"mean_us": 100, "scv": 0}), rate_pps=1e-3)
    root = with_copies(chain, parallel([Nf(0, "a"), Nf(1, "b"), Nf(2, "b")], "a"))
    prediction = predict(chain, root, [Server("a", 1), Server("b", 1)], CostConstants(30, 0, 0, 0, 0, 0, 0))
    assert prediction.mean_us == pytest.approx(3 * 30 + 2 * 100, abs=1)


def test_packets_do_not_wait_for_a_passive_programs_service() -> None:
    chain = chain_with("ndpi suricata_ids")
    slow = replace(chain, nfs=tuple(replace(nf, service=ServiceTime(2000)) for nf in chain.nfs))
    plan = plan_on(slow, Server("a", 8))
    assert plan.root == series([Nf(0, "a"), Nf(1, "a")])
    assert plan.prediction.mean_us == pytest.approx(2 * 40 + 2 * 130)
    assert [stage.utilization for stage in plan.prediction.stages if stage.label == "nf-0"] == [
        pytest.approx(0.4)
    ]


def test_packets_wait_for_the_reassembler_of_a_passive_program() -> None:
    assert not chain_with("suricata_ids", is_mptcp_aware=True).nfs[0].is_passive


def test_placement_keeps_passive_programs_in_sequence() -> None:
    assert isinstance(structure_of(chain_with("ids dpi"), CONSTANTS[0]), Parallel)
    assert not isinstance(structure_of(chain_with("ndpi suricata_ids"), CONSTANTS[0]), Parallel)


def test_stored_inputs_keep_the_attachment_and_may_lack_it() -> None:
    chain = chain_with("ndpi")
    stored = chain_to_json(chain)
    assert chain_from_json(stored) == chain
    del stored["nfs"][0]["attachment"]
    assert not chain_from_json(stored).nfs[0].is_passive


def test_stored_constants_may_lack_the_wake_up() -> None:
    stored = asdict(CONSTANTS[1])
    del stored["wake_us"]
    assert constants_from_json(stored) == CONSTANTS[1]
    assert constants_from_json(asdict(CONSTANTS[0])) == CONSTANTS[0]
