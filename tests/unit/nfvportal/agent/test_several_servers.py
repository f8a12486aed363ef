"""An agent reaches the working server among the addresses of the portal's name."""

import contextlib
import socket

import pytest
from websockets.asyncio.server import serve

from nfvportal.agent.portal import Portal

FIRST, SECOND = "127.0.0.2", "127.0.0.3"


@pytest.fixture(autouse=True)
def _two_addresses(monkeypatch):
    real = socket.getaddrinfo

    def resolve(host, *arguments, **options):
        names = (FIRST, SECOND) if host == "portal.test" else (host,)
        return [row for name in names for row in real(name, *arguments, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr("random.sample", lambda servers, _: servers)


async def greet(websocket):
    await websocket.send(
        f"{websocket.local_address[0]} {websocket.request.headers['Host'].partition(':')[0]}"
    )


async def greeting(portal):
    async with await portal.open("token") as websocket:
        return await websocket.recv()


@pytest.mark.parametrize("fault", ["refuses", "hangs", "bad gateway"])
async def test_a_failed_server_is_skipped(fault, monkeypatch):
    monkeypatch.setattr("nfvportal.agent.portal.OPEN_TIMEOUT_S", 2.0)
    async with contextlib.AsyncExitStack() as stack:
        port = (await stack.enter_async_context(serve(greet, SECOND, 0))).sockets[0].getsockname()[1]
        if fault == "hangs":
            stack.enter_context(socket.create_server((FIRST, port)))
        if fault == "bad gateway":
            proxy = serve(greet, FIRST, port, process_request=lambda peer, _: peer.respond(502, ""))
            await stack.enter_async_context(proxy)
        assert await greeting(Portal(f"ws://portal.test:{port}")) == f"{SECOND} portal.test"


async def test_the_next_connection_goes_to_another_server():
    async with serve(greet, FIRST, 0) as first:
        port = first.sockets[0].getsockname()[1]
        async with serve(greet, SECOND, port):
            portal = Portal(f"ws://portal.test:{port}")
            assert [(await greeting(portal)).split()[0] for _ in range(3)] == [FIRST, SECOND, FIRST]
