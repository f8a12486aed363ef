"""The websockets of web and fleet processes: uvicorn's protocol, with short ways for what is sent most often."""

import asyncio
import re
import struct
from collections.abc import Callable
from functools import lru_cache
from http import HTTPStatus
from typing import Any, Final

from django.conf import settings
from uvicorn import Config
from uvicorn.protocols.http.h11_impl import H11Protocol
from uvicorn.protocols.utils import ClientDisconnected
from uvicorn.protocols.websockets.websockets_sansio_impl import WebSocketsSansIOProtocol
from uvicorn.server import ServerState
from websockets.frames import Frame
from websockets.http11 import Request

from nfvportal.common.wire import ANSWER_PINGS
from nfvportal.server.handover import hand_over

FINAL_TEXT = 0x81
AGENT_PATH: Final = "/ws/agent/"
AGENT_REQUEST: Final = re.compile(rb"GET /ws/agent/ HTTP/1\.1\r\n(?:[ -~]{1,1000}\r\n){1,40}\r\n")
HEADER_NAME: Final = re.compile(rb"\r\n[^:\r]+")
# A heartbeat as agents write it. Any other spelling takes the long way, with the same result.
PING: Final = re.compile(rb'\{"type":"ping","at_s":([1-9][0-9]{0,11}\.[0-9]{1,9})\}')
# asyncio allocates its default of 256 kB for every read, which the C library maps and unmaps.
READ_BYTES: Final = 32 * 1024


class SharedFrameProtocol(WebSocketsSansIOProtocol):
    """Writes the same text to many websockets without encoding it for each. Needs compression off.

    uvicorn builds every frame anew in Python (about 25 us). Without compression a server's text frame is the same bytes
    for every browser (RFC 6455, section 5.2: servers do not mask), so it is built once and written as it is.
    """

    async def send(self, message: Any) -> None:
        """Send one ASGI message."""
        text = message.get("text")
        if (
            message["type"] != "websocket.send"
            or text is None
            or not self.handshake_complete
            or self.close_sent
        ):
            await super().send(message)
            return
        await self.writable.wait()
        if self.disconnected:
            raise ClientDisconnected
        if not self.transport.is_closing():
            self.transport.write(text_frame(text))


def _hand_over(transport: asyncio.Transport, request: bytes) -> bool:
    return hand_over(settings.PATHS.run, transport.get_extra_info("socket").fileno(), request)


class HttpProtocol(H11Protocol):
    """Hands an agent's request over without parsing it, so that a crowd of agents leaves time for pages.

    A request that comes in pieces, or on a connection that a proxy has used before, goes on to ``WebProtocol``.
    """

    _is_new = True

    def data_received(self, data: bytes) -> None:
        """Take what the client has sent."""
        is_new, self._is_new = self._is_new, False
        is_agent = is_new and AGENT_REQUEST.fullmatch(data) and b"\r\nUpgrade: websocket\r\n" in data
        if is_agent and _hand_over(self.transport, data):
            self.transport.close()  # only this process's descriptor
        else:
            super().data_received(data)


class WebProtocol(SharedFrameProtocol):
    """Serves browsers, and hands agents over to a fleet process."""

    def handle_connect(self, event: Request) -> None:
        """Take the request that opens a websocket."""
        if event.path.partition("?")[0] != AGENT_PATH:
            super().handle_connect(event)
            return
        if not _hand_over(self.transport, event.serialize()):
            refusal = self.conn.reject(HTTPStatus.SERVICE_UNAVAILABLE, "No fleet process is running.\n")
            self.transport.write(refusal.serialize())
        self.transport.close()  # only this process's descriptor


class AgentProtocol(SharedFrameProtocol):
    """Serves an agent whose request a web process has read.

    Most frames are heartbeats. The function in the ASGI message ``ANSWER_PINGS`` answers them without waking a task.
    It gets the ping's time, and returns the text to send, or ``None`` to get the ping as an ordinary message.
    """

    def __init__(self, config: Config, server_state: ServerState, request: bytes) -> None:
        super().__init__(config, server_state, {})
        self._request = request
        self._answer_ping: Callable[[float], str | None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin with the request."""
        transport.max_size = READ_BYTES  # type: ignore[attr-defined]  # of asyncio's socket transports
        super().connection_made(transport)
        # uvicorn leaves it to its HTTP parser to write the names of headers in lower case, as ASGI wants them.
        self.data_received(HEADER_NAME.sub(lambda name: name[0].lower(), self._request))

    def schedule_ping(self) -> None:
        """Send no pings: agents have heartbeats, and their uplinks may be metered."""

    def handle_text(self, event: Frame) -> None:
        """Answer a heartbeat at once, unless a message is before it or the agent does not read."""
        is_idle = event.fin and self.queue.empty() and self.writable.is_set() and not self.close_sent
        ping = PING.fullmatch(event.data) if is_idle else None
        if ping and self._answer_ping and (pong := self._answer_ping(float(ping[1]))):
            self.transport.write(text_frame(pong))
        else:
            super().handle_text(event)

    async def send(self, message: Any) -> None:
        """Send one ASGI message."""
        if message["type"] == ANSWER_PINGS:
            self._answer_ping = message["function"]
        else:
            await super().send(message)


@lru_cache(maxsize=16)
def text_frame(text: str) -> bytes:
    """Return the unmasked, unfragmented frame of a text.

    >>> text_frame("hi")
    b'\\x81\\x02hi'
    """
    payload = text.encode()
    size = len(payload)
    if size < 126:
        head = struct.pack("!BB", FINAL_TEXT, size)
    elif size < 65_536:
        head = struct.pack("!BBH", FINAL_TEXT, 126, size)
    else:
        head = struct.pack("!BBQ", FINAL_TEXT, 127, size)
    return head + payload
