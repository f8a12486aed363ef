"""Bodies that come slowly hold no thread, and all others arrive unchanged."""

import asyncio
from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nfvportal.portal.web.rest import bodies
from nfvportal.portal.web.rest.bodies import HELD_BYTES, Message, PromptBodies, Receive, Send


class Request:
    """One request whose body comes in parts; after the last one the client stays silent."""

    def __init__(self, *parts: bytes, is_whole: bool = True) -> None:
        last = len(parts) - 1
        self.parts = [
            {"type": "http.request", "body": part, "more_body": place < last or not is_whole}
            for place, part in enumerate(parts)
        ]
        self.taken: bytes | None = None
        self.answer: list[Message] = []

    async def receive(self) -> Message:
        if self.parts:
            return self.parts.pop(0)
        await asyncio.Event().wait()
        raise AssertionError

    async def send(self, message: Message) -> None:
        self.answer.append(message)

    async def application(self, scope: Mapping[str, Any], receive: Receive, send: Send) -> None:
        """Take the whole body, as a thread of the web process does."""
        self.taken, has_more = b"", True
        while has_more:
            message = await receive()
            self.taken += message.get("body", b"")
            has_more = message.get("more_body", False)

    def run(self) -> "Request":
        asyncio.run(PromptBodies(self.application)({"type": "http"}, self.receive, self.send))
        return self


@given(st.lists(st.sampled_from([b"", b"x", b"ab" * 500, b"c" * HELD_BYTES]), min_size=1, max_size=6))
def test_a_body_arrives_unchanged(parts: list[bytes]) -> None:
    request = Request(*parts).run()
    assert request.taken == b"".join(parts)
    assert not request.answer


def test_an_unfinished_body_gets_no_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bodies, "PATIENCE_S", 0.05)
    request = Request(b"username=admin&pass", is_whole=False).run()
    assert request.taken is None
    assert request.answer[0]["status"] == 408


def test_a_large_body_that_stops_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bodies, "PATIENCE_S", 0.05)
    monkeypatch.setattr(bodies, "RATE_MIN_BPS", 1e9)
    request = Request(b"x" * HELD_BYTES, b"y", is_whole=False).run()
    assert request.taken == b"x" * HELD_BYTES + b"y"
