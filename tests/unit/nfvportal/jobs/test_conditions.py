"""The condition of each periodic task is false on an idle portal, and true for each kind of work."""

from datetime import timedelta

import pytest
from django.apps import apps
from django.db import models, transaction
from django.utils import timezone

from apps.wan.pairs.portal.announcements import topic_of
from nfvportal.plugins import Periodic
from nfvportal.plugins.registry import registry
from nfvportal.portal.events.bulk_reactions import BULK
from nfvportal.portal.jobs.conditions import Conditions
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.runtime.health.heartbeats import valkey
from nfvportal.portal.web.live.publish import EVENT_CHANNEL

SCHEDULE = [each for each in registry().schedule if each.when]
TASKS = [each.task for each in SCHEDULE]
NOW, PAST, FUTURE = timedelta(0), timedelta(hours=-1), timedelta(hours=1)
FILLERS = {
    models.DateTimeField: NOW,
    models.JSONField: {},
    models.BooleanField: False,
    models.GenericIPAddressField: "192.0.2.1",
}


def row(model, **values):
    return model, values


def alarm(kind="health.backlog", **values):
    return row("alarms.Alarm", kind=kind, **values)


INCIDENT = row("alarms.Incident", id=1)
CLOSED_INCIDENT = row("alarms.Incident", id=1, closed_at=PAST)
RECIPIENT = row("notices.Recipient", is_active=True)
LIVE_CHAIN = row("chains.Deployment", is_active=True, status="live")
WORK = [
    ("alarms.sweep", [alarm(due_at=NOW)]),
    ("alarms.sweep", [alarm(opened_at=NOW)]),
    ("alarms.sweep", [CLOSED_INCIDENT, alarm(opened_at=NOW, incident_id=1)]),
    ("alarms.sweep", [INCIDENT]),
    ("alarms.sweep", [INCIDENT, alarm(opened_at=PAST, closed_at=PAST, incident_id=1)]),
    ("alarms.sweep", [INCIDENT, alarm("removed.kind", opened_at=PAST, incident_id=1)]),
    ("automation.undo", [row("automation.Match", undo_at=NOW)]),
    ("changes.check_unsafe_values", [alarm("config.unsafe_value", lasts=True)]),
    ("events.sweep", [row("events.Event", created_at=PAST)]),
    ("events.sweep", [row("events.Event", dispatched_at=PAST, pending_tasks=["a.task"])]),
    ("events.react", [row("events.Event", dispatched_at=NOW, pending_tasks=[BULK])]),
    ("inventory.reconcile", [row("inventory.DeviceMark")]),
    ("inventory.store_summaries", [row("inventory.QueuedSummary")]),
    ("jobs.sweep", [row("jobs.Job", state="queued")]),
    ("jobs.sweep", [row("jobs.Job", state="running")]),
    ("lists.sweep", [row("lists.BlockList", url="https://lists.example/a")]),
    ("notices.export_logs", [row("notices.LogServer")]),
    ("netbox.sweep", [row("netbox.Source", interval_s=600)]),
    ("notices.sweep", [row("notices.Notice", retry_at=NOW)]),
    ("notices.sweep", [RECIPIENT, INCIDENT]),
    ("notices.sweep", [RECIPIENT, CLOSED_INCIDENT]),
    ("notices.sweep", [RECIPIENT, alarm(opened_at=NOW)]),
    ("notices.sweep", [RECIPIENT, alarm(due_at=NOW)]),
    ("chains.reconcile", [LIVE_CHAIN]),
    ("chains.reconcile", [row("chains.Deployment", status="pending")]),
    ("chains.reconcile", [row("chains.Deployment", status="applying")]),
    ("chains.reconcile", [row("chains.DeploymentRequest")]),
    ("chains.reconcile", [row("chains.ManagedChain")]),
    ("chains.reconcile", [alarm("chains.manifest_invalid", lasts=True)]),
    ("chains.replan", [LIVE_CHAIN]),
    ("chains.replan", [alarm("chains.failover_blocked", lasts=True)]),
    ("chains.replan", [alarm("chains.appliance_down", lasts=True)]),
    ("chains.check_settings", [alarm("chains.runs_routed", lasts=True)]),
    ("chains.check_load", [LIVE_CHAIN]),
    ("cluster.read", [row("cluster.Cluster")]),
    ("mptcp.sweep", [row("mptcp.AssociationDomain")]),
    ("mptcp.deliver", [row("mptcp.Subscription", is_active=True)]),
    ("mptcp.expire", [row("mptcp.Verdict", expires_at=PAST)]),
    ("mptcp.expire", [row("mptcp.Verdict", expires_at=FUTURE)]),
    ("slices.advance", [row("slices.Slice", due_s=NOW)]),
    ("slices.assure", [row("slices.Slice")]),
    ("slices.wake", [row("slices.Slice", state="pending", failure_count=1)]),
    ("wan.delete_released", [row("wan.Reservation", released_at=NOW)]),
    ("wan.review_direct", [row("wan.Shortcut", reviewed_at=PAST)]),
    ("wan.reconcile", [row("wan.SitePair")]),
    ("wan.reconcile", [row("wan.Standby")]),
    ("wan.reconcile", [row("wan.PeerLoss")]),
    ("wan.reconcile", [row("wan.PeerLoss", ended_at=NOW, is_estimate=True)]),
    ("wan.check_unreachable", [row("wan.LinkState", state="down")]),
    ("wan.measure_costs", [row("wan.FailoverEvent", cost_due_at=NOW)]),
]
NO_WORK = [
    ("alarms.sweep", [alarm(due_at=FUTURE)]),
    ("alarms.sweep", [INCIDENT, alarm(opened_at=PAST, incident_id=1)]),
    ("alarms.sweep", [INCIDENT, alarm(opened_at=PAST, closed_at=NOW, incident_id=1)]),
    ("automation.undo", [row("automation.Match", undo_at=FUTURE)]),
    ("events.sweep", [row("events.Event", created_at=PAST, dispatched_at=PAST)]),
    ("jobs.sweep", [row("jobs.Job", state="succeeded")]),
    ("notices.sweep", [RECIPIENT]),
    ("notices.sweep", [INCIDENT]),
    ("slices.advance", [row("slices.Slice", due_s=FUTURE)]),
    ("wan.check_unreachable", [row("wan.LinkState", state="up")]),
    ("wan.review_direct", [row("wan.Shortcut", reviewed_at=NOW)]),
    ("wan.measure_costs", [row("wan.FailoverEvent")]),
]


def insert(label, given):
    """Store a row with arbitrary values in the other required fields. Times are relative to now."""
    model = apps.get_model(label)
    values = {
        field.attname: FILLERS.get(type(field), number)
        for number, field in enumerate(model._meta.concrete_fields, 1)
        if not (field.null or field.auto_created) and field.get_default() is None
    } | given
    for name, value in values.items():
        if isinstance(value, timedelta):
            at = timezone.now() + value
            values[name] = at.timestamp() if name.endswith("_s") else at
    (stored,) = model.objects.bulk_create([model(**values)])
    model.objects.filter(pk=stored.pk).update(**values)  # also the fields with auto_now_add


@pytest.fixture
def busy(db, monkeypatch, settings, tmp_path):
    """A function that returns the tasks with work."""
    settings.LAB_ENABLED = False
    (tmp_path / "built").touch()
    monkeypatch.setattr("apps.mptcp.tasks.stamp_path", lambda _: tmp_path / "built")
    conditions = Conditions(SCHEDULE)
    with transaction.atomic():
        yield lambda: set(TASKS) - conditions.idle(TASKS)
        transaction.set_rollback(True)  # before the arbitrary foreign keys are checked


def test_an_idle_portal_has_no_work_and_needs_one_query(busy, django_assert_num_queries):
    assert busy() == set()
    with django_assert_num_queries(1):
        busy()


def test_every_condition_has_a_case():
    assert {task for task, _ in WORK} | {"lab.demo", "wan.renew_leases"} == set(TASKS)


@pytest.mark.parametrize(("task", "rows"), WORK)
def test_work_is_found(busy, task, rows):
    assert task not in busy()
    for each in rows:
        insert(*each)
    assert task in busy()


@pytest.mark.parametrize(("task", "rows"), NO_WORK)
def test_settled_rows_are_no_work(busy, task, rows):
    for each in rows:
        insert(*each)
    assert task not in busy()


def test_the_demo_is_work(busy, settings):
    settings.LAB_ENABLED = True
    settings.LAB_TOPOLOGY = "demo"
    assert busy() == {"lab.demo"}


def test_missing_kernels_are_work(busy, tmp_path):
    (tmp_path / "built").unlink()
    assert busy() == {"mptcp.sweep"}


def test_an_open_page_is_work(busy):
    with valkey().pubsub() as page:
        page.subscribe(EVENT_CHANNEL + topic_of("branch"))
        assert page.get_message(timeout=10)
        assert busy() == {"wan.renew_leases"}


def test_a_task_runs_until_the_alarm_of_its_failure_is_cleared(busy):
    for_each(["not a number"], int, task="netbox.sweep")
    assert "netbox.sweep" in busy()
    for_each([], int, task="netbox.sweep")
    assert "netbox.sweep" not in busy()


def test_an_invalid_condition_affects_only_its_task(db):
    conditions = Conditions([*SCHEDULE, Periodic("dns.poll", 5, "control", "", when="missing:work")])
    assert conditions.idle(["dns.poll", "jobs.sweep"]) == {"jobs.sweep"}
