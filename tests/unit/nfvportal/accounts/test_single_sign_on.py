"""Single sign-on against a real OpenID provider on loopback, and second factors."""

import json
import re
import runpy
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

import flask
import oidc_provider_mock
import pytest
from allauth.mfa.models import Authenticator
from allauth.mfa.totp.internal.auth import format_hotp_value, hotp_value, yield_hotp_counters_from_time
from django.contrib.auth.models import User
from django.core.cache import cache
from django.db import connection
from django.test import Client

from nfvportal.portal.accounts.access import Role, role_of
from nfvportal.portal.accounts.services import api_token_authenticate, api_token_create
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import DeviceMark
from tests.bed.laptops import downloaded
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.support.web import user_make
from tests.unit.wan.office import office_add, own_spec
from tests.unit.wan.shop_lan import post

pytestmark = [
    pytest.mark.django_db,
    pytest.mark.filterwarnings("ignore:get_jwt_config"),
]  # the provider's own
PASSWORD = "a long enough secret"


@pytest.fixture(scope="module")
def provider() -> Iterator[str]:
    """A provider that lets in whoever says a name; what it tells of them is set by ``_person``."""
    with oidc_provider_mock.run_server_in_thread() as server:
        yield f"http://localhost:{server.server_port}"


@pytest.fixture(autouse=True)
def _portal(provider: str, settings: Any) -> None:
    cache.clear()
    app = {"provider_id": "sso", "name": "Example login", "client_id": "portal", "secret": "s"}
    app["settings"] = {"server_url": provider}  # type: ignore[assignment]
    settings.SOCIALACCOUNT_PROVIDERS = {"openid_connect": {"OAUTH_PKCE_ENABLED": True, "APPS": [app]}}
    settings.OIDC_URL, settings.OIDC_NAME = provider, "Example login"


def _person(provider: str, name: str = "ann", **claims: Any) -> None:
    body = json.dumps({"preferred_username": name, "email": f"{name}@example.net", **claims}).encode()
    request = urllib.request.Request(f"{provider}/users/{name}", body, {"Content-Type": "application/json"})
    request.method = "PUT"
    urllib.request.urlopen(request).close()


class _Stay(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *args: Any, **kwargs: Any) -> None:
        """Let the test go where the provider sends the browser."""


def _log_in(client: Client, name: str = "ann", query: str = "") -> Any:
    """Do what a browser does: from the portal to the provider's form, and back with its code."""
    away = client.get(f"/login/sso/{query}")
    assert away.status_code == 302
    fields = urllib.parse.urlencode({"sub": name}).encode()
    with pytest.raises(urllib.error.HTTPError) as sent:
        urllib.request.build_opener(_Stay).open(away.headers["Location"], fields)
    assert sent.value.status == 302
    return client.get(sent.value.headers["Location"].replace("http://testserver", ""))


def test_new_people_come_with_the_default_role(provider: str, settings: Any) -> None:
    _person(provider)
    client = Client()
    assert "Log in with Example login" in client.get("/login/").content.decode()
    answer = _log_in(client, query="?next=/jobs/")
    assert (answer.status_code, answer.headers["Location"]) == (302, "/jobs/")
    assert client.get("/jobs/").status_code == 403, "no role by default"
    user = User.objects.get(username="ann")
    assert (user.email, user.has_usable_password()) == ("ann@example.net", False)

    settings.OIDC_DEFAULT_ROLE = "viewer"
    _person(provider, "bob")
    client = Client()
    _log_in(client, "bob")
    assert client.get("/jobs/").status_code == 200
    assert role_of(User.objects.get(username="bob")) is Role.VIEWER
    assert AuditEntry.objects.filter(action="accounts.user_create", subject="bob").exists()


def test_people_without_a_name_go_by_their_address(provider: str, settings: Any) -> None:
    _person(provider, "carl", preferred_username="")
    _log_in(Client(), "carl")
    assert User.objects.filter(username="carl@example.net").exists()


def test_roles_follow_the_claim_at_each_login(provider: str, settings: Any) -> None:
    settings.OIDC_ROLE_CLAIM, settings.OIDC_ROLES = "groups", "net-ops=operator, net-admins=admin"
    _person(provider, groups=["staff", "net-ops", "net-admins"])
    _log_in(Client())
    user = User.objects.get(username="ann")
    assert role_of(user) is Role.ADMIN
    _, raw = api_token_create(user=user, name="x", days=1, can_write=True)
    _person(provider, groups=["net-ops"])
    _log_in(Client())
    assert role_of(User.objects.get(username="ann")) is Role.OPERATOR
    assert api_token_authenticate(raw) is None
    _person(provider, groups=[])
    client = Client()
    _log_in(client)
    assert client.get("/jobs/").status_code == 403


@pytest.fixture
def sends(provider: str, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Sets the claims of ann's ID token and of her userinfo response separately, as real providers do."""
    _person(provider)

    def claims_set(id_token: dict[str, Any], userinfo: dict[str, Any]) -> None:
        monkeypatch.setattr(
            "oidc_provider_mock._app._user_claims_for_scope",
            lambda user, scope: {
                "sub": "ann",
                **(userinfo if flask.request.path == "/userinfo" else id_token),
            },
        )

    return claims_set


NAME = {"preferred_username": "ann"}
OVERAGE = {
    "_claim_names": {"groups": "src1"},
    "_claim_sources": {"src1": {"endpoint": "https://example.org"}},
}


@pytest.mark.parametrize("claim", ["preferred_username", "email", "upn"])
def test_entra_id_names_the_user_in_the_id_token_only(sends: Any, claim: str) -> None:
    sends({claim: "ann@example.net"}, {"name": "Ann Lee"})
    assert _log_in(Client()).status_code == 302
    user = User.objects.get()
    assert (user.username, user.first_name) == ("ann@example.net", "Ann")
    assert user.email == ("ann@example.net" if claim == "email" else "")


@pytest.mark.parametrize(
    ("claim", "id_token", "userinfo"),
    [
        ("realm_access.roles", {"realm_access": {"roles": ["offline_access", "operator"]}}, {}),
        ("realm_access.roles", {"realm_access": {"roles": ["operator"]}}, {"realm_access": {}}),
        (
            "resource_access.noc.example.roles",
            {},
            {"resource_access": {"noc.example": {"roles": ["operator"]}}},
        ),
        ("https://example.net/roles", {"https://example.net/roles": "operator"}, {}),
        ("groups", {"groups": ["operator"]}, {"groups": None}),
        ("groups", {}, {"groups": ["operator"]}),
        ("roles", {"roles": ["operator"], **OVERAGE}, {}),
        ("roles", {"roles": {"operator": {"1": "example.net"}}}, {}),
    ],
)
def test_the_role_claim_is_found(sends: Any, settings: Any, claim: str, id_token: Any, userinfo: Any) -> None:
    settings.OIDC_ROLE_CLAIM = claim
    sends(id_token, {**NAME, **userinfo})
    _log_in(Client())
    assert role_of(User.objects.get()) is Role.OPERATOR


@pytest.mark.parametrize("marker", [OVERAGE, {"hasgroups": True}])
def test_a_groups_overage_admits_nobody_and_changes_no_role(sends: Any, settings: Any, marker: Any) -> None:
    settings.OIDC_ROLE_CLAIM, settings.OIDC_DEFAULT_ROLE = "groups", "viewer"
    sends(marker, NAME)
    assert "too many groups" in _log_in(Client()).text
    assert not User.objects.exists()
    sends({"groups": ["admin"]}, NAME)
    _log_in(Client())
    sends(marker, NAME)
    client = Client()
    assert _log_in(client).status_code == 403
    assert client.get("/jobs/").status_code == 302
    assert role_of(User.objects.get()) is Role.ADMIN


def test_a_missing_role_claim_is_named_and_takes_the_role_away(sends: Any, settings: Any) -> None:
    settings.OIDC_ROLE_CLAIM = "groups"
    sends({"groups": ["admin"]}, NAME)
    _log_in(Client())
    sends({}, NAME)
    client = Client()
    response = _log_in(client)
    assert (response.status_code, "no claim <code>groups</code>" in response.text) == (403, True)
    assert client.get("/jobs/").status_code == 302
    assert role_of(User.objects.get()) is None
    # Providers omit the claim for a user without groups.
    settings.OIDC_DEFAULT_ROLE = "viewer"
    assert _log_in(Client()).status_code == 302
    assert role_of(User.objects.get()) is Role.VIEWER
    settings.OIDC_DEFAULT_ROLE = ""
    User.objects.update(is_superuser=True)
    assert _log_in(Client()).status_code == 302, "a superuser's role does not come from the provider"


def test_userinfo_about_another_user_is_rejected(sends: Any) -> None:
    sends({}, {**NAME, "sub": "bob"})
    assert "different users" in _log_in(Client()).text
    assert not User.objects.exists()


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("", "email openid profile"),
        ("openid groups", "groups openid"),
        ("email, groups", "email groups openid"),
    ],
)
def test_scopes_are_configurable(
    provider: str, settings: Any, monkeypatch: pytest.MonkeyPatch, given: str, expected: str
) -> None:
    monkeypatch.setenv("OIDC_URL", provider)
    monkeypatch.setenv("OIDC_SCOPES", given)
    settings.SOCIALACCOUNT_PROVIDERS = runpy.run_path("nfvportal/settings.py")["SOCIALACCOUNT_PROVIDERS"]
    client = Client()
    query = urllib.parse.parse_qs(urllib.parse.urlsplit(client.get("/login/sso/").headers["Location"]).query)
    assert sorted(query["scope"][0].split()) == expected.split()
    rejected = client.get("/login/sso/callback/", {"error": "invalid_scope", "state": query["state"][0]})
    assert "oidc_scopes" in rejected.text


def test_names_that_are_taken_are_connected_by_their_person_only(provider: str) -> None:
    user = user_make("ann", "admin")
    user.set_password(PASSWORD)
    user.save()
    _person(provider)
    stranger = Client()
    answer = _log_in(stranger)
    assert (answer.status_code, "already exists" in answer.content.decode()) == (403, True)
    assert stranger.get("/jobs/").status_code == 302

    person = Client()
    person.post("/login/", {"username": "ann", "password": PASSWORD})
    answer = _log_in(person, query="?process=connect")
    assert answer.headers["Location"].startswith("/login/again/"), "the password is asked again"
    answer = person.post(answer.headers["Location"], {"password": PASSWORD})
    assert answer.headers["Location"] == "/second-factor/"
    assert "You can log in with this provider" in person.get("/second-factor/").content.decode()
    again = Client()
    _log_in(again)
    assert again.get("/audit/").status_code == 200
    assert User.objects.count() == 1


def test_who_was_switched_off_stays_out(provider: str) -> None:
    _person(provider)
    _log_in(Client())
    User.objects.update(is_active=False)
    client = Client()
    assert _log_in(client).status_code == 403
    assert client.get("/jobs/").status_code == 302


def test_a_wrong_answer_of_the_provider_opens_nothing(provider: str) -> None:
    client = Client()
    client.get("/login/sso/")
    answer = client.get("/login/sso/callback/?code=guessed&state=guessed")
    assert (answer.status_code, "rejected the login" in answer.content.decode()) == (401, True)
    assert client.get("/jobs/").status_code == 302


def test_without_a_provider_there_is_none(settings: Any) -> None:
    settings.SOCIALACCOUNT_PROVIDERS, settings.OIDC_URL = {}, ""
    assert "/login/sso/" not in Client().get("/login/").content.decode()
    assert Client().get("/login/sso/").status_code == 404


def _code(secret: str, step: int = 0) -> str:
    """The code of this period or the next. That of the previous one could expire before it is checked."""
    return format_hotp_value(hotp_value(secret, list(yield_hotp_counters_from_time())[1 + step]))


@pytest.fixture
def secret(django_capture_on_commit_callbacks: Any) -> str:
    """The secret of a second factor that a person switched on; the answers on the way are checked."""
    user = user_make("ann", "viewer")
    user.set_password(PASSWORD)
    user.save()
    client = Client()
    client.post("/login/", {"username": "ann", "password": PASSWORD})
    again = client.get("/second-factor/totp/activate/")
    assert again.headers["Location"].startswith("/login/again/")
    activate = client.post(again.headers["Location"], {"password": PASSWORD}).headers["Location"]
    page = client.get(activate).content.decode()
    found = re.search("<code>([A-Z2-7]{32})</code>", page)
    assert found
    assert client.post(activate, {"code": "000000"}).status_code == 200
    with django_capture_on_commit_callbacks(execute=True):
        assert client.post(activate, {"code": _code(found[1])}).status_code == 302
    return found[1]


@pytest.mark.parametrize("door", ["/login/", "/admin/login/"])
def test_password_alone_opens_no_door_any_more(secret: str, door: str) -> None:
    client = Client()
    answer = client.post(door, {"username": "ann", "password": PASSWORD, "next": "/jobs/"})
    assert answer.headers["Location"] == "/second-factor/authenticate/"
    assert client.get("/jobs/").status_code == 302
    assert client.post("/second-factor/authenticate/", {"code": "000000"}).status_code == 200
    answer = client.post("/second-factor/authenticate/", {"code": _code(secret, 1)})
    assert answer.headers["Location"] == "/jobs/"
    assert client.get("/jobs/").status_code == 200


def test_recovery_codes_open_once(secret: str) -> None:
    codes = Authenticator.objects.get(type="recovery_codes").wrap().get_unused_codes()
    assert len(codes) == 10
    for expected in (302, 200):
        client = Client()
        client.post("/login/", {"username": "ann", "password": PASSWORD})
        assert client.post("/second-factor/authenticate/", {"code": codes[0]}).status_code == expected


def test_secrets_are_sealed_and_changes_audited(secret: str) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT data::text FROM mfa_authenticator")
        stored = str(cursor.fetchall())
    assert secret not in stored
    assert AuditEntry.objects.filter(actor="ann", action="accounts.totp_activated").exists()
    root = session_client("admin", name="root", is_staff=True, is_superuser=True)
    for row in Authenticator.objects.all():
        assert root.post(f"/admin/mfa/authenticator/{row.pk}/delete/", {"post": "yes"}).status_code == 302
    assert AuditEntry.objects.filter(actor="root", action="accounts.authenticator_delete").count() == 2
    client = Client()
    client.post("/login/", {"username": "ann", "password": PASSWORD})
    assert client.get("/jobs/").status_code == 200, "an administrator let the person in again"


@pytest.mark.parametrize(
    "path", ["signup", "password/reset", "login/signup", "second-factor/signup", "email"]
)
def test_nobody_signs_up(path: str) -> None:
    assert Client().get(f"/{path}/").status_code == 404


def test_a_member_adds_a_vpn_device_that_follows_the_providers_groups(provider: str, settings: Any) -> None:
    settings.OIDC_ROLE_CLAIM, settings.OIDC_ROLES = "groups", "Staff=member"
    admin, client = session_client("admin"), Client()
    office_add(admin, "paris", 11)
    FormPage(admin, "/wan/gateways/paris-gw/remote-access/").save()
    post(admin, "people-groups", name="sales", sso_group="Sales")
    post(admin, "zone-policies", name="people", rules=["allow group:sales to network:lan"])
    post(admin, "lan-settings", gateway="paris-gw", zone_policy="people")
    _person(provider, groups=["Staff", "Sales"])
    _log_in(client)
    assert client.get("/").headers["Location"] == "/wan/my-devices/"
    assert "Address = 10.240.0.2/32" in downloaded(
        client.post("/wan/my-devices/", {"name": "phone", "site": "paris-gw"}).text
    )
    assert own_spec().lan.people == {"group:sales": ("10.240.0.2/32",)}
    _person(provider, groups=["Staff"])
    DeviceMark.objects.all().delete()
    _log_in(Client())
    assert (own_spec().lan.people, DeviceMark.objects.exists()) == ({"group:sales": ()}, True)
