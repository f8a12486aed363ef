"""Whatever somebody changes in the admin is in the audit log, and secrets are not."""

import json
from typing import Any

import pytest
from django.contrib import admin
from django.contrib.auth.models import Group, User
from django.forms import MultiWidget
from django.test import Client

from apps.chains.models import NfType
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.accounts.models import ApiToken
from nfvportal.portal.accounts.read_only import ReadOnlyAdmin
from nfvportal.portal.accounts.services import api_token_authenticate, api_token_create
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link, Site
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
PASSWORD = "quite a new secret"
NEW_USER = {"password1": PASSWORD, "password2": PASSWORD, "usable_password": "true"}
# Model -> a row that may go, a field to change, what it becomes, and what only its form for new ones asks for.
CASES: dict[str, tuple[Any, str, str, dict[str, str]]] = {
    "auth.user": (lambda: user_make("ann", "viewer"), "first_name", "Ann", NEW_USER),
    "auth.group": (lambda: Group.objects.create(name="night shift"), "name", "day shift", {}),
    "inventory.site": (lambda: Site.objects.create(name="new"), "title", "New", {"name": "new"}),
    "inventory.device": (lambda: _device(), "note", "in the cellar", {}),
    "inventory.interface": (lambda: _interface(_device()), "addresses", "10.9.0.1/24", {}),
    "inventory.link": (lambda: _link(), "provider", "Other", {}),
    "wan.sitepair": (lambda: SitePair.objects.get(), "probe_multiplier", "9", {}),
    "chains.nftype": (lambda: _nf_type(), "title", "Other", {"slug": "mine"}),
}

ONLY_DELETED = {"mfa.authenticator", "socialaccount.socialaccount"}  # see test_single_sign_on


def _interface(device: Device) -> Interface:
    return Interface.objects.create(device=device, name="lan9")


def _device() -> Device:
    return Device.objects.create(site=Site.objects.get(name="hq"), name="plain", kind="host")


def _link() -> Link:
    ends = [_interface(device) for device in Device.objects.all()[:2]]
    return Link.objects.create(name="spare", kind="lan", a=ends[0], b=ends[1], capacity_bps=1)


def _nf_type() -> NfType:
    row = NfType.objects.get(slug="monitor")
    row.pk, row.slug, row.is_builtin = None, "mine", False
    row.save()
    return row


@pytest.fixture
def client(pair: SitePair) -> Client:
    """A superuser in a portal with a site pair."""
    return session_client("admin", name="root", is_staff=True, is_superuser=True)


def _typed(answer: Any) -> dict[str, Any]:
    """Return what a browser would send of a form that nobody touched."""
    formsets = [inline.formset for inline in answer.context["inline_admin_formsets"]]
    forms = [answer.context["adminform"].form]
    for formset in formsets:
        forms += [formset.management_form, *formset.forms]
    typed = {}
    for form in forms:
        for field in form:
            value, widget = field.value(), field.field.widget
            if isinstance(widget, MultiWidget):
                parts = widget.decompress(value)
                typed |= {f"{field.html_name}_{index}": part for index, part in enumerate(parts) if part}
            elif value is not None and value is not False:
                typed[field.html_name] = value
    return typed


def _last_entry(model: str) -> AuditEntry:
    entry = AuditEntry.objects.exclude(action="accounts.tokens_end").latest("id")
    assert entry.actor == "root", model
    return entry


def test_every_table_that_can_be_changed_has_a_case() -> None:
    pages = admin.site._registry.items()
    changed = {model._meta.label_lower for model, page in pages if not isinstance(page, ReadOnlyAdmin)}
    assert changed == set(CASES) | ONLY_DELETED | {
        "cluster.cluster",
        "notices.recipient",
    }  # see test_admin.py


@pytest.mark.slow
@pytest.mark.parametrize("model", CASES)
def test_change_delete_and_create_are_audited(model: str, client: Client) -> None:
    make, field, value, for_new = CASES[model]
    row, path = make(), f"/admin/{model.replace('.', '/')}/"
    typed = _typed(client.get(f"{path}{row.pk}/change/")) | {field: value}
    answer = client.post(f"{path}{row.pk}/change/", typed)
    assert answer.status_code == 302, answer.context["errors"]
    entry = _last_entry(model)
    assert entry.action.endswith("_update")
    assert value in str(entry.after[field])
    assert value not in str(entry.before[field])

    assert client.post(f"{path}{row.pk}/delete/", {"post": "yes"}).status_code == 302
    assert _last_entry(model).action.endswith("_delete")
    assert not type(row).objects.filter(pk=row.pk).exists()

    answer = client.post(f"{path}add/", _as_new(typed) | for_new)
    assert answer.status_code == 302, answer.context["errors"]
    assert _last_entry(model).action.endswith("_create")
    assert PASSWORD not in str(list(AuditEntry.objects.values()))


def test_what_a_service_refuses_is_shown_at_its_field(client: Client) -> None:
    first, second = Link.objects.filter(a__device__name="gw-a", b__device__name="gw-b")[:2]
    Link.objects.filter(pk=first.pk).update(tunnel_port=40001)
    path, count = f"/admin/inventory/link/{second.pk}/change/", AuditEntry.objects.count()
    answer = client.post(path, _typed(client.get(path)) | {"tunnel_port": 40001})
    assert first.name in answer.context["adminform"].form.errors["tunnel_port"][0]
    assert (Link.objects.get(pk=second.pk).tunnel_port, AuditEntry.objects.count()) == (None, count)


def _as_new(typed: dict[str, Any]) -> dict[str, Any]:
    """Return what was typed without what refers to rows that went."""
    gone = ("-id", "-device", "-pair", "-home")
    return {
        name: 0 if name.endswith("INITIAL_FORMS") else value
        for name, value in typed.items()
        if not name.endswith(gone)
    }


def test_interfaces_within_their_device_are_audited_and_computed(client: Client) -> None:
    path = f"/admin/inventory/device/{Device.objects.get(name='gw-a').pk}/change/"
    typed = _typed(client.get(path))
    count = int(typed["interfaces-TOTAL_FORMS"])
    new = {f"interfaces-{count}-name": "lan9", f"interfaces-{count}-device": typed["interfaces-0-device"]}
    changed = {"interfaces-TOTAL_FORMS": count + 1, "interfaces-0-mac": "02:00:00:00:00:09"}
    before = AuditEntry.objects.count()
    answer = client.post(path, typed | new | changed)
    assert answer.status_code == 302, answer.context["errors"]
    actions = AuditEntry.objects.order_by("id").values_list("actor", "action")[before:]
    assert set(actions) == {("root", "inventory.interface_update"), ("root", "inventory.interface_create")}
    added = Interface.objects.get(name="lan9")
    typed = _typed(client.get(path))
    index = next(
        name.split("-")[1] for name, value in typed.items() if name.endswith("-id") and value == added.pk
    )
    assert client.post(path, typed | {f"interfaces-{index}-DELETE": "on"}).status_code == 302
    assert _last_entry("interface").action == "inventory.interface_delete"
    assert not Interface.objects.filter(name="lan9").exists()


@pytest.mark.parametrize(
    ("change", "ends"),
    [({"groups": "viewer"}, True), ({"groups": ""}, True), ({"is_active": ""}, True), ({"groups": "admin"}, False),
     ({"last_name": "Other"}, False)],
)  # fmt: skip
def test_who_loses_a_role_loses_the_tokens(client: Client, change: dict[str, str], ends: bool) -> None:
    user = user_make("ann", "operator")
    _, raw = api_token_create(user=user, name="x", days=1, can_write=True)
    path = f"/admin/auth/user/{user.pk}/change/"
    typed = _typed(client.get(path)) | change
    typed["groups"] = [Group.objects.get(name=change.get("groups", "operator")).pk] if typed["groups"] else []
    assert client.post(path, typed).status_code == 302
    assert (api_token_authenticate(raw) is None) is ends
    User.objects.update(is_active=True)
    assert ApiToken.objects.filter(revoked_at=None).exists() is not ends, (
        "it stays ended when the role comes back"
    )


def test_limits_to_sites_are_audited_and_protect_their_sites(client: Client) -> None:
    user, site = user_make("ann", "operator"), Site.objects.create(name="ours")
    path = f"/admin/auth/user/{user.pk}/change/"
    typed = _typed(client.get(path)) | {"site_limits-TOTAL_FORMS": 1, "site_limits-0-site": site.pk}
    assert client.post(path, typed).status_code == 302
    entry = _last_entry("auth.user")
    assert (entry.before["sites"], entry.after["sites"]) == ([], ["ours"])
    assert sites_of(User.objects.get(pk=user.pk)) == {site.pk}
    client.post(f"/admin/inventory/site/{site.pk}/delete/", {"post": "yes"})
    assert Site.objects.filter(pk=site.pk).exists(), "else ann would see everything"


def test_roles_keep_their_names(client: Client) -> None:
    path = f"/admin/auth/group/{Group.objects.get(name='operator').pk}/"
    client.post(f"{path}change/", {"name": "other"})
    assert client.post(f"{path}delete/", {"post": "yes"}).status_code == 403
    assert Group.objects.filter(name="operator").exists()


def test_desired_states_show_no_secrets(client: Client) -> None:
    marked_reconcile()
    state = DesiredState.objects.get(device__name="gw-a", role="wan.gateway")
    assert state.spec is not None
    keys = {pair["probe"]["key"] for pair in state.spec["pairs"]}
    assert all(len(key) > 20 for key in keys)
    pages = [
        client.get(path).content.decode()
        for path in (
            f"/admin/inventory/desiredstate/{state.pk}/change/",
            f"/devices/{state.device_id}/",
            f"/api/v1/inventory/devices/{state.device_id}/desired-states/",
        )
    ]
    assert "interval_ms" in pages[0]
    assert not [key for key in keys for page in pages if key in page]


def test_secrets_within_what_is_audited_are_kept_as_a_word(client: Client) -> None:
    nf = {"name": "vpn", "type": "vpn", "params": {"key": "a very secret sentence"}}
    body = {"name": "sealed", "rate_pps": 10, "nfs": [nf]}
    answer = client.post("/api/v1/chains/chains/", json.dumps(body), content_type="application/json")
    assert answer.status_code == 201, answer.content
    entry = AuditEntry.objects.get(action="chains.chain_create", subject="sealed")
    assert entry.after["nfs"][0]["params"]["key"] == "secret"
