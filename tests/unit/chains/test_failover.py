"""Server failover: which evidence moves a chain, where it goes, and what is reported."""

import time
from datetime import timedelta

import pytest
from django.utils import timezone

from apps.chains.engine.hybrid import leaves
from apps.chains.engine.plane.return_path import return_number
from apps.chains.formats.chain_file import chain_file_read, chain_file_write
from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of, planned_chain, planned_root, planned_table
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors.reservations import unsettled_chains
from apps.chains.services import failover
from apps.chains.services.chains import chain_update
from apps.chains.services.deployments import deployment_activate, deployment_fail
from apps.chains.services.holds import hold_create, hold_release
from apps.chains.services.managed import managed_ensure
from apps.chains.services.plans import plan_make
from apps.chains.tasks import check_failover, ingest_classifier_samples, ingest_server_samples, replan
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.words import event_sentence
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import (
    agent_event,
    chain_body,
    classifier_columns,
    deployed,
    devices_answer,
    runnable,
    server_columns,
)
from tests.support.devices import device_id

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric"), pytest.mark.slow]
ONE, TWO, THREE = (f"dc-server-{number}" for number in (1, 2, 3))
TYPES = ("firewall", "nat")


@pytest.fixture(autouse=True)
def queued(monkeypatch):
    """The chains whose checks were queued. No worker runs."""
    chain_ids = []
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)

    def send_task(name, args=(), **_):
        chain_ids.extend(args if name == "chains.check_failover" else ())

    monkeypatch.setattr(failover.app, "send_task", send_task)
    return chain_ids


def live(name="edge", servers=(ONE, ONE), is_pinned=False, **fields):
    """Return a deployment whose NFs run on the given servers."""
    chain = runnable(name, TYPES, **{"fails_over": True, "replan": "off", **fields})
    definition = definition_of(chain)
    nfs = [{**nf, "pinned_server": server} for nf, server in zip(definition["nfs"], servers, strict=True)]
    nfs[1]["params"] = {**nfs[1]["params"], "public": f"203.0.113.{Chain.objects.count()}"}
    plan = plan_make(chain=chain_update(name=name, definition={**definition, "nfs": nfs}, actor=None))
    if not is_pinned:
        plan.inputs["nfs"] = [{**nf, "pinned_server": ""} for nf in plan.inputs["nfs"]]
        plan.save()
    return deployed(chain, plan)


def report(row, *, lost=100, passed=0, receiving=(), idle=()):
    """Let eight seconds pass. The packets are per second; servers that are not named do not report."""
    start_s = time.time() - 8
    Deployment.objects.filter(pk=row.pk).update(live_at=timezone.now() - timedelta(seconds=9))
    for second in range(9):
        for server in (*receiving, *idle):
            ids = [one.id for one in planned_table(row.plan).operators if one.server == server][:1]
            count = second * 100 if server in receiving else 5
            columns = server_columns(row, start_s + second, operator=ids * 2, **{"in": [count] * 2})
            ingest_server_samples(device_id(server), columns)
        counters = {"out": [second * passed], "timed_out": [second * lost]}
        ingest_classifier_samples(0, classifier_columns(row, start_s + second, **counters))


def set_status(status, *servers):
    Device.objects.filter(name__in=servers).update(status=status, status_since=timezone.now())


def moving(row):
    """Run the check, and return the deployment that it began."""
    check_failover(row.chain_id)
    return row.chain.deployments.filter(status="applying").first()


def completed(row):
    """Let the devices follow a deployment, and run its job."""
    deployment_activate(row)
    devices_answer()
    for path in (row.chain.path, return_number(row.chain.path)):
        agent_event("chains.epoch_active", path=path, epoch=row.epoch)
    run_job(str(row.job_id))
    assert Job.objects.get(pk=row.job_id).error == ""
    devices_answer()
    return Deployment.objects.get(pk=row.pk)


def alarm(kind):
    return Alarm.objects.filter(kind=f"chains.{kind}", lasts=True).values_list("words", flat=True).first()


def test_a_server_without_power_is_left_and_the_lost_state_is_named(queued):
    row = live()
    report(row)
    assert set(queued) == {row.chain_id}
    new = completed(moving(row))
    assert (new.status, ONE in new.servers) == ("live", False)
    state = "firewall (tracked connections), nat (NAT mappings)"
    message = f"Lost {ONE}; the chain moved to {new.servers[0]}. State lost: {state}."
    assert alarm("failed_over") == message
    assert event_sentence(Event.objects.get(type="chains.failed_over")).endswith(message)
    assert new.reason == f"failover from {ONE}; state lost: {state}"


@pytest.mark.parametrize(
    ("status", "traffic"),
    [
        pytest.param("offline", {"lost": 0, "passed": 100}, id="only the agent's connection is down"),
        pytest.param("offline", {"lost": 1, "passed": 100}, id="and a few packets are lost"),
        pytest.param("online", {"lost": 0, "passed": 100}, id="no reports after a portal restart"),
        pytest.param("offline", {"lost": 0}, id="no traffic"),
        pytest.param("online", {"receiving": [ONE]}, id="an NF hangs or is overloaded"),
    ],
)
def test_a_chain_stays_without_evidence_against_a_server(status, traffic):
    row = live()
    set_status(status, ONE)
    report(row, **traffic)
    assert (moving(row), alarm("failover_blocked")) == (None, None)


def test_failover_is_on_for_new_chains_and_can_be_turned_off(queued):
    row = live(fails_over=False)
    report(row)
    assert (queued, moving(row)) == ([], None)
    assert definition_parse(chain_body())["fails_over"] is True
    exported = chain_file_write(definition_parse(chain_body(fails_over="no")))
    assert chain_file_read(exported.encode()).definition["fails_over"] is False


@pytest.mark.parametrize(
    ("traffic", "lost", "state"),
    [
        ({"receiving": [ONE]}, TWO, "nat (NAT mappings)"),
        ({"receiving": [ONE], "idle": [TWO]}, TWO, "nat (NAT mappings)"),
        ({"idle": [TWO]}, ONE, "firewall (tracked connections)"),
        ({"idle": [ONE, TWO]}, ONE, "firewall (tracked connections)"),
    ],
)
def test_only_the_nfs_of_the_lost_server_move(traffic, lost, state):
    row = live(servers=(ONE, TWO))
    report(row, **traffic)
    new = moving(row)
    assert new.reason == f"failover from {lost}; state lost: {state}"
    assert lost not in {leaf.server for leaf in leaves(planned_root(new.plan))}
    assert [nf.pinned_server for nf in planned_chain(new.plan).nfs] == ["", ""]


@pytest.mark.parametrize("is_lost", [True, False])
def test_one_lost_instance_counts_but_an_idle_one_does_not(is_lost):
    row = deployed(runnable("edge", ("firewall",), fails_over=True, instances=2))
    busy, other = row.servers
    report(row, lost=5, passed=1000, receiving=[busy], idle=[] if is_lost else [other])
    new = moving(row)
    assert (new is not None) == is_lost
    assert new is None or (busy in new.servers, other in new.servers) == (True, False)


def test_the_deployed_version_moves_even_if_it_misses_its_target():
    row = live()
    Plan.objects.update(inputs={**row.plan.inputs, "slo_p99_us": 1.0})
    chain_update(name="edge", definition=definition_parse(chain_body("edge", fails_over=True)), actor=None)
    report(row)
    plan = moving(row).plan
    assert (plan.chain_version, plan.content["slo_p99_us"]) == (row.plan.chain_version, 1.0)
    assert tuple(nf.type for nf in planned_chain(plan).nfs) == TYPES


def test_a_pinned_nf_blocks_the_failover_until_its_server_is_back():
    row = live(is_pinned=True)
    report(row)
    assert moving(row) is None
    assert f"firewall is pinned to {ONE}" in alarm("failover_blocked")
    columns = classifier_columns(row, time.time() + 1, timed_out=[800])
    ingest_classifier_samples(0, columns)
    replan()
    assert alarm("failover_blocked") is None


def test_chains_share_the_remaining_capacity_and_wait_for_more():
    rows = [live("a", match={"proto": "tcp"}), live("b", match={"proto": "udp"})]
    for row in rows:
        nfs = [{**nf, "service": {**nf["service"], "mean_us": 300}} for nf in row.plan.inputs["nfs"]]
        Plan.objects.filter(pk=row.plan_id).update(inputs={**row.plan.inputs, "nfs": nfs})
        report(row)
    Device.objects.update(capabilities={"cores": 1})
    set_status("offline", THREE)
    assert (moving(rows[0]).servers, moving(rows[1])) == ([TWO], None)
    assert "b needs 0.60 cores" in alarm("failover_blocked")
    replan()
    assert (Plan.objects.count(), Job.objects.count()) == (3, 1)
    set_status("online", THREE)
    replan()
    assert completed(rows[1].chain.deployments.first()).servers == [THREE]
    assert alarm("failover_blocked") is None


def test_a_hold_delays_the_failover():
    row, hold = live(), hold_create(reason="audit", duration_s=60)
    report(row)
    assert moving(row) is None
    assert "on hold: audit" in alarm("failover_blocked")
    hold_release(hold_id=hold.pk)
    replan()
    assert row.chain.deployments.first().status == "applying"


@pytest.mark.parametrize("is_fabric_fault", [False, True])
def test_a_chain_returns_to_a_lost_server_only_after_that_recovered(is_fabric_fault):
    set_status("offline", THREE)
    row = live()
    report(row, idle=[ONE] if is_fabric_fault else [])
    second = completed(moving(row))
    if not is_fabric_fault:
        DesiredState.objects.filter(device__name=ONE).update(applied_revision=0)
    second.chain.latencies.all().delete()
    report(second, idle=[TWO])
    assert moving(second) is None
    assert f"{ONE} was lost recently" in alarm("failover_blocked")
    if is_fabric_fault:
        Event.objects.create(type="inventory.device_online", subject=ONE, at=timezone.now())
    else:
        devices_answer()
    assert moving(second).servers == [ONE]


def test_a_server_that_fails_to_take_over_is_not_tried_again_at_once():
    row = live()
    report(row)
    tried = []
    for _ in range(2):
        new = moving(row)
        tried += new.servers
        deployment_fail(new, "no memory")
    assert (sorted(tried), moving(row)) == ([TWO, THREE], None)
    assert "was tried without success (no memory)" in alarm("failover_blocked")


def test_a_managed_chain_stays_where_it_failed_over_to():
    body = chain_body("slice", ("monitor",), fails_over=True, attachment="dc-classifier")
    managed_ensure(definition=definition_parse(body), owner="slices", actor=None)
    chain = Chain.objects.get()
    row = deployed(chain, chain.managed.plan)
    report(row)
    assert completed(moving(row)).servers != row.servers
    assert not unsettled_chains().exists()
