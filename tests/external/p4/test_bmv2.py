"""The P4 program on a real ``simple_switch``, between real members."""

import asyncio
import os
import secrets
import signal
import socket
import subprocess
from contextlib import closing, suppress
from random import Random

import pytest

from apps.cluster.agent.raft.client import MapClient
from apps.cluster.agent.raft.codec import encode_message
from apps.cluster.agent.raft.wire import Kind, Wire
from apps.cluster.agent.switches.bmv2 import THRIFT_PORT, cli
from apps.cluster.engine.raft.protocol import AppendReply
from tests.bed.faults import unplugged
from tests.bed.network import HERE, at, attach
from tests.bed.p4 import SWITCH, needs_p4, p4_cluster
from tests.device.cluster.agent.raft_bed import KEY, Histories
from tests.device.in_namespace import in_namespace, ip
from tests.support.confined import assert_confined
from tests.support.waiting import PATIENCE_S, eventually, wait_until

pytestmark = needs_p4
ETH_P_ALL, KIND_AT = 3, 45


async def leader_sends(client, network):
    """Write once, and return the kinds of the datagrams in which the entry reaches the switch."""
    value, kinds = secrets.token_hex(8), []
    with at(SWITCH):
        capture = socket.socket(
            socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(ETH_P_ALL)
        )
    with capture, suppress(BlockingIOError):
        await client.write("key", value)
        while True:
            frame, (port, _, direction, *_) = capture.recvfrom(2048)
            is_from_member = port != network.ports[-1] and direction != socket.PACKET_OUTGOING
            if is_from_member and value.encode() in frame and frame[KIND_AT] != Kind.ANSWER:
                kinds.append(frame[KIND_AT])
    return sorted(kinds)


@in_namespace
def test_histories_stay_linearizable_through_faults_of_members_links_and_switch(tmp_path):
    async def run(network, bed):
        histories, rng = Histories(), Random(1)
        admin, *clients = (MapClient(bed.names, KEY) for _ in range(4))

        async def leader():
            await admin.read("any")
            return bed.names.index(admin._leader)

        async def progress(is_assisted=True):
            """Wait until clients are served, and the switch takes part."""
            count = histories.count()
            await eventually(lambda: histories.count() > count + 50)
            if is_assisted:
                before = await asyncio.to_thread(network.counters)

                async def has_assisted():
                    now = await asyncio.to_thread(network.counters)
                    return all(now[name] > before[name] + 10 for name in ("replicated", "withheld"))

                await eventually(has_assisted)

        async def kill_leader():
            bed.kill(place := await leader())
            await progress()
            bed.start(place)

        async def cut(place):
            with unplugged(network.machines[place], "lan0"):
                await progress()

        async def change_members(names):
            await admin.change_members(names)
            await progress(is_assisted=False)  # with the entries of the old members
            await asyncio.to_thread(network.load, names)

        async def restart_switch():
            os.kill(network.switch.process.pid(), signal.SIGKILL)
            await eventually(lambda: not network.switch.process.pid())
            await asyncio.to_thread(network.reconcile)

        async def withhold_all():
            """The worst entries: every acknowledgement that advances is withheld."""
            with at(SWITCH):
                cli(
                    "".join(f"table_modify members from_member {place} 0 {place} 2 0\n" for place in range(5))
                )
            await progress(is_assisted=False)
            await restart_switch()

        async with asyncio.timeout(3 * PATIENCE_S), asyncio.TaskGroup() as group:
            for place, client in enumerate(clients):
                group.create_task(histories.write_down(client, f"{place}-", ("x", "y"), Random(rng.random())))
            for _ in range(2):
                await kill_leader()
                await cut(await leader())
                await cut((await leader() + 1) % 5)
                await restart_switch()
                removed = bed.names[await leader()]
                await change_members([name for name in bed.names if name != removed])
                await progress()
                await change_members(bed.names)
                await progress()
            await withhold_all()
            await progress()
            histories.is_over = True
        assert histories.wrong_keys() == []

    with p4_cluster(tmp_path, 5, "switch,quorum") as (network, bed):
        network.load(bed.names)
        asyncio.run(run(network, bed))


@in_namespace
def test_the_leader_sends_once_only_while_the_switch_replicates(tmp_path):
    async def run(network, bed):
        async def until_sends(*kinds):
            async def is_as_expected():
                return await leader_sends(client, network) == list(kinds)

            await eventually(is_as_expected)

        async with MapClient(bed.names, KEY) as client:
            for _ in range(2):
                network.load(())
                await until_sends(*[Kind.MEMBER] * 4)
                network.load(bed.names)
                await until_sends(Kind.ENTRIES)
            follower = next(name for name in bed.names if name != client._leader)
            network.load([name for name in bed.names if name != follower])
            await until_sends(Kind.MEMBER, Kind.ENTRIES)

    with p4_cluster(tmp_path, 5) as (network, bed):
        asyncio.run(run(network, bed))


@in_namespace
def test_only_acknowledgements_that_a_quorum_has_made_redundant_are_withheld(tmp_path):
    def passes(place, term, index, guess=None):
        """A marker follows the acknowledgement through the switch."""
        wires[place].send(
            Kind.MEMBER, leader.name, encode_message(AppendReply("", term, index, guess, (0, 0)))
        )
        wires[place].send(Kind.REQUEST, leader.name, b"marker")
        first = leader.socket.recv(2048)
        return b"marker" not in first and b"marker" in leader.socket.recv(2048)

    with p4_cluster(tmp_path, 5) as (network, bed):
        bed.kill(*bed.processes)
        network.load(bed.names)
        wires = []
        for name, machine in zip(bed.names, network.machines, strict=True):
            with at(machine):
                wires.append(Wire(name, KEY, 1))
        leader = wires[0]
        leader.socket.settimeout(PATIENCE_S)
        assert [passes(place, 7, 10) for place in (1, 2, 3, 4)] == [True, True, False, False]
        assert passes(3, 7, 10), "a reply to a heartbeat"
        assert [passes(place, 7, 100) for place in (1, 2)] == [True, True]
        assert passes(3, 7, 36), "a follower that is far behind"
        assert not passes(3, 7, 37)
        assert passes(4, 7, 90, guess=(80, 7)), "a rejection"
        assert [passes(place, 65_543, 50) for place in (3, 4, 1)] == [True, True, False], "a new term"
        assert network.counters() == {"probes": 0, "replicated": 0, "forwarded": 7, "withheld": 4}


@in_namespace
def test_the_switch_is_confined_and_takes_commands_only_from_the_agent(tmp_path):
    with p4_cluster(tmp_path, 3) as (network, bed):
        network.load(bed.names)
        assert_confined(network.switch.process.pid(), "net_raw")
        attach(SWITCH, "admin", "192.0.2.2/24", HERE, "admin", "192.0.2.1", is_default=False)
        wait_until(lambda: subprocess.run(["ping", "-c1", "-W1", "192.0.2.2"]).returncode == 0, "a route")
        with pytest.raises(TimeoutError), closing(socket.create_connection(("192.0.2.2", THRIFT_PORT), 1)):
            pass
        with at(SWITCH):
            cli("reset_state\n")
        with pytest.raises(OSError, match="lost its table entries"):
            network.counters()
        network.reconcile()
        wait_until(lambda: network.counters()["probes"], "the switch assists again")


@in_namespace
def test_the_switch_runs_without_a_port_until_it_exists(tmp_path):
    with p4_cluster(tmp_path, 3) as (network, bed):
        network.load(bed.names)
        pid = network.switch.process.pid()
        network.ports = (*network.ports, "spare")
        network.load(bed.names)
        assert (network.switch.missing_ports, network.switch.process.pid()) == (["spare"], pid)
        wait_until(lambda: network.counters()["probes"], "the switch assists")
        with at(SWITCH):
            ip("link add spare type veth peer name spare-far")
        network.reconcile()
        with at(SWITCH):
            assert ("spare" in cli("show_ports\n"), network.switch.missing_ports) == (True, [])
