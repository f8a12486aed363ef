"""Members with the kernel's help keep all promises, and go on by themselves wherever it ends."""

import asyncio
import os
import struct
import tempfile
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import pytest

from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.raft.node import RaftNode
from apps.cluster.agent.raft.offloads import Step
from apps.cluster.engine.raft.protocol import Role, Settings
from nfvportal.datapath.linux import bpf
from tests.device.cluster.agent.kernel_help import skip_without_programs
from tests.device.cluster.agent.raft_bed import KEY, free_names, torment
from tests.device.in_namespace import in_namespace
from tests.support.waiting import PATIENCE_S

SETTINGS = Settings(election_timeout_s=0.3, heartbeat_s=0.05)
LINK_DETACH = 34


class Cluster:
    """Members in this process that want some help."""

    def __init__(self, folder: Path, count: int, steps: Collection[Step]) -> None:
        self.names = free_names(count)
        self.nodes: dict[str, RaftNode] = {}
        self._folder, self._steps = folder, steps
        for name in self.names:
            self.start(name)

    def start(self, name: str) -> None:
        folder = self._folder / name
        self.nodes[name] = RaftNode(name, folder, KEY, self.names, SETTINGS, steps=self._steps)

    def stop(self, name: str) -> None:
        self.nodes.pop(name).close()

    def leader(self) -> str:
        """Return the leader of the newest term; while nobody leads, anybody."""
        nodes = self.nodes.values()
        newest = max(nodes, key=lambda node: (node.machine.role is Role.LEADER, node.machine.term))
        return newest.wire.name

    def has_help(self) -> bool:
        """Whether the leader has all help that was asked for."""
        others = [name for name in self.names if name != self.leader()]
        given = self.nodes[self.leader()].help
        has = {Step.COPIES: given.reach(others), Step.QUORUM: given._quorum is not None}
        return all(has[step] for step in self._steps)

    def has_everywhere(self, text: str) -> bool:
        """Whether all members know of the last write."""
        return all(node.server.map.values["key"].text == text for node in self.nodes.values())


@asynccontextmanager
async def cluster(count: int, *steps: Step) -> AsyncIterator[tuple[Cluster, MapClient]]:
    with tempfile.TemporaryDirectory() as folder:
        members = Cluster(Path(folder), count, steps)
        async with asyncio.timeout(PATIENCE_S), MapClient(members.names, KEY) as client:
            await client.write("key", "first")
            yield members, client
        for name in members.names:
            members.stop(name)


async def until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110
        await asyncio.sleep(0.01)


@in_namespace
def test_histories_are_linearizable_with_help(tmp_path: Path) -> None:
    skip_without_programs()
    histories, _ = asyncio.run(torment(tmp_path, seed=1, seconds=4, steps="copies,quorum"))
    assert histories.wrong_keys() == []


@pytest.mark.parametrize("step", Step)
@in_namespace
def test_a_leader_restarts_in_the_middle(step: Step) -> None:
    async def run() -> None:
        async with cluster(3, step) as (members, client):
            await until(members.has_help)
            first = members.leader()
            for number in range(60):
                await client.write("key", str(number))
                if number == 20:
                    members.stop(first)
                if number == 40:
                    members.start(first)
            await until(lambda: members.has_everywhere("59") and members.has_help())
            assert not any(node.help.faults for node in members.nodes.values())

    skip_without_programs()
    asyncio.run(run())


@in_namespace
def test_a_program_that_is_detached_in_the_middle_comes_back() -> None:
    async def run() -> None:
        async with cluster(5, Step.COPIES) as (members, client):
            await until(members.has_help)
            helped = members.nodes[members.leader()].help._copies
            for number in range(60):
                await client.write("key", str(number))
                if number == 20:
                    bpf._call(LINK_DETACH, struct.pack("=I", helped._link))
            await until(lambda: members.has_everywhere("59") and bpf.is_attached(helped._link))

    skip_without_programs()
    asyncio.run(run())


@in_namespace
def test_an_ordinary_user_goes_without_help() -> None:
    async def run() -> None:
        async with cluster(3, *Step) as (members, client):
            await until(lambda: len(members.nodes[members.leader()].help.faults) == len(Step))
            faults = members.nodes[members.leader()].help.faults
            assert {*faults.values()} == {"Operation not permitted"}
            await client.write("key", "later")
            assert (await client.read("key")).text == "later"

    with suppress(PermissionError):  # of somebody who is an ordinary user already
        os.setgroups([])
        os.setresgid(65534, 65534, 65534)
        os.setresuid(65534, 65534, 65534)
    asyncio.run(run())
