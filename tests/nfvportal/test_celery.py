"""Tasks share their process's connection to the database, and outlive it."""

import json
import subprocess
import sys
from itertools import chain

import pytest
from django.db import OperationalError, connection, transaction

from nfvportal.celery import DATABASE_RETRIES, app, celery_make
from nfvportal.inventory.models import DeviceMark
from nfvportal.jobs.models import Job, JobState
from nfvportal.jobs.services import job_start
from nfvportal.plugins.registry import registry
from nfvportal.queues import QUEUES
from nfvportal.supervise.processes import worker_specs
from tests.support.services import CHECKOUT, WORKER_NAME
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
def test_no_task_is_run_again_for_ever_or_for_who_calls_it_directly(request_of: dict[str, int]) -> None:
    def fail() -> None:
        raise OperationalError("the disk is full")

    task = celery_make(set_as_current=False).task(fail, name="test.fail")
    task.push_request(id="1", args=(), kwargs={}, **request_of)
    with pytest.raises(OperationalError, match="the disk is full"):
        task()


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
    assert {row.task for row in registry().schedule if row.queue == "jobs"} == {"health.heartbeat_jobs"}
