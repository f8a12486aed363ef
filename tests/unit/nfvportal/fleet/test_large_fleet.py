"""A real agent and portal: summaries after an outage, patches, leases, resumption, admission and overload."""
# ruff: noqa: F401, F811  # fixtures

import asyncio
import json
import time
from types import SimpleNamespace

import pytest
from django.core.cache import cache, caches
from django.utils import timezone

from nfvportal.agent.connection import Connection
from nfvportal.agent.spool import Spool
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet import consumers, device_alarms, fleet, sessions, summaries
from nfvportal.portal.fleet.leases import lease_request
from nfvportal.portal.inventory import desired_states
from nfvportal.portal.inventory.models import Device, QueuedSummary, Site
from tests.support.web import eventually, in_database
from tests.unit.nfvportal.fleet.served_agent import (
    _applied,
    _device,
    _status,
    _table,
    _want,
    running_agent,
    server,
    token,
)

pytestmark = pytest.mark.django_db(transaction=True)


async def test_summaries_on_disk_arrive_once_and_in_order(server, token, tmp_path):
    (tmp_path / "agent").mkdir()
    for count in (10, 12):  # the second time as if the acknowledgements had been lost
        spool = Spool("earlier", tmp_path / "agent/summaries")
        for number in range(count):
            spool.add("test.echo", [{"n": [number]}])
        spool.flush()
        async with running_agent(server, tmp_path) as agent:
            await eventually(lambda: agent._connection and not len(agent._spool))
    rows = await in_database(lambda: list(QueuedSummary.objects.order_by("pk")))
    assert [json.loads(row.batches) for row in rows] == [[{"n": [number]}] for number in range(12)]


async def test_a_large_spec_is_patched_and_a_lease_arrives(server, token, tmp_path, monkeypatch):
    sizes, handle = {}, Connection._handle

    def note(connection, frame):
        sizes[frame["type"]] = len(json.dumps(frame))
        handle(connection, frame)

    monkeypatch.setattr(Connection, "_handle", note)
    spec = {"pairs": [{"number": number} for number in range(1000)]}
    async with running_agent(server, tmp_path) as agent:
        for revision in (1, 2, 3):
            spec["pairs"][100 * revision] = {"changed": revision}
            await in_database(lambda: _want(spec))
            await _applied(revision)
            assert agent._desired["test.echo"].spec == spec
        await in_database(
            lambda: lease_request(token, role="test.echo", key="x", device_ids=lambda: [_device().pk])
        )
        await eventually(lambda: agent._telemetry.leased("test.echo") == {"x"})
    assert sizes["desired_patch"] < sizes["desired"] / 50


async def test_an_agent_keeps_its_place_in_the_queue_and_learns_to_spread_out(
    server, token, tmp_path, monkeypatch
):
    door = consumers._fleet_of(asyncio.get_running_loop()).door = asyncio.Semaphore(0)
    monkeypatch.setattr(consumers, "AT_DOOR_S", 0.05)
    monkeypatch.setattr(consumers, "ADMITTED_PER_S", 0.25)
    await in_database(lambda: type(_device()).objects.update(status="offline"))
    async with running_agent(server, tmp_path) as agent:
        await eventually(lambda: agent._connection and agent._connection.is_queued)
        waiting = agent._connection
        door.release()
        await eventually(lambda: agent._options.portal.spread_s == 4)
        assert agent._connection is waiting


async def test_a_large_headquarters_skips_the_queue(server, token, tmp_path, monkeypatch):
    consumers._fleet_of(asyncio.get_running_loop()).door = asyncio.Semaphore(0)
    monkeypatch.setattr("nfvportal.portal.fleet.sessions.LARGE_SPEC_BYTES", 1)
    await in_database(lambda: _want({"events": 1}))
    async with running_agent(server, tmp_path) as agent:
        await _applied(1)
        await eventually(lambda: agent._outbox.pending_count == 0)
        assert not agent._connection.is_queued


@pytest.fixture
def received(monkeypatch):
    """The frames that the agent gets after a welcome."""
    frames, handle = [], Connection._handle
    monkeypatch.setattr(Connection, "_handle", lambda own, frame: frames.append(frame) or handle(own, frame))
    return frames


async def test_a_new_connection_repeats_only_what_the_other_end_lacks(
    server, token, tmp_path, monkeypatch, received
):
    monkeypatch.setattr(consumers, "OFFLINE_GRACE_S", 600)
    states = Event.objects.filter(type="test.echo.state")

    async def reconnect(meanwhile=lambda: None):
        """Return the frame of the desired state, and whether the agent has reported its state again."""
        await eventually(lambda: agent._outbox.pending_count == 0)
        await in_database(meanwhile)
        count = await in_database(states.count)
        received.clear()
        agent._connection._socket.transport.abort()
        await eventually(lambda: any("revision" in frame for frame in received))
        await eventually(lambda: agent._outbox.pending_count == 0)
        (desired,) = (frame for frame in received if "revision" in frame)
        return desired, await in_database(states.count) > count

    await in_database(lambda: _want({"b": 1, "a": [2]}))
    async with running_agent(server, tmp_path) as agent:
        await _applied(1)
        desired, has_reported = await reconnect()
        assert (desired["patch"], has_reported) == ({"keys": {}, "removed": []}, False)
        assert agent._desired["test.echo"].spec == {"b": 1, "a": [2]}
        assert "resume" not in (await in_database(_device)).capabilities

        def restore():
            """As an older backup: another spec with the same revision, and without the agent's last event."""
            state = _device().desired_states.get()
            state.spec = {"b": 0}
            state.save()
            states.delete()

        desired, has_reported = await reconnect(restore)
        assert (desired["spec"], has_reported) == ({"b": 0}, True)
        assert (await reconnect(lambda: Device.objects.update(status="offline")))[1]


async def test_an_overloaded_portal_gets_fewer_heartbeats_and_its_summaries_later(
    server, token, tmp_path, monkeypatch, received
):
    monkeypatch.setattr(fleet, "CROWD_SIZE", 1)
    monkeypatch.setattr(fleet, "LATE_S", 0.01)
    monkeypatch.setattr(fleet, "OVERLOADED_FOR_S", 600)
    monkeypatch.setattr(fleet, "LOOK_EVERY_S", 600)  # it would tell later tests that a crowd is coming
    own = consumers._fleet_of(asyncio.get_running_loop())

    async def pong():
        received.clear()
        agent._connection._ping()
        await eventually(lambda: any(frame["type"] == "pong" for frame in received))
        return next(frame for frame in received if frame["type"] == "pong")

    async with running_agent(server, tmp_path) as agent:
        await eventually(lambda: agent._welcomed_s < time.monotonic())
        time.sleep(0.1)  # noqa: ASYNC251  # as when the process gets no CPU time
        await eventually(lambda: own.is_overloaded)
        assert (await pong())["heartbeat_s"] == 20
        assert agent._telemetry.is_sparing
        agent._spool.add("test.echo", [{"n": [1]}])
        agent._context_for("test.echo").emit("test.urgent", {})
        await eventually(lambda: agent._outbox.pending_count == 0)
        await pong()
        assert (len(agent._spool), agent._spool._sent_id) == (1, 0)

        monkeypatch.setattr(fleet, "CROWD_SIZE", 100)
        own._overloaded_until_s = 0
        assert "heartbeat_s" not in await pong()
        monkeypatch.setattr(sessions, "SLOW_HEARTBEAT_FROM", 1)
        assert (await pong())["heartbeat_s"] == 10
        await eventually(lambda: not len(agent._spool))
    assert await in_database(QueuedSummary.objects.count) == 1


async def test_an_agent_that_leaves_a_starved_portal_is_not_offline_until_it_could_be_back(
    server, token, tmp_path, monkeypatch
):
    for name, value in {
        "CROWD_SIZE": 1,
        "LATE_S": 0.01,
        "STARVED_AFTER_S": 0.05,
        "LOOK_EVERY_S": 0.05,
    }.items():
        monkeypatch.setattr(fleet, name, value)
    monkeypatch.setattr(fleet, "CROWD_WITHIN_S", 0)
    own = consumers._fleet_of(asyncio.get_running_loop())
    await in_database(cache.delete, sessions.ADMITTING)
    async with running_agent(server, tmp_path):
        await _status("online")
        time.sleep(0.2)  # noqa: ASYNC251  # as when the process gets no CPU time
        await eventually(lambda: in_database(cache.get, sessions.ADMITTING))
    await eventually(lambda: not own._consumers)

    def sweep():
        long_ago = timezone.now() - 3 * sessions.OFFLINE_AFTER
        Device.objects.update(last_seen_at=long_ago, doubted_at=long_ago + sessions.OFFLINE_AFTER)
        sessions.devices_sweep()
        return _device().status

    assert await in_database(sweep) == "online"
    await in_database(cache.delete, sessions.ADMITTING)
    assert await in_database(sweep) == "offline"


async def test_a_full_inbox_counts_as_overload(server, token, tmp_path, monkeypatch):
    for name, value in {"CROWD_SIZE": 1, "LATE_S": 600, "LOOK_EVERY_S": 600}.items():
        monkeypatch.setattr(fleet, name, value)
    monkeypatch.setattr("nfvportal.portal.fleet.summaries.INBOX_MAX", 0)
    own = consumers._fleet_of(asyncio.get_running_loop())
    async with running_agent(server, tmp_path) as agent:
        await _status("online")
        assert not own.is_overloaded
        agent._spool.add("test.echo", [{"n": [1]}])
        await eventually(lambda: own.is_overloaded)
        assert len(agent._spool) == 1


def test_a_large_outage_is_swept_in_shares(monkeypatch):
    for module in (sessions, device_alarms):
        monkeypatch.setattr(module, "SWEPT_AT_ONCE", 2)
    cache.delete(sessions.ADMITTING)
    cache.set(device_alarms.RUNNING_SINCE, 0.0, 10)
    long_ago, site = timezone.now() - 3 * sessions.OFFLINE_AFTER, Site.objects.create(name="site")
    silent = {"status": "online", "last_seen_at": long_ago, "doubted_at": long_ago + sessions.OFFLINE_AFTER}
    for name in "abc":
        Device.objects.create(name=name, site=site, kind="gateway", roles=["wan.gateway"], **silent)
    assert [sessions.devices_sweep() for _ in range(3)] == [2, 1, 0]
    Device.objects.update(status_since=long_ago)
    for count in (2, 3):
        device_alarms.device_alarms_sweep()
        assert Alarm.objects.filter(kind=device_alarms.OFFLINE, lasts=True).count() == count


def test_a_worker_that_leaves_summaries_in_the_inbox_sends_itself_after_them(monkeypatch):
    sent = []
    monkeypatch.setattr(summaries.app, "send_task", lambda name, **_: sent.append(name))
    QueuedSummary.objects.create(device_id=1, role="gone", batches="[]")
    with monkeypatch.context() as hurried:
        hurried.setattr(summaries, "BUDGET_S", 0)
        assert (summaries.summaries_store(), sent) == (0, ["inventory.store_summaries"])
    assert (summaries.summaries_store(), len(sent)) == (1, 1)


def test_one_message_tells_the_pages_of_many_devices(monkeypatch):
    sent = []
    monkeypatch.setattr(desired_states, "publish", lambda *message: sent.append(message[2]))
    for device_ids in ((), (7, 7), (7, 8)):
        desired_states.device_announce(*device_ids)
    assert sent == [{"device": 7}, {}]


@pytest.mark.parametrize("count", [3, 501, 3000])
async def test_every_agent_is_noted_as_seen_before_the_sweep_would_doubt_it(count, monkeypatch):
    seen, own = set(), fleet.Fleet(1)
    monkeypatch.setattr(sessions, "sessions_seen", lambda heard: seen.update(heard.values()) or set())
    monkeypatch.setattr(sessions, "device_states", lambda _: {})
    for pk in range(count):
        member = SimpleNamespace(device_id=pk, is_welcomed=True, was_heard=lambda: True)
        member.due_work = lambda *_, **__: []
        own._consumers[pk] = {str(pk): member}
    offline_after = sessions.OFFLINE_AFTER * (2 if count >= sessions.SLOW_HEARTBEAT_FROM else 1)
    for _ in range(int(offline_after.total_seconds() / 2 / fleet.LOOK_EVERY_S) - 1):
        await own._look()
    assert len(seen) == count


def test_requests_and_tasks_share_the_connections_of_the_cache():
    pools = {caches.create_connection("default")._cache.get_client().connection_pool for _ in range(2)}
    assert len(pools) == 1
