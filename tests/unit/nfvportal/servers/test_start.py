"""Servers prepare the database one at a time, and one of their schedulers is active."""

import json
import threading
import time

import pytest
from celery.beat import Service
from django.db import connection

from nfvportal.celery import celery_make
from nfvportal.portal.runtime import scheduler
from nfvportal.portal.runtime.health.heartbeats import SERVERS_KEY, valkey
from nfvportal.portal.runtime.health.selectors import part_health
from nfvportal.portal.runtime.servers.start import preparing_alone
from tests.support.waiting import wait_until

QUEUE = "test-scheduler"


@pytest.mark.django_db(transaction=True)
def test_a_second_server_waits_for_the_migrations_of_the_first():
    steps = []

    def second():
        with preparing_alone(lambda: steps.append("second waits")):
            steps.append("second prepares")
        connection.close()

    thread = threading.Thread(target=second)
    with preparing_alone(lambda: steps.append("first waits")):
        thread.start()
        wait_until(lambda: steps, "the second server tries")
        steps.append("first ends")
    thread.join()
    assert steps == ["second waits", "first ends", "second prepares"]


@pytest.fixture
def schedulers(monkeypatch):
    monkeypatch.setattr(scheduler, "RENEW_EVERY_S", 0)
    monkeypatch.setattr(scheduler, "LEASE_S", 600)
    made = {}
    for name in ("a", "b"):
        app = celery_make(set_as_current=False, fixups=())
        app.conf.beat_schedule = {
            name: {"task": f"from-{name}", "schedule": 0.01, "options": {"queue": QUEUE}}
        }
        made[name] = Service(app, scheduler_cls=app.conf.beat_scheduler).scheduler
    yield made
    for each in made.values():
        each.close()
    valkey().delete(QUEUE, SERVERS_KEY, scheduler.LEASE_KEY)


def senders(*running):
    """Run schedulers until several tasks were sent; return the tasks' names."""
    valkey().delete(QUEUE)
    wait_until(lambda: [each.tick() for each in running] and valkey().llen(QUEUE) >= 5, "tasks are sent")
    return {json.loads(message)["headers"]["task"] for message in valkey().lrange(QUEUE, 0, -1)}


def test_one_scheduler_sends_and_the_other_takes_over(schedulers):
    a, b = schedulers.values()
    assert senders(a, b) == {"from-a"}
    valkey().pexpire(scheduler.LEASE_KEY, 1)  # a is killed, or hangs
    assert senders(b) == {"from-b"}
    assert senders(a, b) == {"from-b"}
    b.close()
    assert senders(a) == {"from-a"}


@pytest.mark.django_db
def test_the_overview_names_a_server_that_failed():
    def servers():
        return [(part["state"], part["detail"]) for part in part_health() if part["name"] == "servers"]

    now_s = time.time()
    try:
        valkey().zadd(SERVERS_KEY, {"a": now_s + 600})
        assert servers() == []
        valkey().zadd(SERVERS_KEY, {"b": now_s - 60})
        assert servers() == [("degraded", "online: a; offline: b")]
    finally:
        valkey().delete(SERVERS_KEY)
