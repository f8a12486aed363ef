"""Who may follow which live topic, asked over the real websocket; every topic and every socket has a row here."""

import asyncio
import json
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from django.conf import settings
from django.test import Client
from websockets.exceptions import ConnectionClosed

from apps.chains.formats.definition import definition_parse
from apps.chains.models import Chain
from apps.mptcp.models import AssociationDomain, Connection
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.accounts.access import RANK, Role
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.web.live.topics import TOPICS
from nfvportal.routing import websocket_urlpatterns
from tests.support.live import Follower, connect, follow
from tests.support.people import session_client, token_make
from tests.support.waiting import PATIENCE_S
from tests.support.web import WebServer, in_database, user_make, web_serve

pytestmark = pytest.mark.django_db(transaction=True)

TOPIC_ROLES = {
    "wan": Role.VIEWER,
    "wan_list": Role.VIEWER,
    "wan_pair": Role.VIEWER,
    "chains": Role.VIEWER,
    "chain": Role.VIEWER,
    "mptcp": Role.VIEWER,
    "mptcp_connection": Role.VIEWER,
    "clusters": Role.VIEWER,
    "devices": Role.VIEWER,
    "alarms": Role.VIEWER,
    "events": Role.VIEWER,
    "automation": Role.VIEWER,
    "jobs": Role.VIEWER,
    "job": Role.VIEWER,
}
# What people may follow who are limited to some sites.
BY_SITE = {"wan", "wan_list", "wan_pair", "devices", "alarms", "events"}
SOCKETS = {"ws/live/", "ws/agent/"}


def test_every_topic_and_every_socket_has_a_row() -> None:
    assert {name: topic.min_role for name, topic in TOPICS.items()} == TOPIC_ROLES
    assert {name for name, topic in TOPICS.items() if topic.by_site} == BY_SITE
    assert {str(pattern.pattern) for pattern in websocket_urlpatterns} == SOCKETS


@pytest_asyncio.fixture
async def server(tmp_path: Path) -> AsyncIterator[WebServer]:
    async with web_serve(tmp_path) as web:
        yield web


def _cookie(client: Client) -> dict[str, str]:
    return {"Cookie": f"{settings.SESSION_COOKIE_NAME}={client.cookies[settings.SESSION_COOKIE_NAME].value}"}


def _credentials(kind: str, role: str | None) -> dict[str, str]:
    if kind == "session":
        return _cookie(session_client(role))
    return {"Authorization": f"Bearer {token_make(user_make('program', role), state=kind)}"}


def _connection_key() -> str:
    domain = AssociationDomain.objects.create(site=Site.objects.create(name="asked-for"))
    row = Connection.objects.create(
        domain=domain, engine_id=1, confidence=1.0, is_blockable=True, first_s=1.0, last_s=2.0
    )
    return str(row.pk)


def _pair_name() -> str:
    site = Site.objects.create(name="two-gateways")
    gateways = [Device.objects.create(site=site, name=name, kind="gateway") for name in ("gw-x", "gw-y")]
    return SitePair.objects.create(name="asked-for", gateway_a=gateways[0], gateway_b=gateways[1]).name


async def _answers(server: WebServer, headers: dict[str, str]) -> dict[str, str]:
    """Return topic -> type of the answer, ``snapshot`` or the error's code."""
    job = await in_database(lambda: Job.objects.create(kind="lab.fault", params={}))
    body = {"name": "asked-for", "rate_pps": 10, "nfs": [{"name": "monitor", "type": "monitor"}]}
    await in_database(lambda: Chain.objects.create(name="asked-for", definition=definition_parse(body)))
    keys = {"job": str(job.pk), "chain": "asked-for", "mptcp_connection": await in_database(_connection_key)}
    keys["wan_pair"] = await in_database(_pair_name)
    answers = {}
    async with connect(f"{server.url}/ws/live/", additional_headers=headers) as socket:
        browser = Follower(socket)
        for name, topic in TOPICS.items():
            full_name = f"{name}:{keys[name]}" if topic.has_key else name
            await browser.subscribe(full_name)
            frame = await browser.frame_of(full_name)
            answers[name] = frame.get("code", frame["type"])
    return answers


@pytest.mark.parametrize("kind", ["session", "active"])
@pytest.mark.parametrize("role", [each for each in Role if each != Role.MEMBER])
async def test_roles_follow_what_they_may(server: WebServer, kind: str, role: Role) -> None:
    headers = await in_database(_credentials, kind, role.value)
    expected = {
        name: "snapshot" if RANK[role] >= RANK[minimum] else "forbidden"
        for name, minimum in TOPIC_ROLES.items()
    }
    assert await _answers(server, headers) == expected


@pytest.mark.parametrize(
    ("kind", "role", "code"),
    [("session", "member", 4403), ("active", "member", 4403),
     ("session", None, 4403), ("active", None, 4403), ("expired", "admin", 4401), ("revoked", "admin", 4401),
     ("unknown", "admin", 4401), ("none", None, 4401)],
)  # fmt: skip
async def test_the_rest_follows_nothing(server: WebServer, kind: str, role: str | None, code: int) -> None:
    headers = {} if kind == "none" else await in_database(_credentials, kind, role)
    with pytest.raises(ConnectionClosed) as closed:
        await _answers(server, headers)
    assert closed.value.rcvd is not None
    assert closed.value.rcvd.code == code


def _limited(role: str = "viewer") -> str:
    """Return the token of a new person who is limited to a new site with one device."""
    user = user_make("limited", role)
    site = Site.objects.create(name="ours")
    Device.objects.create(site=site, name="our-gw", kind="gateway")
    SiteLimit.objects.create(user=user, site=site)
    return token_make(user)


async def test_people_limited_to_sites_follow_only_what_is_sorted_by_them(server: WebServer) -> None:
    headers = {"Authorization": f"Bearer {await in_database(_limited, 'admin')}"}
    expected = {name: "snapshot" if name in BY_SITE else "forbidden" for name in TOPICS}
    assert await _answers(server, headers) == expected | {"wan_pair": "not_found"}


async def test_events_of_other_sites_reach_nobody_who_is_limited(server: WebServer) -> None:
    def happen(device: str) -> None:
        row = Device.objects.get(name=device)
        event_publish(
            type="test.happened",
            at_s=1.0,
            severity="info",
            subject=f"about {device}",
            data={},
            device_id=row.pk,
        )

    token = await in_database(_limited)
    await in_database(_pair_name)
    async with follow(server, token) as browser:
        assert (await browser.snapshot("events"))["data"] == {"events": []}
        frames = []
        for device in ("gw-x", "our-gw", "gw-x"):
            await in_database(happen, device)
        async with asyncio.timeout(PATIENCE_S):
            while "our-gw" not in str(frames):
                frames.append(json.loads(await browser.socket.recv()))
        assert {frame["type"] for frame in frames} <= {"snapshot", "ping"}
        assert "gw-x" not in str(frames)


async def test_a_person_cannot_pose_as_a_device(server: WebServer) -> None:
    headers = await in_database(_credentials, "active", "admin")
    async with connect(f"{server.url}/ws/agent/", additional_headers=headers) as socket:
        refusal = await socket.recv()
        with pytest.raises(ConnectionClosed):
            await socket.recv()
    assert '"type":"refused"' in str(refusal).replace(" ", "")
