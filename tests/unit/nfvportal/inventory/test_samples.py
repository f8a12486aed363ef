"""Samples of many devices travel together, and none waits for another's trouble."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any

import pytest
from django.db import connection, transaction

from nfvportal.celery import app
from nfvportal.portal.fleet import samples
from nfvportal.portal.fleet.samples import Outlet, samples_ingest
from nfvportal.portal.inventory.models import Interface
from nfvportal.portal.runtime.health.heartbeats import waiting_counts
from tests.support.waiting import PATIENCE_S

COLUMNS = {"at_s": [1.0]}


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[list[Any]]:
    """What reached the broker, message by message; from the second on it is away."""
    messages: list[list[Any]] = []

    def send_task(name: str, args: list[Any], **_: Any) -> None:
        if messages:
            raise OSError("the broker is away")
        messages.append(args[0])

    monkeypatch.setattr(app, "send_task", send_task)
    return messages


async def _idle(outlet: Outlet) -> None:
    assert outlet._sending is not None
    await outlet._sending


async def test_what_comes_together_is_one_message(sent: list[list[Any]]) -> None:
    outlet = Outlet("telemetry", 0.0, 1_000_000)
    for device_id in range(200):
        outlet.take(("wan.gateway", device_id, COLUMNS), 20)
    await _idle(outlet)
    assert [len(message) for message in sent] == [200]


async def test_a_broker_that_is_away_costs_samples_and_no_memory(
    sent: list[list[Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(samples, "WAITING_BYTES_MAX", 100)
    before = samples.DROPPED._value.get()
    outlet = Outlet("telemetry", 0.0, 1_000_000)
    for device_id in range(9):
        outlet.take(("wan.gateway", device_id, COLUMNS), 20)
    await _idle(outlet)
    outlet.take(("wan.gateway", 1, COLUMNS), 20)
    await _idle(outlet)
    assert ([len(message) for message in sent], samples.DROPPED._value.get() - before) == ([5], 5)


@pytest.mark.usefixtures("no_celery_worker")
async def test_while_workers_are_behind_the_newest_samples_wait_here(monkeypatch: pytest.MonkeyPatch) -> None:
    """What waits in line for long is old when it is shown."""
    monkeypatch.setattr(samples, "GATHER_S", 0.01)
    monkeypatch.setattr(samples, "KEEP_S", 0.2)
    before, held = samples.DROPPED._value.get(), waiting_counts()["telemetry"]
    outlet = Outlet("telemetry", 0.0, held + 1)
    outlet.take(("wan.gateway", 0, COLUMNS), 20)
    await _idle(outlet)
    outlet.take(("wan.gateway", 1, COLUMNS), 20)
    await asyncio.sleep(0.3)
    outlet.take(("wan.gateway", 2, COLUMNS), 20)
    assert (waiting_counts()["telemetry"] - held, samples.DROPPED._value.get() - before) == (1, 1)
    outlet._queue_max += 1  # as if a worker took one
    await _idle(outlet)
    assert (waiting_counts()["telemetry"] - held, samples.DROPPED._value.get() - before) == (2, 1)


async def test_samples_that_come_while_others_are_sent_follow(sent: list[list[Any]]) -> None:
    outlet = Outlet("telemetry", 0.01, 1_000_000)
    outlet.take(("wan.gateway", 1, COLUMNS), 20)
    await asyncio.sleep(0)
    outlet.take(("wan.gateway", 2, COLUMNS), 20)
    await _idle(outlet)
    assert [[device_id for _, device_id, _ in message] for message in sent] == [[1, 2]]


def test_one_devices_trouble_is_nobody_elses(monkeypatch: pytest.MonkeyPatch) -> None:
    taken: list[int] = []

    def take(device_id: int, columns: Any) -> None:
        del columns
        taken.append(10 // device_id)

    monkeypatch.setitem(app.tasks, "wan.ingest_host_samples", SimpleNamespace(run=take))
    samples_ingest([("wan.host", device_id, COLUMNS) for device_id in (0, 1, 2)])
    assert taken == [10, 5]


@pytest.mark.django_db
def test_samples_about_a_deleted_object_log_no_error(monkeypatch, caplog):
    def take(device_id, **_):
        Interface.objects.bulk_create([Interface(device_id=device_id, name="eth0")])
        connection.check_constraints()

    monkeypatch.setitem(app.tasks, "wan.ingest_host_samples", SimpleNamespace(run=take))
    with caplog.at_level("INFO", samples.logger.name):
        samples_ingest([("wan.host", 404, COLUMNS)], can_retry=True)
    assert [(each.levelname, each.exc_info) for each in caplog.records] == [("INFO", None)]


@pytest.mark.django_db(transaction=True)
def test_samples_give_way_to_a_change_that_locks_in_another_order(monkeypatch):
    def lock(number):
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_xact_lock(%s)", [number])

    def take(*_):
        lock(1)
        has_begun.set()
        lock(2)
        taken.append(True)

    def ingest():
        with contextlib.closing(connection):
            samples_ingest([("wan.gateway", 1, COLUMNS)])

    taken, has_begun = [], threading.Event()
    monkeypatch.setattr(samples, "_bulk_ingest", take)
    with ThreadPoolExecutor() as pool:
        with transaction.atomic():
            lock(2)
            ingested = pool.submit(ingest)
            assert has_begun.wait(PATIENCE_S)
            time.sleep(1.2)  # past the worker's only check for a deadlock
            lock(1)
        ingested.result()
    assert taken == [True]


@pytest.mark.parametrize(
    ("role", "task", "calls"),
    [
        ("lab.traffic", "wan.ingest_traffic_samples", [(1, {"a": [1, 4]}), (2, {"a": [2]}), (1, {"b": [3]})]),
        (
            "wan.host",
            "wan.ingest_host_samples",
            [(1, {"a": [1]}), (2, {"a": [2]}), (1, {"b": [3]}), (1, {"a": [4]})],
        ),
    ],
)
def test_batches_are_merged_only_where_the_role_allows_it(role, task, calls, monkeypatch) -> None:
    taken = []
    run = SimpleNamespace(run=lambda device_id, columns: taken.append((device_id, columns)))
    monkeypatch.setitem(app.tasks, task, run)
    samples_ingest(
        [(role, 1, {"a": [1]}), (role, 2, {"a": [2]}), (role, 1, {"b": [3]}), (role, 1, {"a": [4]})]
    )
    assert taken == calls
