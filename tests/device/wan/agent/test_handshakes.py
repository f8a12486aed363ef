"""A client's handshake with the proxy waits for the server."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from apps.wan.bonding.agent.proxy import handshakes as module
from apps.wan.bonding.agent.proxy.handshakes import Handshakes
from apps.wan.bonding.agent.proxy.interception import _delay_rules
from apps.wan.bonding.agent.proxy.relay import Carried
from nfvportal.datapath.linux.nftables import nft
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import PATIENCE_S

PLACE = ("127.78.0.7", 4785)


async def connect_three_times():
    async def connect(client, server):
        assert server == PLACE
        if (upstream := upstreams.pop(0)) is None:
            raise ConnectionRefusedError
        # The kernel must keep the request beyond its first retransmission, without the help of another SYN.
        nft("table ip slow { chain input { type filter hook input priority 0; tcp flags == syn drop; }; }")
        await asyncio.sleep(1.5)
        nft("delete table ip slow")
        return upstream

    async def serve(host):
        taken.put_nowait((host, handshakes.take(host.getpeername(), host.getsockname())))

    upstreams, taken, handshakes = [None, accepted := socket.socket()], asyncio.Queue(), Handshakes()
    handshakes.open()
    listening = asyncio.create_task(
        Carried().listen(PLACE, socket.IPPROTO_TCP, serve, handshakes.start(7, connect))
    )
    await asyncio.sleep(0)
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(*PLACE)
    assert upstreams == [accepted]
    for expected in (accepted, None):
        _, writer = await asyncio.open_connection(*PLACE)
        async with asyncio.timeout(PATIENCE_S):
            assert (await taken.get())[1] is expected
        writer.close()
        module.MAX_PENDING = 0  # in a process of our own
    listening.cancel()


@in_namespace
def test_a_client_is_refused_or_connected_with_its_server_and_not_held_up_beyond_the_limit():
    ip("link set lo up")
    nft("-f", "-", text=_delay_rules([SimpleNamespace(number=7)], 4))
    asyncio.run(connect_three_times())


async def stop_listening_after(turn_count):
    accepted = asyncio.Queue()
    listening = asyncio.create_task(Carried().listen(PLACE, socket.IPPROTO_TCP, accepted.put))
    await asyncio.sleep(0)
    with socket.create_connection(PLACE) as client:
        for _ in range(turn_count):
            await asyncio.sleep(0)
        listening.cancel()
        async with asyncio.timeout(PATIENCE_S):
            host = await accepted.get()
        with host:
            assert host.getpeername() == client.getsockname()


@in_namespace
def test_a_listener_that_stops_loses_no_connection():
    ip("link set lo up")
    for turn_count in range(5):
        asyncio.run(stop_listening_after(turn_count))
