"""Appliances in the portal: registration, planning, what servers get, alarms and failover."""

import pytest
from django.utils import timezone

from apps.chains.engine.appliances import IMPLEMENTATIONS
from apps.chains.engine.hybrid import leaves
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.definition import definition_parse
from apps.chains.formats.plan_json import node_formula
from apps.chains.mapping import planned_root
from apps.chains.models import Appliance, AttachmentPoint, NfType
from apps.chains.selectors.appliances import appliance_rows
from apps.chains.services import failover
from apps.chains.services.chains import chain_create
from apps.chains.services.nf_health import nf_health_record
from apps.chains.services.nf_types import nf_type_delete, nf_type_parse, nf_type_update
from apps.chains.services.plans import plan_make
from apps.chains.tasks import check_failover
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState, Device, Interface
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import agent_event, box_make, deployed, runnable, servers_report
from tests.support.configuration import apply, assert_no_change, exported
from tests.support.people import session_client, token_client

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]
API = "/api/v1/chains/appliances/"
ONE, TWO = "dc-server-1", "dc-server-2"
PING = {"probe_source": "10.1.0.250", "probe_destination": "192.0.2.250"}
ROUTER = {"kind": "router", "probe_gateway": "10.1.0.1", **PING}
DECLARED = nf_type_parse({"profile": {"reads": ["ip_src"], "state": "flow"}}, is_partial=True)


@pytest.fixture
def admin(monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    monkeypatch.setattr(failover.app, "send_task", lambda *_, **__: None)
    box_make("box")
    servers_report(*shipped_types(), *IMPLEMENTATIONS)
    client = token_client("admin", can_write=True)
    client.defaults["HTTP_IF_MATCH"] = "*"
    return client


def post(client, name="one", **fields):
    ports = {"lan_interface": f"{name}-lan", "wan_interface": f"{name}-wan"}
    body = {"name": name, "nf_type": "wall", "kind": "bridge", "device": ONE, **ports, **fields}
    return client.post(API, body, content_type="application/json")


def register(client, name="one", **fields):
    response = post(client, name, **fields)
    assert response.status_code == 201, response.json()
    return f"{API}{response.json()['id']}/"


def live(name="edge", types=("firewall", "wall", "monitor"), **fields):
    return deployed(runnable(name, types, **{"replan": "off", "attachment": "dc-classifier", **fields}))


def report(active, server=ONE, in_use=None, **problems):
    nf = {"type": "wall", "appliance": {"active": active, "in_use": in_use, "instances": problems}}
    device_id = Device.objects.get(name=server).pk
    event = Event.objects.create(
        type="chains.nf_health.state", at=timezone.now(), device_id=device_id, data={"nfs": {"edge/wall": nf}}
    )
    nf_health_record(event=event)


def alarms():
    return dict(Alarm.objects.filter(lasts=True).values_list("kind", "words"))


def statuses():
    return {row.appliance.name: row.status for row in appliance_rows()}


def deployed_instances(server=ONE):
    spec = DesiredState.objects.get(device__name=server, role="chains.server").spec
    return [one["lan_interface"] for nf in spec["nfs"] for one in nf.get("appliances", ())]


def test_wrong_input_names_its_field_and_stores_nothing(admin):
    Interface.objects.create(device=Device.objects.get(name=ONE), name="eth0", addresses=["10.9.0.1/24"])
    register(admin)
    for fields, field, cause in (
        ({"lan_interface": "eth0"}, "lan_interface", "has the address 10.9.0.1"),
        ({"wan_interface": "fabric"}, "wan_interface", "leads to the fabric"),
        ({"wan_interface": "one-lan"}, "wan_interface", "belongs to the appliance one"),
        ({"device": "box", "lan_interface": "wan0"}, "lan_interface", "belongs to the attachment point"),
        ({"lan_interface": "nfv-1"}, "lan_interface", "reserved"),
        ({"lan_interface": "a b;c"}, "lan_interface", ""),
        ({"wan_interface": "two-lan"}, "wan_interface", ""),
        ({"wan_interface": ""}, "wan_interface", "is required for a bridge"),
        ({"device": "dc-classifier"}, "device", "needs the role chains.server"),
        ({"nf_type": "firewall"}, "nf_type", "another NF type"),
        (ROUTER, "kind", "must be bridge"),
        ({**ROUTER, "nf_type": "other", "probe_gateway": None}, "probe_gateway", "is required"),
        ({"kind": "tap", "probe": "frame"}, "probe", "must be carrier"),
        ({"probe": "ping"}, "probe_source", ""),
        ({"probe": "tcp", **PING}, "probe_port", ""),
    ):
        response = post(admin, "two", **fields)
        assert response.status_code == 400, fields
        (error,) = response.json()["errors"]
        assert (error["field"], cause in error["limit"]) == (field, True), error
    assert (
        Appliance.objects.count() == NfType.objects.filter(implementation__contains="appliance").count() == 1
    )


def test_an_appliance_runs_on_its_server_and_an_edit_waits_for_the_next_plan(admin):
    first, second = register(admin, device=TWO), register(admin, "two", device=TWO)
    row = live()
    assert deployed_instances(TWO) == ["one-lan", "two-lan"]
    assert admin.patch(first, {"lan_interface": "new"}, content_type="application/json").status_code == 200
    assert deployed_instances(TWO) == ["one-lan", "two-lan"]
    assert appliance_rows()[0].detail == "Changed: plan and apply edge again."
    assert admin.patch(first, {"name": "new"}, content_type="application/json").status_code == 400
    assert [admin.delete(url).status_code for url in (second, first)] == [204, 400]
    deployed(row.chain)
    assert deployed_instances(TWO) == ["new"]
    with pytest.raises(InvalidInputError, match="is in the chain edge, and can serve only one"):
        live("other", match={"dst_port": [80], "proto": "tcp"})
    with pytest.raises(InvalidInputError, match="delete that first"):
        nf_type_delete(slug="wall", actor=None)


def test_a_trace_says_that_it_ends_at_the_appliance(admin):
    register(admin)
    row = live()
    job = jobs.job_start(kind="chains.trace", params={"chain": "edge"}, user=None)
    agent_event("chains.trace_hop", path=row.chain.path, packet_id=7, operator=1, fate="passed")
    agent_event("chains.trace", nonce=str(job.pk), packet_id=7)
    run_job(str(job.pk))
    job.refresh_from_db()
    fates = [(hop["nf"], hop["fate"]) for hop in job.result["hops"]]
    assert fates == [("firewall", "passed"), ("wall", "cannot be traced further")]


def test_the_last_instance_takes_an_unused_type_with_it(admin):
    assert admin.delete(register(admin)).status_code == 204
    assert not NfType.objects.filter(slug="wall").exists()


def test_a_configuration_file_restores_an_appliance_with_its_declared_profile(admin):
    url, sections = register(admin), ("chains.appliances", "chains.nf_types")
    assert exported(sections[1]) == []
    nf_type_update(slug="wall", fields=DECLARED, actor=None)
    file = {name: exported(name) for name in sections}
    assert_no_change(file)
    admin.delete(url)
    assert len(apply(file)) == 2
    assert {name: exported(name) for name in sections} == file


def test_a_router_needs_a_transparent_attachment_point(admin):
    AttachmentPoint.objects.update(mode="routed")
    register(admin, device="box", **ROUTER)
    with pytest.raises(InvalidInputError, match="needs a transparent attachment point"):
        live(attachment="box")
    AttachmentPoint.objects.update(mode="transparent")
    assert live("second", attachment="box").servers == ["box"]


def test_only_a_declared_appliance_runs_in_parallel(admin):
    register(admin)

    def formula(name, middle):
        chain = runnable(name, nfs=nfs(middle), attachment="dc-classifier", rate_pps=10)
        return node_formula(plan_make(chain=chain).content["root"])

    def nfs(middle):
        slow = {"type": "waiter", "service": {"mean_us": 1000, "is_waiting": True}}
        return [{"name": "a", **slow}, {**slow, "name": "b", "type": middle}, {"name": "c", **slow}]

    assert "∥" not in formula("undeclared", "wall") + formula("proxied", "nginx_cache")
    nf_type_update(slug="wall", fields=DECLARED, actor=None)
    assert formula("declared", "wall") == "(waiter ∥ wall ∥ waiter)"


def test_probe_results_become_statuses_and_alarms(admin):
    for name in ("one", "two"):
        register(admin, name)
    assert statuses() == {"one": "not in use", "two": "not in use"}
    live()
    assert statuses() == {"one": "unknown", "two": "unknown"}
    report("one", one="", two="")
    assert (statuses(), alarms()) == ({"one": "active", "two": "standby"}, {})
    report("two", one="<b>no carrier", two="")
    assert statuses() == {"one": "failed", "two": "active"}
    assert "runs on two; an instance has failed (one: <b>no" in alarms()["chains.appliance_degraded"]
    assert "&lt;b&gt;no carrier" in session_client("viewer").get("/chains/appliances/all/").text
    report("", one="no carrier", two="no carrier")
    assert list(alarms()) == ["chains.appliance_down"]
    assert "The chain's traffic is blocked" in alarms()["chains.appliance_down"]
    report("one", one="", two="")
    assert alarms() == {}
    Device.objects.update(status="offline")
    assert statuses() == {"one": "unknown", "two": "unknown"}


def test_a_bridge_without_a_profile_can_use_all_instances_and_drain_one(admin):
    for name in ("one", "two", "three"):
        register(admin, name, is_draining=name == "one")
    wall = {"name": "wall", "type": "wall", "params": {"spreads_connections": True}}
    body = {"name": "edge", "nfs": [wall], "attachment": "dc-classifier", "rate_pps": 10, "replan": "off"}
    row = deployed(chain_create(definition=definition_parse(body), actor=None))
    (nf,) = DesiredState.objects.get(device__name=ONE, role="chains.server").spec["nfs"]
    assert nf["params"]["spreads_connections"]
    assert [one["name"] for one in nf["appliances"] if one.get("is_draining")] == ["one"]
    report("two", in_use=["two", "three"], one="", two="", three="")
    assert statuses() == {"one": "draining", "two": "active", "three": "active"}
    report("two", in_use=["two", "three"], one="no carrier", two="", three="")
    assert "runs on two, three; an instance" in alarms()["chains.appliance_degraded"]

    nf_type_update(slug="wall", fields=DECLARED, actor=None)
    with pytest.raises(InvalidInputError, match="is for bridges without a declared profile"):
        plan_make(chain=row.chain)


def test_a_chain_moves_to_the_instance_on_another_server(admin):
    register(admin)
    row = live()
    report("", one="no carrier")
    check_failover(row.chain_id)
    assert row.chain.deployments.count() == 1
    register(admin, "two", device=TWO)
    check_failover(row.chain_id)
    new = row.chain.deployments.get(status="applying")
    assert new.reason.startswith(f"failover from wall on {ONE}")
    assert [leaf.server for leaf in leaves(planned_root(new.plan))] == [row.servers[0], TWO, row.servers[0]]
    assert [one["name"] for one in new.appliances["wall"]] == ["two"]
