"""Questions and answers between a real portal and a real agent."""

import asyncio
import json
from dataclasses import asdict

import pytest

from nfvportal.common import wire
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.portal.fleet.southbound.session import DeliverAnswer, Ignore, Send
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from tests.support.web import in_database
from tests.unit.nfvportal.agent.echo import Echo
from tests.unit.nfvportal.fleet.open_session import _open
from tests.unit.nfvportal.fleet.served_agent import (
    _applied,
    _device,
    _status,
    _table,  # noqa: F401 (fixtures)
    _want,
    running_agent,
    server,  # noqa: F401 (fixtures)
    token,  # noqa: F401 (fixtures)
)


def test_only_the_first_answer_to_an_open_question_is_delivered():
    session, frame = _open(), {"type": "answer", "id": "q1", "data": {}, "error": None}

    def actions():
        return [type(action) for action in session.received(json.dumps(frame), 0)]

    assert actions() == [Ignore]
    assert session.ask("q1", "what", {}) == (
        Send({"type": "ask", "id": "q1", "question": "what", "data": {}}),
    )
    assert (actions(), actions()) == ([DeliverAnswer], [Ignore])


@pytest.mark.asyncio
@pytest.mark.django_db(transaction=True)
async def test_an_agent_answers_with_its_trace_and_its_roles_facts(server, token, tmp_path, monkeypatch):  # noqa: F811
    facts = {"note": "hello"}
    monkeypatch.setattr(Echo, "explain", lambda self, trace: facts, raising=False)
    packet = asdict(Packet("192.0.2.1", "127.0.0.1", "icmp", interface="lo"))

    async def ask(data):
        device = await in_database(_device)
        return await asyncio.to_thread(lambda: Question(device, wire.EXPLAIN_PACKET, data).answer())

    async with running_agent(server, tmp_path):
        await _status("online")
        await _applied((await in_database(_want, {})).revision)
        answer = await ask(packet)
        assert (answer["trace"]["packet"], answer["facts"]) == (packet, {"test.echo": facts})
        with pytest.raises(NoAnswerError, match=r"packet\.source"):
            await ask(packet | {"source": "nowhere"})
        facts["note"] = "x" * wire.MAX_FRAME_BYTES
        with pytest.raises(NoAnswerError, match="at most"):
            await ask(packet)
