"""No table grows for ever: each says what bounds it, and the limits hold."""

from collections import Counter
from dataclasses import replace
from datetime import timedelta

import pytest
from django.apps import apps
from django.utils import timezone

from nfvportal.plugins import Retention
from nfvportal.plugins.registry import registry
from nfvportal.portal.events.models import Event
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.retention import RETENTION, table_retain, tables_retain


def test_every_table_says_what_bounds_it() -> None:
    tables = {model._meta.label for model in apps.get_models()}
    assert tables == RETENTION.keys() | registry().bounded_tables.keys()
    assert not RETENTION.keys() & registry().bounded_tables.keys()


@pytest.mark.django_db
def test_every_limit_can_be_applied() -> None:
    assert tables_retain() == 0


def _events(count: int, **fields: object) -> None:
    now = timezone.now()
    values = {"type": "t", "at": now, "severity": "info", "dispatched_at": now, **fields}
    Event.objects.bulk_create(Event(**values) for _ in range(count))


@pytest.mark.django_db
def test_age_counts_by_the_portal_s_clock_and_what_still_has_to_react_stays() -> None:
    long_ago = timezone.now() - timedelta(days=40)
    _events(1, at=long_ago)  # of a device whose clock is behind
    _events(1, created_at=long_ago)
    _events(1, created_at=long_ago, dispatched_at=None)
    assert table_retain("events.Event", RETENTION["events.Event"]) == 1
    assert Event.objects.filter(at=long_ago).exists()
    assert Event.objects.filter(dispatched_at=None).exists()


@pytest.mark.django_db
def test_one_device_pushes_out_its_own_events_only() -> None:
    _events(3, device_id=1)
    _events(30, device_id=2)
    _events(3)
    assert table_retain("events.Event", Retention(per="device_id", rows_per=10)) == 20
    assert Event.objects.filter(device_id=2).count() == 10
    assert Event.objects.exclude(device_id=2).count() == 6
    newest = Event.objects.first()
    assert table_retain("events.Event", Retention(rows=4)) == 12
    assert (Event.objects.count(), Event.objects.first()) == (4, newest)


@pytest.mark.django_db
def test_jobs_go_by_when_they_were_made() -> None:
    jobs = [
        Job.objects.create(kind="lab.fault", state="failed", finished_at=timezone.now()) for _ in range(5)
    ]
    assert table_retain("jobs.Job", Retention(rows=2, order="created_at")) == 3
    assert set(Job.objects.all()) == set(jobs[3:])


@pytest.mark.django_db
def test_a_flood_of_one_type_displaces_no_other_type() -> None:
    keep = replace(RETENTION["events.Event"], rows=25, rows_per=10)
    _events(4, device_id=1, type="wan.link_failed")
    _events(30, device_id=1, type="chains.nf_alert")
    table_retain("events.Event", keep)
    assert Counter(Event.objects.values_list("type", flat=True)) == {
        "wan.link_failed": 4,
        "chains.nf_alert": 10,
    }
    for device_id in (2, 3, 4):
        _events(10, device_id=device_id, type="chains.nf_alert")
    table_retain("events.Event", keep)
    assert Counter(Event.objects.values_list("type", flat=True)) == {
        "wan.link_failed": 4,
        "chains.nf_alert": 21,
    }
