"""A real agent and web process: summaries after an outage, patches, leases and the queue for admission."""
# ruff: noqa: F401, F811  # fixtures

import asyncio
import json

import pytest

from nfvportal.agent.connection import Connection
from nfvportal.agent.spool import Spool
from nfvportal.portal.fleet import consumers
from nfvportal.portal.fleet.leases import lease_request
from nfvportal.portal.inventory.models import QueuedSummary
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
