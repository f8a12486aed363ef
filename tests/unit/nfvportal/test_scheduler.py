"""The scheduler keeps the periods, and skips a task only if it certainly has no work."""

from collections import Counter
from types import SimpleNamespace

import pytest
from django.db import connection, transaction

from nfvportal.celery import celery_make
from nfvportal.portal.jobs import conditions
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.runtime import idle_tasks, scheduler

pytestmark = pytest.mark.django_db(transaction=True)


@pytest.fixture
def run(monkeypatch):
    """A function that runs the portal's schedule for some simulated seconds, and counts the tasks sent."""
    clock = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr(scheduler, "time", clock)
    monkeypatch.setattr(idle_tasks, "TIMEOUT_S", 60)
    beat = scheduler.LeasedScheduler(celery_make(set_as_current=False, fixups=()))

    def run_for(duration_s):
        sent = Counter()
        beat.apply_async = lambda entry, **_: sent.update([entry.task])
        until_s = clock.now_s + duration_s
        while clock.now_s < until_s:
            clock.now_s += beat.tick()
        beat.tick()
        return sent

    yield run_for
    beat.close()


def test_tasks_with_work_or_without_a_condition_keep_their_period(run):
    sent = run(20)
    assert sent["health.heartbeat_jobs"] == 4
    assert sent["jobs.sweep"] == 0
    Job.objects.create(kind="any")
    assert run(20)["jobs.sweep"] == 4


def test_a_task_is_not_skipped_for_ever(run):
    assert run(scheduler.LONGEST_SKIP_S + 10)["jobs.sweep"] == 1


def test_a_lost_connection_sends_the_due_tasks_once(run):
    assert run(2)["events.sweep"] == 0
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity "
            "WHERE datname = current_database() AND query LIKE 'EXECUTE conditions%'"
        )
    assert run(2)["events.sweep"] == 1
    assert run(10)["events.sweep"] == 0


def test_a_query_that_hangs_holds_up_no_task(run, monkeypatch):
    monkeypatch.setattr(conditions, "SESSION_SETTINGS", "SET lock_timeout = 0")
    run(10)
    monkeypatch.setattr(idle_tasks, "TIMEOUT_S", 0.01)
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("LOCK TABLE events_event")
        assert run(10)["events.sweep"] == 5
