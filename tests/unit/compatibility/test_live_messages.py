"""Subscribers written for release a82d4e8 still receive the health and the alarms on their old topics."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from apps.chains.seeds import catalogue_seed
from nfvportal.celery import app
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.services import alarm_report, alarms_clear_where
from nfvportal.portal.events.models import Event
from nfvportal.portal.runtime.health.tasks import heartbeat_control
from tests.support.chains import chain_make
from tests.support.live import Follower, follow
from tests.support.web import in_database, token_of, user_make, web_serve

pytestmark = pytest.mark.django_db(transaction=True)


@pytest_asyncio.fixture
async def subscriber(tmp_path: Path) -> AsyncIterator[Follower]:
    token = await in_database(lambda: token_of(user_make("viewer", "viewer")))
    async with web_serve(tmp_path) as server, follow(server, token) as follower:
        yield follower


def react(event_type: str) -> None:
    """Run the tasks that a worker runs for the events of a type."""
    app.loader.import_default_modules()
    for event in Event.objects.filter(type=event_type):
        for task in registry().reactions[event_type]:
            app.tasks[task](event_id=event.pk)


async def test_health(subscriber: Follower) -> None:
    parts = (await subscriber.snapshot("health"))["data"]["parts"]
    assert {part["name"]: part["state"] for part in parts}["postgres"] == "ok"
    await in_database(heartbeat_control)
    frame = await subscriber.numbered_event("health")
    assert frame["event"] == "health_checked"
    assert {part["name"]: part["state"] for part in frame["data"]["parts"]}["worker-control"] == "ok"


@pytest.mark.parametrize(
    ("topic", "kind", "event", "end"),
    [
        ("chain:web", "chains.undeclared_write", "alarm", "cleared_at_s"),
        ("mptcp", "mptcp.join_flood", "alarm_changed", "acknowledged_at_s"),
    ],
)
async def test_alarms(subscriber: Follower, topic: str, kind: str, event: str, end: str) -> None:
    await in_database(catalogue_seed)
    key = f"chain:{(await in_database(lambda: chain_make('web'))).pk}"
    assert (await subscriber.snapshot(topic))["data"]["alarms"] == []
    await in_database(lambda: alarm_report(kind=kind, key=key, subject="web", words="look at this"))
    await in_database(lambda: react("alarms.opened"))
    opened = await subscriber.numbered_event(topic)
    assert (opened["event"], opened["data"]["alarm"][end]) == (event, None)
    await in_database(lambda: alarms_clear_where(kind=kind))
    await in_database(lambda: react("alarms.closed"))
    closed = (await subscriber.numbered_event(topic))["data"]["alarm"]
    assert closed["id"] == opened["data"]["alarm"]["id"]
    assert closed[end] is not None
