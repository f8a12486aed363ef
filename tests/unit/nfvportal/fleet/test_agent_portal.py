"""Agent and portal together: real websockets, real database, real broker."""

import asyncio
import contextlib
import json
import logging
import secrets
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import psycopg2
import pytest
import redis
from channels.layers import get_channel_layer
from django.conf import settings
from django.db import connection
from websockets.asyncio.client import ClientConnection, unix_connect
from websockets.exceptions import ConnectionClosed

from nfvportal import __version__
from nfvportal.common import wire
from nfvportal.datapath.linux.capabilities import CAPABILITIES, kernel_capabilities
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet import consumers, sessions
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from nfvportal.portal.inventory.services import device_change_retry, device_token_rotate, entity_delete
from tests.support.waiting import PATIENCE_S
from tests.support.web import WebServer, eventually, in_database, web_serve
from tests.unit.nfvportal.fleet.served_agent import (
    _applied,
    _device,
    _status,
    _want,
    running_agent,
)
from tests.unit.nfvportal.fleet.served_agent import _table as _table
from tests.unit.nfvportal.fleet.served_agent import server as server
from tests.unit.nfvportal.fleet.served_agent import token as token

pytestmark = pytest.mark.django_db(transaction=True)
HELLO = {
    "type": "hello", "protocol": 2, "device": "gw-a", "version": __version__, "roles": ["test.echo"],
    "capabilities": {}, "boot_id": "b1",
}  # fmt: skip


@contextlib.asynccontextmanager
async def raw_agent(server: WebServer, token: str) -> AsyncIterator[ClientConnection]:
    headers = {"Authorization": f"Bearer {token}"}
    async with unix_connect(
        str(server.unix_path),
        "ws://nfvportal/ws/agent/",
        additional_headers=headers,
        max_size=None,
        open_timeout=PATIENCE_S,
    ) as socket:
        yield socket


async def _ask(socket: ClientConnection, frame: dict[str, Any] | str | bytes) -> None:
    await socket.send(json.dumps(frame) if isinstance(frame, dict) else frame)


async def _answer(socket: ClientConnection) -> dict[str, Any]:
    async with asyncio.timeout(PATIENCE_S):
        return wire.decode(await socket.recv(), wire.FROM_PORTAL)


def _events(event_type: str) -> list[Event]:
    return list(Event.objects.filter(type=event_type).order_by("id"))


async def _event_count(event_type: str, count: int) -> list[Event]:
    await eventually(lambda: in_database(lambda: len(_events(event_type)) >= count))
    return await in_database(_events, event_type)


@pytest.mark.slow
async def test_from_hello_to_applied_and_reported(server: WebServer, token: str, tmp_path: Path) -> None:
    await in_database(_want, {"events": 3})
    async with running_agent(server, tmp_path):
        state = await _applied(1)
        assert state.is_converged
        echoed = await _event_count("test.echoed", 3)
        assert [event.data["n"] for event in echoed] == [0, 1, 2]
        device = await in_database(_device)
        assert (device.status, device.agent_version) == ("online", __version__)
        assert "kernel" in device.capabilities
        (told,) = await _event_count("test.echo.state", 1)
        assert told.data == {"spec": {"events": 3}}
        await in_database(_want, {"events": 0})
        assert (await _applied(2)).applied_ok
        await in_database(_want, {"refuse": True})
        assert (await _applied(3)).applied_error == "refuse: must be false"
    await _status("offline")
    kinds = await in_database(
        lambda: [event.type for event in Event.objects.filter(type__startswith="inventory")]
    )
    assert kinds == ["inventory.device_offline", "inventory.device_online"]


async def test_what_the_kernel_supports_arrives_after_the_first_hello_and_in_later_ones(
    server: WebServer, token: str, tmp_path: Path
) -> None:
    kernel_capabilities.cache_clear()
    for _ in range(2):
        await in_database(lambda: Device.objects.update(capabilities={}))
        async with running_agent(server, tmp_path):
            await eventually(lambda: in_database(lambda: wire.KERNEL_SUPPORT in _device().capabilities))
        await _status("offline")
        device = await in_database(_device)
        assert device.capabilities[wire.KERNEL_SUPPORT] == kernel_capabilities().result() != {}


async def test_the_portal_learns_that_multipath_tcp_was_switched_on(server, token, tmp_path, monkeypatch):
    def reported():
        return _device().capabilities.get(wire.KERNEL_SUPPORT, {}).get("mptcp")

    monkeypatch.setattr("nfvportal.agent.runner.RETRY_MPTCP_EVERY_S", 0.05)
    switched = CAPABILITIES["mptcp"]._replace(attempt=(tmp_path / "enabled").stat)
    monkeypatch.setitem(CAPABILITIES, "mptcp", switched)
    try:
        async with running_agent(server, tmp_path):
            await eventually(lambda: in_database(lambda: reported() is False))
            (tmp_path / "enabled").touch()
            await eventually(lambda: in_database(reported))
    finally:
        kernel_capabilities.cache_clear()
    await _status("offline")


async def test_interface_reports_and_retries(server: WebServer, token: str) -> None:
    await in_database(_want, {})
    await in_database(lambda: _device().interfaces.create(name="wan1"))
    columns = {"name": ["wan1"], "mac": [""], "addresses": [["10.0.0.2/24"]]}
    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        await _ask(socket, {"type": "samples", "role": wire.INTERFACES, "columns": columns})
        await _ask(
            socket,
            {"type": "applied", "role": "test.echo", "revision": 1, "ok": False, "error": wire.ROLLED_BACK},
        )
        await _applied(1)
        await eventually(lambda: in_database(lambda: _device().interfaces.get().addresses == ["10.0.0.2/24"]))
        await in_database(lambda: device_change_retry(device=_device(), actor=None))
        assert [(await _answer(socket))["type"] for _ in range(3)] == ["welcome", "desired", "retry"]


@pytest.mark.parametrize(
    "last",
    [
        {"type": "ping", "at_s": 1},
        {"type": "event", "id": 1, "boot_id": "b1", "role": "test.echo", "event": "test.x", "at_s": 1, "data": {}},
        "nonsense",
    ],
    ids=["pong", "ack", "refusal"],
)  # fmt: skip
async def test_an_agent_that_hangs_up_before_our_answer_is_offline(
    server: WebServer, token: str, last: Any
) -> None:
    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        await _answer(socket)
        await _ask(socket, last)
        socket.transport.close()
        await _status("offline")


@pytest.mark.slow
async def test_agent_remembers_events_and_state_while_the_portal_is_gone(token: str, tmp_path: Path) -> None:
    async with web_serve(tmp_path) as server:
        await in_database(_want, {"events": 1})
        async with running_agent(server, tmp_path):
            await _event_count("test.echoed", 1)
    # The portal is down: the agent of the next life starts on its disk alone and keeps what it wants to say.
    async with running_agent(server, tmp_path) as agent:
        await eventually(lambda: agent._outbox.pending_count >= 1)
        context = agent._context_for("test.echo")
        for index in range(100):
            context.emit("test.kept", {"n": index})
        async with web_serve(tmp_path):
            kept = await _event_count("test.kept", 100)
            assert [event.data["n"] for event in kept] == list(range(100))
            await eventually(lambda: agent._outbox.pending_count == 0)
        # And once more on a connection that it had: nothing is told twice.
        context.emit("test.kept", {"n": 100})
        async with web_serve(tmp_path):
            assert len(await _event_count("test.kept", 101)) == 101


async def test_event_told_twice_is_stored_once_and_acknowledged_twice(server: WebServer, token: str) -> None:
    event = {
        "type": "event", "id": 7, "boot_id": "b1", "role": "test.echo", "event": "test.echoed", "at_s": 1.5,
        "data": {"link": "fiber"},
    }  # fmt: skip
    for _ in range(2):
        async with raw_agent(server, token) as socket:
            await _ask(socket, HELLO)
            assert (await _answer(socket))["type"] == "welcome"
            await _ask(socket, event)
            await _ask(socket, event)
            assert await _answer(socket) == await _answer(socket) == {"type": "ack", "id": 7}
    (stored,) = await in_database(_events, "test.echoed")
    assert (stored.subject, stored.source_key, stored.at.timestamp()) == (
        "fiber",
        f"{stored.device_id}:b1:7",
        1.5,
    )


@pytest.mark.parametrize(
    ("first", "second", "code", "close_code"),
    [
        ({**HELLO, "protocol": 9}, None, "bad_version", 4426),
        ({**HELLO, "device": "gw-b"}, None, "unknown_device", 4404),
        ("nonsense", None, "malformed", 4400),
        (b"\x00\x01", None, "malformed", 4400),
        (HELLO, '{"type":"event"}', "malformed", 4400),
        (HELLO, HELLO, "malformed", 4400),
        (HELLO, "x" * (wire.MAX_FRAME_BYTES + 1), "oversized", 4413),
    ],
)  # fmt: skip
async def test_refusals_say_why_are_counted_and_leave_no_traceback(
    server: WebServer,
    token: str,
    caplog: pytest.LogCaptureFixture,
    first: Any,
    second: Any,
    code: str,
    close_code: int,
) -> None:
    before = consumers.REFUSED.labels(code)._value.get()
    with caplog.at_level(logging.DEBUG):
        for _ in range(3):
            async with raw_agent(server, token) as socket:
                await _ask(socket, first)
                if second is not None:
                    assert (await _answer(socket))["type"] == "welcome"
                    await _ask(socket, second)
                refused = await _answer(socket)
                assert (refused["type"], refused["code"]) == ("refused", code)
                with pytest.raises(ConnectionClosed) as closed:
                    await socket.recv()
                assert closed.value.rcvd is not None
                assert closed.value.rcvd.code == close_code
    assert consumers.REFUSED.labels(code)._value.get() == before + 3
    (told,) = await _event_count("inventory.agent_refused", 1)
    assert (told.data["code"], told.severity) == (code, "warning")
    assert not [record for record in caplog.records if record.exc_info]


@pytest.mark.parametrize("wrong", ["", "nfv_dev_wrong", "nfv_api_x", "é\x7f"])
async def test_wrong_token_is_refused(server: WebServer, token: str, wrong: str) -> None:
    headers = {"Authorization": f"Bearer {wrong}"}
    async with unix_connect(
        str(server.unix_path),
        "ws://nfvportal/ws/agent/",
        additional_headers=headers if wrong.isascii() else {},
    ) as socket:
        assert (await _answer(socket))["code"] == "bad_token"
        with pytest.raises(ConnectionClosed):
            await socket.recv()
    assert await in_database(lambda: _device().status) == "unknown"


async def test_newer_session_replaces_the_older(server: WebServer, token: str) -> None:
    async with raw_agent(server, token) as older:
        await _ask(older, HELLO)
        assert (await _answer(older))["type"] == "welcome"
        async with raw_agent(server, token) as newer:
            await _ask(newer, {**HELLO, "boot_id": "b2"})
            assert (await _answer(newer))["type"] == "welcome"
            assert (await _answer(older))["code"] == "replaced"
            with pytest.raises(ConnectionClosed):
                await older.recv()
            await _ask(newer, {"type": "ping", "at_s": 1})
            assert (await _answer(newer))["type"] == "pong"
            # The end of the older session says nothing about the device.
            await eventually(lambda: in_database(lambda: _device().boot_id == "b2"))
            await asyncio.sleep(consumers.OFFLINE_GRACE_S * 3)
            assert await in_database(lambda: _device().status) == "online"
    await _status("offline")


async def test_two_machines_with_one_token_are_noticed_and_a_restart_is_not(
    server: WebServer, token: str
) -> None:
    def alarms() -> int:
        return Alarm.objects.filter(kind="inventory.device_twice", lasts=True).count()

    for boot_id, count in (("b1", 0), ("b2", 0), ("b3", 0), ("b2", 1)):
        async with raw_agent(server, token) as socket:
            await _ask(socket, {**HELLO, "boot_id": boot_id})
            assert (await _answer(socket))["type"] == "welcome"
            assert await in_database(alarms) == count


async def test_agents_that_come_at_once_are_let_in_one_after_the_other(
    server: WebServer, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def greet() -> dict[str, Any]:
        async with raw_agent(server, token) as socket:
            await _ask(socket, {**HELLO, "boot_id": "b2"})
            return await _answer(socket)

    monkeypatch.setattr(consumers, "GREETED_AT_ONCE", 1)
    monkeypatch.setattr("nfvportal.portal.fleet.southbound.session.HELLO_WITHIN_S", 600)
    async with raw_agent(server, token) as first:
        monkeypatch.setattr(consumers, "AT_DOOR_S", 0.05)
        with pytest.raises(ConnectionClosed) as closed:
            await greet()
        assert closed.value.rcvd is not None
        assert closed.value.rcvd.code == consumers.TRY_AGAIN_CLOSE
        monkeypatch.setattr(consumers, "AT_DOOR_S", 60)
        second = asyncio.create_task(greet())
        await _ask(first, HELLO)
        assert (await _answer(first))["type"] == "welcome"
        assert (await second)["type"] == "welcome"


async def test_silent_connections_with_one_token_keep_no_other_agent_out(
    server: WebServer, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def other() -> str:
        device = Device.objects.create(name="gw-b", site=Site.objects.get(), kind="gateway")
        return device_token_rotate(device=device, actor=None)

    monkeypatch.setattr(consumers, "GREETED_AT_ONCE", 2)
    monkeypatch.setattr("nfvportal.portal.fleet.southbound.session.HELLO_WITHIN_S", 600)
    monkeypatch.setattr(consumers, "AT_DOOR_S", 60)  # less than a silent one may take
    other_token = await in_database(other)
    async with contextlib.AsyncExitStack() as silent:
        for _ in range(consumers.GREETED_AT_ONCE):
            await silent.enter_async_context(raw_agent(server, token))
        async with raw_agent(server, other_token) as socket:
            await _ask(socket, {**HELLO, "device": "gw-b"})
            assert (await _answer(socket))["type"] == "welcome"


@contextlib.contextmanager
def no_events_taken() -> Iterator[None]:
    """Let the database refuse every new event for a while."""
    name = connection.settings_dict["NAME"]
    with contextlib.closing(psycopg2.connect(**connection.get_connection_params())) as other:
        other.autocommit = True
        cursor = other.cursor()
        cursor.execute(f"ALTER DATABASE {name} SET lock_timeout = '20ms'")
        try:
            cursor.execute("BEGIN; LOCK TABLE events_event IN SHARE MODE")
            yield
        finally:
            cursor.execute(f"COMMIT; ALTER DATABASE {name} RESET lock_timeout")


async def test_events_that_the_database_does_not_take_wait(
    server: WebServer, token: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nfvportal.portal.fleet.fleet.LOOK_EVERY_S", 0.05)
    monkeypatch.setattr("nfvportal.portal.fleet.batching.MAX_FRAMES_KEPT", 2)
    async with running_agent(server, tmp_path) as agent:
        await _status("online")
        context = agent._context_for("test.echo")
        with no_events_taken():
            for index in range(5):  # more than are kept: the others are told again
                context.emit("test.kept", {"n": index})
            with pytest.raises(AssertionError):
                await eventually(lambda: agent._outbox.pending_count < 5, 0.5)
            assert agent._connection is not None
        kept = await _event_count("test.kept", 5)
        assert [event.data["n"] for event in kept] == list(range(5))
        await eventually(lambda: agent._outbox.pending_count == 0)


async def test_rotated_token_ends_the_session(server: WebServer, token: str) -> None:
    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        assert (await _answer(socket))["type"] == "welcome"
        await in_database(lambda: device_token_rotate(device=_device(), actor=None))
        assert (await _answer(socket))["code"] == "bad_token"


@pytest.mark.usefixtures("no_celery_worker")
async def test_samples_reach_the_queue_and_unknown_roles_do_not(server: WebServer, token: str) -> None:
    with redis.Redis.from_url(settings.VALKEY_URL) as valkey:
        valkey.delete("telemetry")
        async with raw_agent(server, token) as socket:
            await _ask(socket, HELLO)
            await _answer(socket)
            for role in ("test.echo", "wan.gateway"):
                await _ask(socket, {"type": "samples", "role": role, "columns": {"at_s": [1.0]}})
            await eventually(lambda: valkey.llen("telemetry") == 1)
        (message,) = valkey.lrange("telemetry", 0, -1)
        valkey.delete("telemetry")
    assert json.loads(message)["headers"]["task"] == "inventory.ingest"
    assert "test.echo" in json.loads(message)["headers"]["argsrepr"]


async def test_change_reaches_the_agent_even_when_its_message_is_lost(
    server: WebServer, token: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nfvportal.portal.fleet.fleet.LOOK_EVERY_S", 0.05)
    async with running_agent(server, tmp_path):
        await _status("online")
        # Written behind the services' back: nobody tells the session.
        await in_database(
            lambda: DesiredState.objects.create(
                device=_device(), role="test.echo", spec={"events": 1}, revision=5
            )
        )
        assert (await _applied(5)).applied_ok


async def test_nothing_overtakes_the_welcome_when_valkey_is_slow(
    server: WebServer, token: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nfvportal.portal.fleet.fleet.LOOK_EVERY_S", 0.05)
    layer = get_channel_layer()
    group_send = layer.group_send

    async def slowly(*arguments: Any) -> None:
        await asyncio.sleep(0.5)
        await group_send(*arguments)

    await in_database(lambda: _want({"events": 1}))
    monkeypatch.setattr(layer, "group_send", slowly)
    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        assert (await _answer(socket))["type"] == "welcome"
        while (
            kind := (await _answer(socket))["type"]
        ) == "ping":  # a slow machine takes longer than a heartbeat
            pass
        assert kind == "desired"


async def test_an_agent_refuses_a_role_that_is_not_in_its_list(server, token, tmp_path):
    await in_database(_want, {"events": 0})
    async with running_agent(server, tmp_path, roles=("wan.host",)):
        assert "only these roles: wan.host" in (await _applied(1)).applied_error


async def test_role_given_while_the_agent_is_connected_is_applied(
    server: WebServer, token: str, tmp_path: Path
) -> None:
    await in_database(lambda: Device.objects.update(roles=[]))
    async with running_agent(server, tmp_path):
        await _status("online")
        await in_database(lambda: Device.objects.update(roles=["test.echo"]))
        state = await in_database(lambda: _want({"events": 1}))
        assert (await _applied(state.revision)).applied_ok


async def test_a_deleted_device_that_comes_back_undoes_what_it_was_told(
    server: WebServer, token: str, tmp_path: Path
) -> None:
    def delete() -> None:
        Device.objects.update(roles=[])
        entity_delete(entity=_device(), actor=None)

    await in_database(_want, {"events": 1})
    async with running_agent(server, tmp_path):
        await _applied(1)
    await in_database(delete)
    kept = tmp_path / "agent" / "desired.json"
    assert set(json.loads(kept.read_text())) == {"test.echo"}
    async with running_agent(server, tmp_path):
        (refused,) = await _event_count("inventory.agent_refused", 1)
        assert refused.data["reason"].endswith("its configuration has been removed")
        assert json.loads(kept.read_text()) == {}


async def test_silent_devices_are_swept_and_come_back(server: WebServer, token: str) -> None:
    def age(**fields: str) -> None:
        Device.objects.update(last_seen_at="2020-01-01T00:00:00Z", **fields)

    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        await _answer(socket)
        await _status("online")
        await in_database(age)
        # Perhaps nobody could write that it was seen: it gets the time for another sign of life.
        assert await in_database(sessions.devices_sweep) == 0
        assert await in_database(sessions.devices_sweep) == 0
        await in_database(lambda: age(doubted_at="2020-01-01T00:00:10Z"))
        assert await in_database(sessions.devices_sweep) == 1
        assert await in_database(sessions.devices_sweep) == 0
        device = await in_database(_device)
        assert device.status == "offline"
        seen = {"device_id": device.pk, "session_id": device.session_id}
        assert await in_database(lambda: sessions.device_seen(**seen))
        await _status("online")
        assert not await in_database(lambda: sessions.device_seen(device_id=device.pk, session_id="other"))


async def test_session_survives_a_layer_that_forgot_it(server: WebServer, token: str) -> None:
    """Valkey lost its subscriptions: the session itself lives on."""
    async with raw_agent(server, token) as socket:
        await _ask(socket, HELLO)
        await _answer(socket)
        with redis.Redis.from_url(settings.VALKEY_URL) as valkey:
            valkey.execute_command("CLIENT", "KILL", "TYPE", "pubsub")
        await _ask(socket, {"type": "ping", "at_s": 1})
        assert (await _answer(socket))["type"] == "pong"
        layer = get_channel_layer()
        assert layer is not None
        await layer.group_send(f"none.{secrets.token_hex(4)}", {"type": "nothing"})
