"""The setting REQUIRE_SECOND_FACTOR."""

import re
import time
from io import StringIO
from pathlib import Path

import pytest
from allauth.mfa.models import Authenticator
from allauth.mfa.totp.internal.auth import format_hotp_value, hotp_value
from django.conf import settings as django_settings
from django.contrib.auth.models import User
from django.core.cache import cache
from django.core.management import CommandError, call_command
from django.test import Client
from websockets.exceptions import ConnectionClosed

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.web.live.consumers import CLOSE_STRANGER
from tests.support.live import Follower, connect
from tests.support.people import session_client, token_make
from tests.support.web import in_database, user_make, web_serve

pytestmark = [pytest.mark.django_db(transaction=True), pytest.mark.slow]
PASSWORD = "a long enough secret"
ENROL = "/second-factor/totp/activate/"


@pytest.fixture
def ann(settings) -> User:
    """A superuser with a password, on a portal that requires a second factor."""
    assert settings.REQUIRE_SECOND_FACTOR is False
    settings.REQUIRE_SECOND_FACTOR = True
    cache.clear()
    return User.objects.create_superuser("ann", password=PASSWORD)


def log_in() -> Client:
    client = Client()
    client.post("/login/", {"username": "ann", "password": PASSWORD})
    return client


def code_of(secret: str, steps: int = 0) -> str:
    return format_hotp_value(hotp_value(secret, int(time.time()) // 30 + steps))


def enrol(client: Client) -> str:
    """Follow the portal from any page through the enrolment; return the secret."""
    page = client.get("/jobs/", follow=True)
    if page.wsgi_request.path == "/login/again/":
        page = client.post(page.wsgi_request.get_full_path(), {"password": PASSWORD}, follow=True)
    assert "This portal requires two-factor authentication" in page.text
    assert 'id="page-nav"' not in page.text
    secret = re.findall("<code>([A-Z2-7]{32})</code>", page.text)[0]
    codes = client.post(ENROL, {"code": code_of(secret)}, follow=True)
    assert codes.wsgi_request.path == "/second-factor/recovery-codes/"
    return secret


def test_a_password_alone_leads_only_to_the_enrolment(ann: User) -> None:
    client = log_in()
    for path in ("/", "/admin/", "/tokens/", "/metrics", "/password/", "/login/sso/?process=connect"):
        assert client.get(path).headers["Location"] == ENROL
    assert client.post("/tokens/", {"name": "t", "days": 1}).headers["Location"] == ENROL
    response = client.post("/api/v1/tokens/", {"name": "t", "days": 1}, content_type="application/json")
    assert (response.status_code, "two-factor" in response.json()["detail"]) == (403, True)
    client.post("/logout/")
    assert client.get("/jobs/").headers["Location"].startswith("/login/")


def test_the_enrolment_opens_this_session_and_ends_the_others(ann: User) -> None:
    client, earlier = log_in(), log_in()
    secret = enrol(client)
    assert client.get("/jobs/").status_code == 200
    assert earlier.get("/jobs/").headers["Location"].startswith("/login/")
    later = log_in()
    later.post("/second-factor/authenticate/", {"code": code_of(secret, 1)})
    assert later.get("/jobs/").status_code == 200


def test_tokens_and_accounts_without_a_password_keep_working(ann: User) -> None:
    program = Client(headers={"Authorization": f"Bearer {token_make(ann)}"})
    assert program.get("/api/v1/jobs/").status_code == 200
    assert session_client("viewer").get("/jobs/").status_code == 200


def test_a_user_who_lost_the_factor_enrols_again_after_a_reset(ann: User) -> None:
    lost = log_in()
    enrol(lost)
    call_command("reset_second_factor", "ann", stdout=StringIO())
    assert not Authenticator.objects.exists()
    assert AuditEntry.objects.filter(action="accounts.second_factor_reset", subject="ann").exists()
    enrol(log_in())
    assert lost.get("/jobs/").headers["Location"].startswith("/login/")
    user_make("bob", "viewer")
    for name, message in (("nobody", "no user"), ("bob", "no second factor")):
        with pytest.raises(CommandError, match=message):
            call_command("reset_second_factor", name)


async def test_the_live_stream_needs_the_factor_too(ann: User, tmp_path: Path) -> None:
    name = django_settings.SESSION_COOKIE_NAME
    async with web_serve(tmp_path) as server:
        client = await in_database(log_in)
        url, cookie = f"{server.url}/ws/live/", {"Cookie": f"{name}={client.cookies[name].value}"}
        async with connect(url, additional_headers=cookie) as socket:
            with pytest.raises(ConnectionClosed):
                await socket.recv()
            assert socket.close_code == CLOSE_STRANGER
        await in_database(enrol, client)
        async with connect(
            url, additional_headers={"Cookie": f"{name}={client.cookies[name].value}"}
        ) as socket:
            browser = Follower(socket)
            await browser.subscribe("jobs")
            assert (await browser.frame_of("jobs"))["type"] == "snapshot"
