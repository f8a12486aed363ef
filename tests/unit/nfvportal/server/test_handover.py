"""A web process hands each agent to a fleet process that runs."""

import asyncio
import socket
from collections import defaultdict
from urllib.parse import urlsplit

import pytest
from hypothesis import given
from hypothesis import strategies as st
from websockets.asyncio.client import connect
from websockets.client import ClientProtocol
from websockets.exceptions import InvalidStatus
from websockets.uri import parse_uri

from nfvportal.common import wire
from nfvportal.server.handover import Intake, hand_over, socket_path
from nfvportal.server.listeners import unix_listen
from nfvportal.server.websocket_protocol import PING
from tests.support.web import eventually, web_serve

TOKENS = [b"Authorization: Bearer %d\r\n" % number for number in range(30)]


async def test_a_token_stays_with_one_process_until_that_stops(tmp_path):
    taken = defaultdict(set)

    def intake(number):
        def take(connection, request):
            with connection:
                connection.sendall(b"%d" % number)
            taken[number].add(request)

        return Intake(unix_listen(socket_path(tmp_path, number), socket.SOCK_SEQPACKET), take)

    async def served_by(token):
        agent, accepted = socket.socketpair()
        with agent:
            with accepted:
                if not hand_over(tmp_path, accepted.fileno(), token):
                    return None
            return int(await asyncio.to_thread(agent.recv, 1))

    intakes = {number: intake(number) for number in (1, 2, 3)}
    first = {token: await served_by(token) for token in TOKENS}
    await eventually(lambda: sum(map(len, taken.values())) == len(TOKENS))
    assert {token: number for number in intakes for token in taken[number]} == first
    assert set(first.values()) == {1, 2, 3}

    intakes.pop(2).close()
    assert {token: await served_by(token) for token in TOKENS} == {
        token: 3 if number == 2 else number for token, number in first.items()
    }
    for each in intakes.values():
        each.close()
    assert await served_by(TOKENS[0]) is None


async def test_an_agent_that_gave_up_while_it_waited_is_not_greeted(tmp_path):
    listening, taken = unix_listen(socket_path(tmp_path, 1), socket.SOCK_SEQPACKET), []
    for request in (b"gone", b"waiting"):
        agent, accepted = socket.socketpair()
        with accepted:
            assert hand_over(tmp_path, accepted.fileno(), request)
        if request == b"gone":
            agent.close()
    intake = Intake(listening, lambda connection, request: (connection.close(), taken.append(request)))
    await eventually(lambda: b"waiting" in taken)
    intake.close()
    agent.close()
    assert taken == [b"waiting"]


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("first_bytes", [20, None])
async def test_a_request_reaches_the_fleet_whole_or_in_pieces(tmp_path, first_bytes):
    client = ClientProtocol(parse_uri("ws://localhost/ws/agent/"))
    request = client.connect().serialize()
    async with web_serve(tmp_path) as server:
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(server.url).port)
        writer.write(request[:first_bytes])
        await asyncio.sleep(0.05)
        writer.write(request[first_bytes or len(request) :])
        answer = await reader.readuntil(b"bad_token")
        writer.close()
    assert answer.startswith(b"HTTP/1.1 101")


async def test_without_a_fleet_process_an_agent_is_told_so(tmp_path):
    async with web_serve(tmp_path) as server:
        socket_path(tmp_path, 1).unlink()
        with pytest.raises(InvalidStatus) as refusal:
            await connect(f"{server.url}/ws/agent/", proxy=None)
    assert refusal.value.response.status_code == 503
    assert b"No fleet process" in refusal.value.response.body


@given(st.from_regex(PING, fullmatch=True))
def test_the_short_way_takes_only_valid_heartbeats(text):
    assert wire.decode(text, wire.FROM_AGENT) == {"type": "ping", "at_s": float(PING.fullmatch(text)[1])}


@given(st.floats(1e8, 1e10))
def test_it_takes_all_that_an_agent_sends(at_s):
    assert PING.fullmatch(wire.encode({"type": "ping", "at_s": round(at_s, 2)}).encode())
