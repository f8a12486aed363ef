"""The guided tasks of a site."""

from datetime import timedelta

import pytest
from django.test import Client
from django.utils import timezone

from apps.wan.gateway.portal.reactions import gateway_events_record
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import TunnelEnd, WanLink
from apps.wan.standby.portal.models import Standby
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.config.section import object_url
from nfvportal.portal.config.services import config_export
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Link
from nfvportal.portal.inventory.services import device_authenticate, device_token_rotate
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.unit.nfvportal.changes.edit_pages import SHOP, revert_page
from tests.unit.wan.branches import device_make
from tests.unit.wan.shop_lan import GUESTS, add, device, lan_of, pairs_of

pytestmark = pytest.mark.slow


def underlays():
    return {name: sorted(link.tunnel.underlay for link in pair.links) for name, pair in pairs_of().items()}


def test_an_uplink_reaches_every_headquarters_and_is_removed_and_restored(admin):
    end = device_make("dc", "dc-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    FormPage(admin, f"{SHOP}/headquarters/add/").save(endpoint=end.pk)
    page = FormPage(admin, f"{SHOP}/uplinks/add/")
    assert "carries the network lan" in page.send(interface="lan0", capacity_bps=100).errors
    assert "an uplink already" in page.send(interface="wan1").errors
    page.save(interface="wan3")
    assert underlays() == {name: ["wan1", "wan2", "wan3"] for name in ("shop", "shop-dc")}
    url = f"{SHOP}/uplinks/{Uplink.objects.get(interface__name='wan3').pk}/"
    FormPage(admin, url).save(upload_bps=10)
    assert (
        list(Link.objects.filter(a__name="wan3").values_list("capacity_bps", "upload_bps"))
        == [(10**8, 10**7)] * 2
    )
    apply({"wan.site_pairs": [{"name": "shop", "class_avoids": ["other=shop-wan3"]}]})
    before = config_export()
    FormPage(admin, f"{url}?delete").save()
    assert underlays() == {name: ["wan1", "wan2"] for name in ("shop", "shop-dc")}
    revert_page(admin).save()
    assert config_export() == before


@pytest.mark.parametrize("new", ["eth0 eth1 eth2 eth3", "lan1 lan0 wan2 wan1", "wan1 lan1 lan0 wan2"])
@pytest.mark.long(unless=["wan1 lan1 lan0 wan2"])
def test_a_replacement_maps_every_port(admin, new):
    add(admin, "networks", **GUESTS | {"interface": "lan1", "vlan": None})
    for name in ("lan0", "eth2"):
        device().interfaces.create(name=name)
    before, names = config_export(), new.split()
    ports = dict(zip(("port_lan0", "port_lan1", "port_wan1", "port_wan2"), names, strict=True))
    page = FormPage(admin, f"/devices/{device().pk}/replace/").send(**ports).confirm()
    assert "/join/" in page.text
    assert [each.interface for each in lan_of().networks] == names[:2]
    assert [link.tunnel.underlay for link in pairs_of()["shop"].links] == names[2:]
    revert_page(admin).save()
    assert config_export() == before


def test_a_revoked_gateway_loses_its_keys_and_keeps_its_settings(admin):
    token, second = (
        device_token_rotate(device=device(), actor=None),
        device_make("shop", "shop-gw2", "wan.gateway"),
    )
    told = {str(device().pk): {"is_active": True, "public_key": "B" * 59 + "=", "at_s": 1}}
    Standby.objects.create(gateway=device(), device=second, addresses=["lan0=10.11.1.1/24"], told=told)
    for row in WanLink.objects.all():
        TunnelEnd.objects.create(wan_link=row, device=device(), public_key="A" * 43 + "=", is_up=True)
    before, probe = config_export(), pairs_of("hq-gw")["shop"].probe
    FormPage(admin, f"/devices/{device().pk}/revoke/").save(is_sure="on")
    assert (device_authenticate(token), device().enrol_hash, config_export()) == (None, None, before)
    assert [link.tunnel.peer_key for link in pairs_of("hq-gw")["shop"].links] == ["", ""]
    assert pairs_of("hq-gw")["shop"].probe != probe
    assert gateway_spec(second)["twin"]["peer_key"].startswith("MCowBQYDK2Vu")
    assert "cannot be reverted" in revert_page(admin).errors


@pytest.mark.parametrize("name", ["shop-gw", "shop-gw2"])
def test_a_late_report_brings_no_revoked_key_back(admin, name):
    second = device_make("shop", "shop-gw2", "wan.gateway")
    Standby.objects.create(gateway=device(), device=second, addresses=["lan0=10.11.1.1/24"])
    machine, twin_key, tunnel_key = device(name), "B" * 59 + "=", "A" * 43 + "="

    def report():
        end = {"public_key": tunnel_key, "is_up": True, "endpoint": "", "handshake_at_s": 0}
        data = {
            "tunnels": [{"link": link.name, **end} for link in pairs_of()["shop"].links],
            "twin": {"is_active": True, "public_key": twin_key},
        }
        at = timezone.now() + timedelta(minutes=1)
        return Event.objects.create(type="wan.gateway.state", device_id=machine.pk, at=at, data=data)

    def keys_after(event):
        gateway_events_record([event])
        twins = {each["public_key"] for each in Standby.objects.get().told.values()}
        return (twins | set(TunnelEnd.objects.values_list("public_key", flat=True))) & {twin_key, tunnel_key}

    device_token_rotate(device=machine, actor=None)
    queued = report()
    assert keys_after(queued) == {twin_key, tunnel_key}
    FormPage(admin, f"/devices/{machine.pk}/revoke/").save(is_sure="on")
    assert not keys_after(queued)
    assert not keys_after(report()), "its session is not closed yet"
    device_token_rotate(device=machine, actor=None)
    assert not keys_after(queued)
    assert keys_after(report()) == {twin_key, tunnel_key}, "it is enrolled again"


def test_a_role_is_added_without_enrolling_again(admin):
    token = device_token_rotate(device=device(), actor=None)
    FormPage(admin, object_url("devices", device().pk, part="roles")).save(
        roles=["wan.gateway", "mptcp.sensor"]
    )
    assert device_authenticate(token).roles == ["wan.gateway", "mptcp.sensor"]


def test_a_superuser_adds_a_user_who_can_log_in(admin_client):
    page = FormPage(admin_client, object_url("users"))
    assert "too short" in page.send(name="vera", role="viewer", password="short").errors
    page.save(password="a long passphrase")
    assert Client().login(username="vera", password="a long passphrase")
    assert "already used" in page.load().send(name="vera", password="a long passphrase").errors


def test_a_wrong_first_rule_gives_one_error(admin):
    page = FormPage(admin, f"{SHOP}/policies/add/").send(rules="deny any to any tcp:99999")
    assert "99999" in page.errors
    assert "there is no zone policy" not in page.text


def test_a_recurring_window_is_listed_with_its_local_time(admin):
    times = {"starts_at": "2127-01-31T02:00", "ends_at": "2127-01-31T03:00", "time_zone": "Europe/Paris"}
    FormPage(admin, "/config/objects/maintenance_windows/add/").save(
        reason="patch", repeats="monthly", **times
    )
    assert "every last Friday of the month at 03:00 Europe/Paris" in admin.get("/alarms/silences/").text
