"""What clients of the replicated map can do: locks, watches, members that come and go."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.raft.node import RaftNode
from apps.cluster.engine.raft.protocol import Settings
from apps.cluster.engine.replicated_map import Value
from nfvportal.common.errors import InvalidInputError
from tests.device.cluster.agent.raft_bed import KEY, free_names
from tests.support.waiting import PATIENCE_S

SETTINGS = Settings(election_timeout_s=0.2, heartbeat_s=0.04)


@pytest.fixture
async def nodes(tmp_path: Path) -> AsyncIterator[list[RaftNode]]:
    names = free_names(3)
    made = [
        RaftNode(name, tmp_path / name, KEY, names, SETTINGS, by_lease=True, compact_every=50)
        for name in names
    ]
    yield made
    for node in made:
        node.close()


def client_of(nodes: list[RaftNode]) -> MapClient:
    return MapClient([node.wire.name for node in nodes], KEY)


async def test_what_no_member_takes_is_refused_at_once(nodes: list[RaftNode]) -> None:
    async with asyncio.timeout(PATIENCE_S), client_of(nodes) as client:
        with pytest.raises(InvalidInputError, match="text"):
            await client.write("key", "x" * 8193)
        with pytest.raises(InvalidInputError, match="key"):
            await client.read("k" * 257)


async def test_a_lock_has_one_holder_and_passes_on(nodes: list[RaftNode]) -> None:
    holders, versions = 0, []

    async def work() -> None:
        nonlocal holders
        async with client_of(nodes) as client:
            for _ in range(3):
                async with client.lock("lock", 30.0) as lock:
                    holders += 1
                    assert (holders, lock.is_held) == (1, True)
                    versions.append(lock.version)
                    await asyncio.sleep(0.01)
                    holders -= 1

    async with asyncio.timeout(PATIENCE_S):
        await asyncio.gather(work(), work(), work())
    assert versions == sorted(versions)
    assert len(versions) == 9


@pytest.mark.slow
async def test_a_lock_is_renewed_and_ends_with_its_holder(nodes: list[RaftNode]) -> None:
    async with asyncio.timeout(PATIENCE_S), client_of(nodes) as other:
        holder = client_of(nodes)
        lock = holder.lock("lock", 2.0)
        held = await lock.__aenter__()
        await asyncio.sleep(2.5)
        assert held.is_held
        holder.close()  # it neither renews nor releases any more
        async with other.lock("lock", 0.6) as next_lock:
            assert not held.is_held
            assert next_lock.version > held.version


async def test_a_watch_sees_the_last_change(nodes: list[RaftNode]) -> None:
    async with asyncio.timeout(PATIENCE_S), client_of(nodes) as client, client_of(nodes) as writer:
        seen: list[Value] = []
        async for value in client.watch("key"):
            seen.append(value)
            if len(seen) == 4:
                break
            await writer.write("key", None if len(seen) == 3 else f"value {len(seen)}")
        assert [value.text for value in seen] == [None, "value 1", "value 2", None]


async def test_a_member_joins_by_snapshot_and_the_leader_leaves(
    nodes: list[RaftNode], tmp_path: Path
) -> None:
    names = [node.wire.name for node in nodes]
    async with asyncio.timeout(PATIENCE_S), client_of(nodes) as client:
        for number in range(60):
            await client.write(f"key {number}", "x" * 4000)
        (new_name,) = free_names(1)
        nodes.append(RaftNode(new_name, tmp_path / "new", KEY, (), SETTINGS))
        with pytest.raises(ValueError, match="One member"):
            await client.change_members([names[0], new_name])
        await client.change_members([*names, new_name])
        leader = next(node for node in nodes if node.machine.leader == node.wire.name)
        await client.change_members([name for name in (*names, new_name) if name != leader.wire.name])
        await client.write("last", "yes")
        assert (await client.read("key 7")).text == "x" * 4000
        while nodes[-1].server.map.values.keys() != {"last", *(f"key {number}" for number in range(60))}:  # noqa: ASYNC110
            await asyncio.sleep(0.01)


async def test_nothing_is_answered_before_it_is_durable(
    nodes: list[RaftNode], monkeypatch: pytest.MonkeyPatch
) -> None:
    async with asyncio.timeout(PATIENCE_S), client_of(nodes) as client:
        await client.write("key", "before")

        def fail(file: int) -> None:
            raise OSError(28, "No space left on device")

        monkeypatch.setattr("apps.cluster.agent.raft.disk.os.fdatasync", fail)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(2):
                await client.write("key", "after")
        assert any("No space left" in (node.fault or "") for node in nodes)
        assert all(node.server.map.values.get("key", Value()).text != "after" for node in nodes)
