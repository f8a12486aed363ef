"""Desired states that the portal makes are what the roles take."""

import uuid
from typing import Any

import pytest

from apps.chains.agent.classifier.matching import PathFlow
from apps.chains.agent.hosts.kinds import by_direction
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import SYN
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.plane.return_path import return_number
from apps.chains.formats.device_spec import parse_classifier_spec, parse_server_spec
from apps.chains.mapping import definition_of, planned_routes
from apps.chains.services import deployments
from apps.chains.services.chains import chain_update
from apps.chains.services.traces import trace_end, trace_want
from apps.chains.specs import server_spec
from nfvportal.portal.inventory.desired import spec_summary
from nfvportal.portal.inventory.models import Device
from tests.support.chains import chain_make, deployed, plan_of, runnable
from tests.support.devices import desired_spec

pytestmark = pytest.mark.slow

Devices = dict[str, Device]


def classifier() -> dict[str, Any]:
    spec: dict[str, Any] = desired_spec("dc-classifier", "chains.classifier")
    return spec


@pytest.mark.django_db
def test_specs_are_what_the_roles_take(fabric: Devices) -> None:
    chain = runnable(match={"src": "10.0.0.0/8", "proto": "tcp", "dst_port": [80]})
    row = deployed(chain)
    deployments.deployment_begin(plan_id=plan_of(chain).pk, job_id=uuid.uuid4(), actor=None)
    trace_want(row.chain, "some-nonce")
    spec = parse_classifier_spec(classifier())
    back = return_number(row.chain.path or 0)
    assert [(path.epoch, path.is_return) for path in spec.paths] == [
        (1, False), (1, True), (2, False), (2, True),
    ]  # fmt: skip
    assert spec.active == {row.chain.path: 1, back: 1}
    assert spec.trace is not None
    assert spec.trace.nonce == "some-nonce"
    for name in fabric:
        if name != "dc-classifier":
            spec = desired_spec(name, "chains.server")
            assert len(parse_server_spec(spec).nfs if spec else ()) == (4 if name in row.servers else 0)
            words = spec_summary("chains.server", fabric[name], spec)
            assert words.text.startswith(
                "Runs 4 network functions of 1 chain" if name in row.servers else "Idle"
            )
    words = spec_summary("chains.classifier", fabric["dc-classifier"], classifier())
    assert (words.text, list(words.pages)) == ("Classifies traffic for 1 chain", [chain.name])
    trace_end(row.chain, "some-nonce")
    assert parse_classifier_spec(classifier()).trace is None


@pytest.mark.django_db
def test_replies_meet_the_same_instances_in_reverse_order_unless_the_chain_is_one_way(
    fabric: Devices,
) -> None:
    row = deployed(runnable(types=("nat", "monitor", "firewall"), match={"src": "10.0.0.0/8"}))
    path = row.chain.path or 0
    spec = classifier()
    assert [rule["path"] for rule in spec["return_rules"]] == [return_number(path)] * 3
    assert {rule["match"]["dst"] for rule in spec["return_rules"]} == {"10.0.0.0/8", "203.0.113.5"}
    (server,) = row.servers
    held = parse_server_spec(desired_spec(server, "chains.server"))
    (back,) = [one for one in held.paths if one.is_return]
    assert [operator.nf_index for operator in back.table.operators] == [2, 1, 0, None]
    places = {nf.instance: nf.places for nf in held.nfs}
    assert places["web-vpn/monitor"] == [(path, 1, 0, 1), (return_number(path), 1, 0, 1)]
    assert places["web-vpn/nat"] == [(path, 1, 0, 0), (return_number(path), 1, 0, 0)]
    definition = {**definition_of(row.chain), "is_one_way": True}
    deployed(chain_update(name=row.chain.name, definition=definition, actor=None))
    assert (classifier()["return_rules"], len(classifier()["paths"])) == ([], 1)


@pytest.mark.django_db
def test_connections_of_one_instance_are_known_when_a_second_comes(fabric: Devices) -> None:
    row = deployed(runnable(types=("monitor", "firewall")))
    alone, (first,) = parse_classifier_spec(classifier()).paths[0], planned_routes(row.plan)
    definition = {**definition_of(row.chain), "instances": 2}
    row = deployed(chain_update(name=row.chain.name, definition=definition, actor=None))
    later = max(parse_classifier_spec(classifier()).paths, key=lambda path: path.epoch)
    assert planned_routes(row.plan)[0][0] == first[0], "the first instance stays where it is"
    flow, frames = (
        PathFlow(),
        list(TrafficSource(TrafficMix(flow_count=100_000, zipf_exponent=0), 1).frames(100)),
    )
    assert {flow.route_of(alone, frame) for frame in frames[:50]} == {0}
    open_ones = [frame for frame in frames[:50] if parse(frame).tcp_flags != SYN]
    assert {flow.route_of(later, frame) for frame in open_ones} == {0}
    assert {flow.route_of(later, frame) for frame in frames[50:]} == {0, 1}


@pytest.mark.django_db
def test_each_instance_has_a_route_in_both_directions(fabric: Devices) -> None:
    row = deployed(runnable(types=("monitor", "firewall"), instances=2))
    there, back = parse_classifier_spec(classifier()).paths
    assert there.split is not None
    assert there.split == back.split
    assert (there.split.is_remembered, there.split.buckets.count(1)) == (True, 128)
    assert [len(path.table.entries) for path in (there, back)] == [2, 2]
    found = [parse_server_spec(desired_spec(server, "chains.server")).nfs for server in row.servers]
    assert [[nf.instance for nf in nfs] for nfs in found] == [
        ["web-vpn/firewall", "web-vpn/monitor"], ["web-vpn/firewall.2", "web-vpn/monitor.2"],
    ]  # fmt: skip
    assert [{nf.route for nf in nfs} for nfs in found] == [{0}, {1}]


@pytest.mark.django_db
def test_devices_stay_awake_as_the_applied_plan_says(fabric: Devices) -> None:
    row = deployed(runnable(keeps_awake=True))
    definition = {**definition_of(row.chain), "keeps_awake": False}
    changed = chain_update(name=row.chain.name, definition=definition, actor=None)
    assert {path.keeps_awake for path in parse_classifier_spec(classifier()).paths} == {True}
    deployed(changed)
    assert {path.keeps_awake for path in parse_classifier_spec(classifier()).paths} == {False}


@pytest.mark.django_db
def test_the_paths_of_a_chain_that_replies_say_so(fabric: Devices) -> None:
    chain = runnable(types=("monitor", "firewall"))
    definition = definition_of(chain)
    definition["nfs"][1]["params"] = {"rules": [{"action": "reject", "dst_port": 23}]}
    deployed(chain)
    assert [path.may_reply for path in parse_classifier_spec(classifier()).paths] == [False, False]
    deployed(chain_update(name=chain.name, definition=definition, actor=None))
    assert [path.may_reply for path in parse_classifier_spec(classifier()).paths] == [True, True]


def test_both_directions_puts_an_nf_on_the_return_path(fabric):
    nfs = [
        {"name": "limit", "type": "rate_limiter", "params": {"rate_bps": 10**7}},
        {"name": "count", "type": "monitor", "params": {"both_directions": False}},
    ]
    row = deployed(chain_make("edge", nfs=[{**nf, "pinned_server": "dc-server-1"} for nf in nfs]))
    count, limit = parse_server_spec(server_spec(fabric["dc-server-1"])).nfs
    assert (count.return_path, limit.return_path) == (0, return_number(row.chain.path))
    assert limit.params == {"rate_bps": 10**7}
    assert len({nf.key for nf in by_direction([limit])}) == 2
