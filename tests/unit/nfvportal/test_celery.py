"""Tasks share their process's connection to the database, and outlive it."""

import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import chain, takewhile

import pytest
from celery.exceptions import Retry
from django.db import IntegrityError, OperationalError, connection, transaction
from django.db.models import F

from nfvportal.celery import DATABASE_RETRIES, app, celery_make
from nfvportal.plugins.queues import QUEUES
from nfvportal.plugins.registry import registry
from nfvportal.portal.base.broker import VISIBILITY_TIMEOUT_S, skip_restore_after_loss
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import REACTION_TIMEOUT, event_publish, events_sweep
from nfvportal.portal.inventory.models import Device, DeviceMark, Interface, Site
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.runtime.health.heartbeats import valkey
from nfvportal.server.processes import worker_specs
from tests import CHECKOUT
from tests.support.people import token_client
from tests.support.services import WORKER_NAME
from tests.support.waiting import wait_until

POOL = 2  # processes of the test run's worker


def worker_backends(then: str = "pid") -> set[object]:
    """Return the database's processes that serve the worker, or what a function makes of each."""
    with connection.cursor() as cursor:
        cursor.execute(f"SELECT pid, {then} FROM pg_stat_activity WHERE application_name = %s", [WORKER_NAME])
        return {pid for pid, _ in cursor.fetchall()}


def job_ends() -> None:
    """Start a job and wait until the worker has ended it, in whatever way."""
    job = job_start(kind="inventory.import_csv", params={}, user=None)
    over = (JobState.SUCCEEDED, JobState.FAILED)
    wait_until(lambda: Job.objects.filter(pk=job.pk, state__in=over).exists(), "the job ends")


@pytest.mark.slow
def test_tasks_share_connections_and_get_new_ones_for_broken_ones(
    celery_worker_process: "subprocess.Popen[bytes]",
) -> None:
    seen: set[object] = set()
    for _ in range(8):
        job_ends()
        seen |= worker_backends()
    assert 1 <= len(seen) <= POOL
    assert worker_backends("pg_terminate_backend(pid)") <= seen
    wait_until(lambda: not worker_backends() & seen, "the database has ended them")
    for _ in range(4):
        job_ends()
    assert not worker_backends() & seen
    assert celery_worker_process.poll() is None


@pytest.mark.slow
def test_a_task_that_the_database_fails_is_run_again(
    celery_worker_process: "subprocess.Popen[bytes]",
) -> None:
    DeviceMark.objects.create(device_id=5)
    waiting = "FROM pg_locks WHERE NOT granted AND relation = 'inventory_devicemark'::regclass"
    with transaction.atomic(), connection.cursor() as cursor:

        def answer(what: str) -> object:
            cursor.execute(f"SELECT {what} {waiting}")
            return cursor.fetchone()

        cursor.execute("LOCK TABLE inventory_devicemark IN ACCESS EXCLUSIVE MODE")
        app.send_task("inventory.reconcile", kwargs={"device_ids": [5]}, queue="control")
        wait_until(lambda: answer("pid"), "the task waits for the table")
        assert answer("pg_terminate_backend(pid)") == (True,)
        wait_until(lambda: not answer("pid"), "the database has ended its connection")
    wait_until(lambda: not DeviceMark.objects.exists(), "the task has done its work")
    assert celery_worker_process.poll() is None


@pytest.mark.parametrize(
    "request_of", [{"called_directly": True}, {"called_directly": False, "retries": DATABASE_RETRIES}]
)
@pytest.mark.django_db(transaction=True)  # a task checks the connection that an earlier test left open
def test_no_task_is_run_again_for_ever_or_for_who_calls_it_directly(request_of: dict[str, int]) -> None:
    def fail() -> None:
        raise OperationalError("the disk is full")

    task = celery_make(set_as_current=False).task(fail, name="test.fail")
    task.push_request(id="1", args=(), kwargs={}, **request_of)
    with pytest.raises(OperationalError, match="the disk is full"):
        task()


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize(("retries", "raised"), [(0, Retry), (1, IntegrityError)])
def test_a_task_that_collides_with_a_deletion_is_run_once_more(monkeypatch, retries, raised):
    def store():
        Interface.objects.bulk_create([Interface(device_id=404, name="eth0")])

    task = celery_make(set_as_current=False).task(store, name="test.store", shared=False)
    task.push_request(id="1", args=(), kwargs={}, called_directly=False, retries=retries)
    monkeypatch.setattr(type(task._get_current_object()), "apply_async", lambda *_, **__: None)
    with pytest.raises(raised):
        task()


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize(
    ("is_scheduled", "may_overlap", "run_count"), [(True, False, 1), (True, True, 2), (False, False, 2)]
)
def test_a_scheduled_run_is_skipped_while_the_one_before_it_lasts(is_scheduled, may_overlap, run_count):
    runs = []
    headers = next(iter(app.conf.beat_schedule.values()))["options"]["headers"] if is_scheduled else {}

    def start():
        task.push_request(id="1", args=(), kwargs={}, called_directly=False, **headers)
        task()

    def sweep():
        runs.append(True)
        if len(runs) == 1:
            with ThreadPoolExecutor(1) as other:
                other.submit(start).result()
                other.submit(lambda: connection.close()).result()

    made = celery_make(set_as_current=False)
    task = made.task(sweep, name="test.sweep", shared=False, may_overlap=may_overlap)
    start()
    assert len(runs) == run_count
    start()
    assert len(runs) == run_count + 1


@pytest.mark.slow
@pytest.mark.long
def test_a_task_that_waits_longer_than_the_visibility_timeout_is_delivered_once(celery_worker_process):
    """A retry is such a task; each further delivery would start retries of its own."""
    marker = "nfvportal:heartbeat:engine"
    valkey().delete(marker)
    with valkey().monitor() as monitor:
        task_id = app.send_task(
            "health.heartbeat_engine", queue="engine", countdown=VISIBILITY_TIMEOUT_S + 3
        ).id
        wait_until(lambda: valkey().exists(marker), "the task runs", every_s=0.1)
        valkey().echo("end of the test")
        commands = list(
            takewhile(
                lambda text: text != "ECHO end of the test", (row["command"] for row in monitor.listen())
            )
        )
    assert sum(text.startswith(("LPUSH", "RPUSH")) and task_id in text for text in commands) == 1


@pytest.mark.slow
def test_counters_of_workers_reach_metrics(celery_worker_process):
    client = token_client("viewer")

    def rejected():
        lines = client.get("/metrics").content.decode().splitlines()
        return sum(
            float(line.split()[-1])
            for line in lines
            if line.startswith("nfvportal_mptcp_batches_refused_total")
        )

    site = Site.objects.create(name="hq")
    device = Device.objects.create(name="sensor", site=site, kind="host", roles=["mptcp.sensor"])
    before = rejected()
    for _ in range(4):
        app.send_task(
            "mptcp.ingest_samples",
            kwargs={"device_id": device.pk, "columns": {"records": ["x"]}},
            queue="engine",
        )
    wait_until(lambda: rejected() == before + 4, "the worker's counter is reported", every_s=0.2)


@pytest.mark.slow
def test_a_reaction_whose_message_was_lost_is_sent_again_until_it_has_run(
    request, no_celery_worker, transactional_db
):
    event = event_publish(type="lab.fault_cleared", at_s=time.time(), severity="info", subject="gw", data={})
    assert "wan.refresh_faults" in event.pending_tasks
    valkey().delete("control")  # taken by a worker whose server failed at that moment
    assert events_sweep() == 0
    Event.objects.update(dispatched_at=F("dispatched_at") - 2 * REACTION_TIMEOUT)
    assert events_sweep() == 1
    request.getfixturevalue("_worker").ensure_running()
    wait_until(lambda: not Event.objects.get(pk=event.pk).pending_tasks, "the reactions have run")
    Event.objects.update(dispatched_at=F("dispatched_at") - 2 * REACTION_TIMEOUT)
    assert events_sweep() == 0


BEAT_STARTS = """
import json, sys
from nfvportal.beat import app
app.loader.init_worker()
app.finalize()
ours = [name for name in sys.modules if name.endswith((".tasks", ".models")) and name.startswith(("apps", "nfv"))]
print(json.dumps([sorted(entry["task"] for entry in app.conf.beat_schedule.values()), app.conf.broker_url, ours]))
"""


def test_beat_knows_the_schedule_and_loads_no_task() -> None:
    answer = subprocess.run(
        [sys.executable, "-c", BEAT_STARTS], cwd=CHECKOUT, check=True, capture_output=True
    )
    names, broker_url, loaded = json.loads(answer.stdout)
    assert names == sorted(row.task for row in registry().schedule)
    assert broker_url == app.conf.broker_url
    assert loaded == []


def test_long_jobs_hold_up_nothing_else() -> None:
    queues = {
        spec.name: spec.argv[spec.argv.index("-Q") + 1].split(",") for spec in worker_specs({}, CHECKOUT)
    }
    assert sorted(chain.from_iterable(queues.values())) == sorted(QUEUES)
    assert queues["worker-jobs"] == ["jobs"]
    assert {row.task for row in registry().schedule if row.queue == "jobs"} == {
        "health.heartbeat_jobs",
        "health.back_up",
    }


@pytest.mark.slow
def test_a_lost_connection_closes_although_it_holds_a_message() -> None:
    connection, queue = app.connection_for_read(), "lost-connection"
    channel = connection.default_channel
    skip_restore_after_loss(channel)
    with connection.SimpleQueue(queue, channel=channel) as messages:
        messages.put("held")
        held = messages.get_nowait()
        channel.client.zrem(channel.unacked_index_key, held.delivery_tag)  # no worker must receive it later
    connection._do_close_transport()  # what ``collect`` does if closing the connection fails
    channel.close()
    assert channel.closed
