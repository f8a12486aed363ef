"""Requests get a thread of the web process only once their body is here, or is large and keeps coming.

Otherwise ten log-ins that never end would hold all ten threads, and nobody else would get an answer.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any, Final

Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Application = Callable[[Mapping[str, Any], Receive, Send], Awaitable[None]]

HELD_BYTES: Final = 1 << 18  # a body up to this waits here until it is whole
PATIENCE_S: Final = 15.0  # for a body, and more for a large one:
RATE_MIN_BPS: Final = 64_000.0  # slower than any link over which people send files
_GONE: Final = {"type": "http.disconnect"}
_TOO_SLOW: Final = (
    b'{"title": "Request Timeout", "status": 408, "detail": "the request did not arrive in time"}'
)


class PromptBodies:
    """Wraps an HTTP application. Bodies that are too slow get 408, or end early where they had got their thread."""

    def __init__(self, application: Application) -> None:
        self._application = application

    async def __call__(self, scope: Mapping[str, Any], receive: Receive, send: Send) -> None:
        """Wait for the body, then pass the request on."""
        body = _Body(receive)
        try:
            await body.hold()
        except TimeoutError:
            headers = [(b"content-type", b"application/problem+json"), (b"connection", b"close")]
            await send({"type": "http.response.start", "status": 408, "headers": headers})
            await send({"type": "http.response.body", "body": _TOO_SLOW})
            return
        await self._application(scope, body.receive, send)


class _Body:
    def __init__(self, receive: Receive) -> None:
        self._receive = receive
        self._started_s = time.monotonic()
        self._size = 0
        self._held: list[Message] = []
        self._has_more = True

    async def hold(self) -> None:
        """Keep the body until it is whole or large.

        Raises:
            TimeoutError: it is too slow.
        """
        while self._has_more and self._size < HELD_BYTES:
            self._held.append(await self._next())

    async def receive(self) -> Message:
        """Return the next message; where a large body is too slow, that the client is gone."""
        if self._held:
            return self._held.pop(0)
        if not self._has_more:
            return await self._receive()
        try:
            return await self._next()
        except TimeoutError:
            self._has_more = False
            return _GONE

    async def _next(self) -> Message:
        allowed_s = PATIENCE_S + self._size * 8 / RATE_MIN_BPS
        async with asyncio.timeout(self._started_s + allowed_s - time.monotonic()):
            message = await self._receive()
        self._size += len(message.get("body", b""))
        self._has_more = bool(message.get("more_body"))
        return message
