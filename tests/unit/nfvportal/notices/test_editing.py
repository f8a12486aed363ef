"""Recipients and silences by REST and in the admin; addresses go in and never come out."""

import subprocess
from datetime import timedelta
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Notice, Recipient, Silence
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.support.receivers import Mailbox
from tests.support.receivers import mailbox as mailbox

pytestmark = pytest.mark.django_db(transaction=True)
URL = "/api/v1/notifications/recipients/"
MAIL = "mailtos://noc:hidden-word@mail.example.org?to=noc@example.org"


@pytest.mark.slow
def test_address_and_secret_go_in_and_never_come_out() -> None:
    client = session_client("admin")
    Site.objects.create(name="ulm")
    body = {"name": "noc", "address": MAIL, "sites": ["ulm"], "kinds": ["wan"]}
    made = client.post(URL, body, content_type="application/json")
    assert made.status_code == 201, made.content
    assert (made.json()["service"], made.json()["sites"]) == ("E-Mail", ["ulm"])
    path = f"{URL}{made.json()['id']}/"
    changed = client.patch(
        path, {"delay_s": 5}, content_type="application/json", headers={"If-Match": made.headers["ETag"]}
    )
    assert changed.json()["delay_s"] == 5
    assert Recipient.objects.get().address == MAIL
    seen = (
        made.content
        + changed.content
        + client.get(URL).content
        + str(list(AuditEntry.objects.values())).encode()
    )
    assert b"hidden-word" not in seen
    assert client.delete(path, headers={"If-Match": changed.headers["ETag"]}).status_code == 204
    actions = AuditEntry.objects.order_by("id").values_list("action", flat=True)
    assert list(actions) == [f"notices.recipient_{verb}" for verb in ("create", "update", "delete")]


@pytest.mark.parametrize(
    ("fields", "field", "words"),
    [
        ({}, "address", "is required"),
        ({"address": "nonsense"}, "address", "is neither an Apprise URL"),
        ({"address": "https://hooks.example.org/x"}, "secret", "at least 16 characters"),
        ({"address": "http://169.254.169.254/"}, "address", "internal address"),
        ({"address": MAIL, "kinds": ["wann"]}, "kinds", "must be one of"),
        ({"address": MAIL, "delay_s": 90_000}, "delay_s", "86400"),
    ],
)
def test_what_cannot_be_is_refused_by_name(fields: dict[str, Any], field: str, words: str) -> None:
    answer = session_client("admin").post(URL, {"name": "noc", **fields}, content_type="application/json")
    assert answer.status_code == 400
    assert field in answer.content.decode()
    assert words in answer.content.decode()


def test_the_only_site_of_a_recipient_is_not_deleted_since_it_would_hear_of_all() -> None:
    client = session_client("admin", is_staff=True, is_superuser=True)
    ulm, bonn = Site.objects.create(name="ulm"), Site.objects.create(name="bonn")
    recipient = Recipient.objects.create(name="noc", address=MAIL)
    recipient.sites.set([ulm, bonn])
    both = {"action": "delete_selected", "_selected_action": [ulm.pk, bonn.pk], "post": "yes"}
    assert "recipient noc" in client.post("/admin/inventory/site/", both).content.decode()
    for site, status in ((bonn, 204), (ulm, 400)):
        answer = client.delete(f"/api/v1/inventory/sites/{site.pk}/", headers={"If-Match": "*"})
        assert answer.status_code == status, answer.content
    assert (
        "ulm is the only site of recipient noc, and an empty selection means all" in answer.content.decode()
    )
    assert (
        "recipient noc"
        in client.post(f"/admin/inventory/site/{ulm.pk}/delete/", {"post": "yes"}).content.decode()
    )
    assert list(recipient.sites.all()) == [ulm]


def test_escalation_is_set() -> None:
    recipient = Recipient.objects.create(name="noc", address=MAIL)
    changed = session_client("admin").patch(
        f"{URL}{recipient.pk}/",
        {"only_unacknowledged": True},
        content_type="application/json",
        headers={"If-Match": "*"},
    )
    assert changed.json()["only_unacknowledged"] is Recipient.objects.get().only_untaken is True


def test_silences_end_after_they_start() -> None:
    client, now = session_client("operator"), timezone.now()
    body = {"reason": "new router", "starts_at": now, "ends_at": now + timedelta(hours=1)}
    path = "/api/v1/notifications/maintenance-windows/"
    assert client.post(path, body, content_type="application/json").status_code == 201
    answer = client.post(path, {**body, "ends_at": now}, content_type="application/json")
    assert "must be after the start" in answer.content.decode()
    assert Silence.objects.get().created_by == "session-operator"


def test_operators_plan_maintenance_for_their_sites_alone() -> None:
    client = session_client("operator", name="otto")
    ulm, bonn = Site.objects.create(name="ulm"), Site.objects.create(name="bonn")
    SiteLimit.objects.create(user=User.objects.get(username="otto"), site=ulm)
    body = {"reason": "new router", "starts_at": "2126-01-01T08:00", "ends_at": "2126-01-01T09:00"}
    for site in ({}, {"site": "bonn"}, {"site": bonn.pk}):
        assert client.post("/alarms/silences/", body | site).status_code == 200, "the form says why not"
    for name in (None, "bonn"):
        answer = client.post(
            "/api/v1/notifications/maintenance-windows/",
            body | {"site": name},
            content_type="application/json",
        )
        assert "must be one of the sites that your account is restricted to" in answer.content.decode()
    assert client.post("/alarms/silences/", body | {"site": "ulm", "kinds": ["wan"]}).status_code == 302
    silence = Silence.objects.get()
    assert (silence.site, silence.kinds, silence.created_by) == (ulm, ["wan"], "otto")
    path = f"/alarms/silences/{silence.pk}/"
    client.post(path, body | {"site": "ulm", "reason": "old router"})
    assert "old router (ulm)" in client.get("/alarms/silences/").content.decode()
    Silence.objects.update(site=bonn)
    assert client.post(path, {"delete": ""}).status_code == 404
    Silence.objects.update(site=ulm)
    assert client.post(path, {"delete": ""}).status_code == 302
    actions = AuditEntry.objects.order_by("id").values_list("action", flat=True)
    assert list(actions) == [f"notices.silence_{verb}" for verb in ("create", "update", "delete")]


@pytest.mark.slow
def test_admin_saves_and_waits_for_the_test(
    admin_client: Client, mailbox: Mailbox, celery_worker_process: "subprocess.Popen[bytes]"
) -> None:
    form = FormPage(admin_client, admin_client.get("/admin/notices/recipient/add/")["Location"])
    form.save(name="noc", address=mailbox.address, sends_test="on")
    assert "The test notification was delivered to mailto://127.0.0.1" in admin_client.get(form.location).text
    assert mailbox.mails[0]["Subject"] == "Test notification from nfvportal"
    mailbox.refusals = ["550 nobody here"]
    form = FormPage(admin_client, f"/config/objects/recipients/{Recipient.objects.get().pk}/")
    assert "The test notification failed" in form.save(sends_test="on").load().page
    assert Notice.objects.filter(retry_at=None).count() == 2
    assert "is neither an Apprise URL" in form.send(address="nonsense").errors


@pytest.mark.slow
@pytest.mark.parametrize(
    "address", ["json://noc:word@example.org/CANARY", "json://CANARY@example.org/?a=CANARY"]
)
def test_a_token_in_the_path_or_the_user_is_not_shown(address: str) -> None:
    body = {"name": "noc", "address": address}
    made = session_client("admin").post(URL, body, content_type="application/json")
    assert made.json()["address_shown"] == "json://example.org"
    assert "CANARY" not in str(list(AuditEntry.objects.values()))
