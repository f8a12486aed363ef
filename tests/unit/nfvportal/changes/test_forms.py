"""Conflicts, expired sessions, previews and renames."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from django.contrib.auth.models import User
from django.db import connection, transaction
from django.test import Client

from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.config.changes import edits
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.section import object_url
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.models import Link
from nfvportal.portal.notices.models import Recipient
from tests.support.configuration import apply, exported
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.nfvportal.changes.edit_pages import SHOP, revert_page
from tests.unit.wan.shop_lan import GUESTS, add, device, lan_of

pytestmark = pytest.mark.slow


def test_two_users_add_a_rule_each(admin, policy):
    first, second = (FormPage(admin, f"{SHOP}/policies/{policy.pk}/") for _ in range(2))
    first.add_row("rules", "deny", "any", "internet", "tcp:25").save()
    assert "their changes and yours" in second.add_row("rules", "allow", "any", "sites").send().errors
    assert "Unknown: The agent of depot-gw is offline" in second.send().text
    second.confirm()
    assert list(map(str, lan_of().rules))[1:] == ["deny any to internet tcp:25", "allow any to sites"]


def test_two_users_create_the_same_settings(admin):
    first, second = (FormPage(admin, f"{SHOP}/settings/dns/") for _ in range(2))
    first.save(domain="shop.test")
    second.save(name_servers="10.20.0.53")
    assert (lan_of().dns.domain, lan_of().dns.servers) == ("shop.test", ("10.20.0.53",))


def test_a_guided_form_merges_too(admin):
    FormPage(admin, "/chains/classifiers/add/").send(
        site="shop", name="shop-gw", mode="routed", lan_interface="lan0"
    )
    first, second = (FormPage(admin, f"/chains/classifiers/{device().pk}/") for _ in range(2))
    first.add_row("variables", "lan", "10.11.1.0/24").send(offloads_flows=[], skipped_networks="lan")
    second.send(on_failure="open")
    FormPage(admin, f"{SHOP}/networks/{LanNetwork.objects.get().pk}/").save(name="staff")
    expected = {
        "variables": {"lan": "10.11.1.0/24"},
        "offloads_flows": False,
        "on_failure": "open",
        "skipped_networks": ["staff"],
    }
    assert expected.items() <= exported("chains.attachment_points")[0].items()


def test_a_confirmation_is_for_what_was_shown(admin):
    page = FormPage(admin, f"{SHOP}/networks/{LanNetwork.objects.get().pk}/").send(lease_minutes="1h")
    page.values["zone"] = "isolated"
    assert "differ from those that you confirmed" in page.confirm().text
    assert LanNetwork.objects.get().lease_minutes == 720


def test_input_survives_a_new_csrf_token_but_not_for_another_user(admin):
    client, user = Client(enforce_csrf_checks=True), User.objects.get()
    client.force_login(user)
    page = FormPage(client, f"{SHOP}/settings/dns/")
    assert page.send(domain="typed", csrfmiddlewaretoken="x" * 32).load().values["domain"] == ["typed"]
    assert lan_of().dns.domain == "lan"
    client.logout()
    page.send()
    client.force_login(User.objects.create_superuser("other"))
    assert page.load().values["domain"] == ["lan"]


def test_the_admin_detects_a_conflict_and_reads_mbit(admin, admin_client):
    link = Link.objects.first()
    url = f"/admin/inventory/link/{link.pk}/change/"
    form = {
        "name": link.name,
        "kind": "wan",
        "a": link.a_id,
        "b": link.b_id,
        "_version": admin_client.get(url).context["version"],
    }
    assert admin_client.post(url, form | {"capacity_bps": "100"}).status_code == 302
    assert "changed since you opened it" in admin_client.post(url, form | {"capacity_bps": "7"}).text
    assert (Link.objects.first().capacity_bps, ChangeSet.objects.first().via) == (10**8, "admin")


def test_a_rename_on_a_page_keeps_every_verdict(admin, policy):
    before = config_export()
    FormPage(admin, object_url("sites", device("hq-gw").site_id)).save(name="paris")
    assert list(lan_of().sites) == ["paris"]
    revert_page(admin).save()
    assert config_export() == before
    add(admin, "networks", gateway="depot-gw", **GUESTS | {"address": "10.12.20.1/24"})
    shop, depot = (
        FormPage(admin, object_url("wan.networks", row.pk)) for row in LanNetwork.objects.filter(name="lan")
    )
    assert "zone policy shops would then also apply to guests of depot-gw" in shop.send(name="guests").errors
    for page in (shop, depot):
        page.save(name="staff")
        assert [str(rule.source) for rule in lan_of().rules] == ["network:lan", "network:staff"]


def test_rest_warns_of_a_rename_and_of_a_bare_rate(admin, policy):
    for path, body, warning in (
        (f"wan/networks/{LanNetwork.objects.first().pk}", {"name": "staff"}, "Zone policy shops"),
        (f"inventory/sites/{device('hq-gw').site_id}", {"name": "paris"}, "Zone policy shops"),
        (f"inventory/links/{Link.objects.first().pk}", {"capacity_bps": 100}, "only 100 bit/s"),
    ):
        response = admin.patch(f"/api/v1/{path}/", body, "application/json", headers={"If-Match": "*"})
        assert body.items() <= response.json().items()
        assert warning in response["Warning"]


@pytest.mark.django_db(transaction=True)
def test_forms_do_not_wait_for_an_import(admin, policy, monkeypatch):
    def run_import():
        with transaction.atomic():
            apply({"wan.networks": [{"gateway": "depot-gw", **GUESTS}]})
            is_open.set()
            is_over.wait(120)
        connection.close()

    monkeypatch.setattr(edits, "LOCK_WAIT_MS", 100)
    add(admin, "gateway-routing", gateway="hq-gw", connects_branches=True)
    is_open, is_over = threading.Event(), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(run_import)
        try:
            assert is_open.wait(60)
            FormPage(admin, f"{SHOP}/policies/{policy.pk}/").add_row("rules", "deny", "any", "sites").save()
            FormPage(admin, object_url("wan.site_pairs", SitePair.objects.get(name="shop").pk)).save(
                hold_max_s=5
            )
            network = FormPage(admin, f"{SHOP}/networks/{LanNetwork.objects.first().pk}/").save(
                lease_minutes=5
            )
            assert edits.BUSY in network.load().send(address="10.11.9.1/24").errors
        finally:
            is_over.set()
        done.result()
    network.save()
    assert lan_of().networks[0].address == "10.11.9.1/24"


@pytest.mark.parametrize("section", ["users", "recipients"])
def test_a_list_shows_what_is_deactivated(db, section):
    root = session_client("admin", name="root", is_superuser=True)
    rows = {"users": User.objects.create_user("ann"), "recipients": Recipient.objects.create(name="ann")}
    before = FormPage(root, f"/config/objects/{section}/").text
    type(rows[section]).objects.filter(pk=rows[section].pk).update(is_active=False)
    assert FormPage(root, f"/config/objects/{section}/").text != before
