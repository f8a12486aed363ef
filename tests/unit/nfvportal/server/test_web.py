"""A web process that others relieve sends its websockets to them one after the other."""

import asyncio
import contextlib
import socket
from collections.abc import Iterator
from typing import Any

from websockets.asyncio.client import connect
from websockets.exceptions import ConnectionClosed

from nfvportal.server.serving import Server, config_make
from nfvportal.server.websocket_protocol import WebProtocol
from tests.support.web import eventually


async def echo(scope: Any, receive: Any, send: Any) -> None:
    """Send back what comes."""
    while (message := await receive())["type"] != "websocket.disconnect":
        is_new = message["type"] == "websocket.connect"
        await send(
            {"type": "websocket.accept"} if is_new else {"type": "websocket.send", "text": message["text"]}
        )


async def test_others_are_served_while_one_is_sent_away() -> None:
    served: list[int] = []

    class Relieved(Server):
        is_relieved = True

        @contextlib.contextmanager
        def capture_signals(self) -> Iterator[None]:
            """Leave signals to pytest."""
            yield

        async def pause(self, delay_s: float) -> None:
            served.append(0)
            for client in clients:
                with contextlib.suppress(ConnectionClosed):
                    await client.send("still here?")
                    served[-1] += await client.recv() == "still here?"

    listening = socket.create_server(("127.0.0.1", 0))
    url = f"ws://127.0.0.1:{listening.getsockname()[1]}"
    server = Relieved(config_make(echo, WebProtocol))
    serving = asyncio.create_task(server.serve(sockets=[listening]))
    await eventually(lambda: server.started)
    clients = [await connect(url) for _ in range(3)]
    server.should_exit = True
    await serving
    assert served == [2, 1, 0]
    assert [client.close_code for client in clients] == [1012] * 3
