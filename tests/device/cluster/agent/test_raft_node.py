"""Real members on real sockets and disks: what they acknowledged stays, whatever happens to them."""

import asyncio
from pathlib import Path

import pytest

from apps.cluster.agent.raft.client import MapClient
from tests.device.cluster.agent.raft_bed import KEY, RaftBed, torment
from tests.support.waiting import PATIENCE_S


@pytest.mark.long
async def test_histories_are_linearizable_under_kills_and_cuts(tmp_path: Path) -> None:
    histories, _ = await torment(tmp_path, seed=1, seconds=5)
    assert histories.wrong_keys() == []


async def test_acknowledged_writes_survive_the_death_of_all(tmp_path: Path) -> None:
    with RaftBed(tmp_path) as bed:
        async with asyncio.timeout(PATIENCE_S), MapClient(bed.names, KEY) as client:
            for count in range(250):  # past a snapshot
                await client.write("count", str(count))
            bed.kill(*bed.processes)
            for place in range(3):
                bed.start(place)
            assert (await client.read("count")).text == "249"


async def test_a_member_with_a_full_disk_acknowledges_nothing(tmp_path: Path) -> None:
    with RaftBed(tmp_path) as bed:
        async with asyncio.timeout(PATIENCE_S), MapClient(bed.names, KEY) as client:
            await client.write("before", "yes")
            bed.kill(0, 1)
            for place in (0, 1):
                bed.start(place, most_bytes=6000)
            await client.write("long", "x" * 500)
            writes = 1
            try:
                async with asyncio.timeout(3):
                    while True:
                        await client.write("long", "x" * 500)
                        writes += 1
            except TimeoutError:
                assert writes < 15
            bed.kill(0, 1)
            for place in (0, 1):
                bed.start(place)
            assert (await client.read("before")).text == "yes"
