"""When the headquarters' end of the TCP proxy takes connections."""

import asyncio
import socket

import pytest

from apps.wan.bonding.agent.proxy import process as proxy_process
from apps.wan.bonding.agent.proxy.handshakes import Handshakes
from apps.wan.bonding.agent.proxy.process import End, Headquarters
from apps.wan.bonding.agent.proxy.relay import Carried
from tests.device.in_namespace import in_namespace

END = End(7, "b", "5a" * 32, ("127.78.0.7", 4785), ("10.2.0.1", 4785), ("10.1.0.0/16",))


@in_namespace
def test_the_headquarters_takes_connections_as_long_as_ways_come_however_fast_they_are_used() -> None:
    proxy_process.LOOK_EVERY_S = 0  # type: ignore[misc]  # in a process of our own

    async def use() -> None:
        carried = Carried()
        headquarters = Headquarters(END, carried, Handshakes())
        running = asyncio.create_task(headquarters.run())
        for turn in range(10):
            for end in socket.socketpair():
                with end:
                    headquarters.lend(end)
                    assert await headquarters.find_way() is end
            await asyncio.sleep(0)
            assert carried.taking == {7}, turn
        for _ in range(3):
            await asyncio.sleep(0)
        assert carried.taking == set()
        running.cancel()
        with pytest.raises(asyncio.CancelledError):
            await running

    asyncio.run(use())


async def test_an_older_peer_gets_only_the_addresses_and_is_not_waited_for():
    near, far = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    with near, far:
        assert await proxy_process._call_over(near, ("10.1.1.20", 1), ("10.2.0.10", 80))
        assert far.recv(99).hex() == "0a01011400010a02000a0050"
