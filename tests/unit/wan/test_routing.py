"""Routing between sites in the portal: settings, reports, specs, alarm and page."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec, parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pair_save, pairs_delete
from apps.wan.routing.portal.models import BgpNeighbour
from apps.wan.tasks import reconcile_state
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, DeviceMark, Link
from tests.support.people import session_client
from tests.unit.wan.branches import branches_make, headquarters_make
from tests.unit.wan.shop_lan import post

ROUTERS = {"b1-gw": "10.100.1.2", "b2-gw": "10.100.2.2", "hq-gw": "10.200.0.2"}
LAN = "10.50.0.0/24"


@pytest.fixture
def admin(db):
    branches_make([1, 2], headquarters_make())
    client = session_client("admin")
    for gateway, address in ROUTERS.items():
        post(client, "bgp-neighbours", gateway=gateway, address=address, remote_as=65001)
    return client


def report(gateway, *prefixes, error="", ago_s=0):
    session = {
        "address": ROUTERS[gateway],
        "is_established": not error,
        "message": error,
        "prefixes": prefixes,
    }
    at, device = timezone.now() - timedelta(seconds=ago_s), Device.objects.get(name=gateway)
    DeviceMark.objects.all().delete()
    reconcile_state(
        Event.objects.create(type="wan.gateway.state", device_id=device.pk, at=at, data={"bgp": [session]}).pk
    )
    return device.bgp_neighbours.get()


def spec(gateway):
    return gateway_spec(Device.objects.get(name=gateway))


def first_pair(gateway):
    return parse_gateway_spec(spec(gateway))[0].spec


def marked():
    return {device.name for device in Device.objects.filter(pk__in=DeviceMark.objects.values("device_id"))}


@pytest.mark.slow
def test_one_setting_connects_branches_and_follows_their_networks(admin):
    report("b1-gw", LAN)
    assert first_pair("b1-gw").lan_prefixes == first_pair("hq-gw").lan_prefixes == (LAN,)
    assert first_pair("b2-gw").remote_prefixes == ("10.200.0.0/24",)
    post(admin, "gateway-routing", gateway="hq-gw", connects_branches=True)
    assert first_pair("b2-gw").remote_prefixes == ("10.200.0.0/24", LAN, "10.100.1.0/25", "10.100.1.128/25")
    report("b1-gw")
    assert marked() == ROUTERS.keys()
    assert LAN not in first_pair("b2-gw").remote_prefixes
    pairs_delete(pairs=[SitePair.objects.get(name="b1-hq")], actor="ada")
    assert first_pair("b2-gw").remote_prefixes == ("10.200.0.0/24",)


@pytest.mark.slow
def test_among_200_branches_a_new_prefix_updates_two_gateways(admin, django_assert_max_num_queries):
    branches_make(range(3, 201), Device.objects.get(name="hq-gw"))
    post(admin, "gateway-routing", gateway="hq-gw", connects_branches=True)
    assert len(first_pair("b2-gw").remote_prefixes) == 14
    with django_assert_max_num_queries(45):
        report("b1-gw", "10.100.205.0/24")
    assert marked() == {"b1-gw", "hq-gw"}


def test_branches_get_what_the_headquarters_learns_within_the_limit_of_old_agents(admin):
    prefixes = [f"10.{60 + number // 256}.{number % 256}.0/24" for number in range(300)]
    report("hq-gw", *prefixes, "10.100.1.0/26")
    assert set(first_pair("b2-gw").remote_prefixes) == {"10.200.0.0/24", *prefixes}
    assert len(spec("b2-gw")["pairs"][0]["remote_prefixes"]) == 256


def test_a_site_cannot_take_over_other_networks(admin):
    reasons = {
        "0.0.0.0/0": "default route, or shorter than /8",
        "198.51.100.0/24": "not private: add it to the allowed prefixes",
        "10.100.2.64/26": "overlaps 10.100.2.0/25 of another site",
        "10.200.0.0/16": "overlaps 10.200.0.0/24 of another site",
        "10.100.1.0/25": "already routed as virtual subnet 10.100.1.0/25",
        "172.31.5.0/24": "part of the gateway's connected network 172.31.0.0/16",
        "fd00:5::/64": "the branch has no IPv6 virtual subnet",
        LAN: f"overlaps {LAN} of another site",
    }
    report("b2-gw", LAN)
    assert report("b1-gw", *reasons).rejected == reasons
    assert not marked()
    report("b2-gw")
    assert parse_settings(spec("b1-gw")).bgp.neighbours[0].accepted == {LAN}
    pair_save(pair=SitePair.objects.get(name="b2-hq"), subnets=[Subnet(1, LAN)], actor="ada")
    assert LAN not in first_pair("b1-gw").lan_prefixes


def test_outdated_and_invalid_reports_are_ignored(admin):
    report("b1-gw", LAN)
    assert report("b1-gw", ago_s=5).accepted == report("b1-gw", "10.1.1.1/8").accepted == [LAN]


def test_the_alarm_follows_the_session(admin):
    alarms = Alarm.objects.filter(kind="wan.bgp_down", lasts=True)
    report("b1-gw", error="No response")
    report("b1-gw", error="BGP Error: Bad peer AS")
    assert "Check the AS numbers" in alarms.get().words
    report("b1-gw")
    assert not alarms.exists()
    row = report("b1-gw", error="No response")
    assert admin.delete(f"/api/v1/wan/bgp-neighbours/{row.pk}/", headers={"If-Match": "*"}).status_code == 204
    assert not alarms.exists()
    assert "bgp" not in spec("b1-gw")


def test_public_addresses_replace_those_in_the_inventory(admin):
    for port, name in enumerate(("b1-fiber", "b1-dsl"), 40_001):
        Link.objects.filter(name=name).update(tunnel_port=port)
    for bad in (["hq.example.com:500"], ["203.0.113.256"], ["eth9=a.example"], ["a.example", "b.example"], 5):
        assert (
            b"public_addresses"
            in post(admin, "gateway-routing", 400, gateway="hq-gw", public_addresses=bad).content
        )
    post(admin, "gateway-routing", gateway="hq-gw", public_addresses=["HQ.example.com", "wan1=203.0.113.2"])
    post(admin, "gateway-routing", 400, gateway="hq-gw")
    ends = [(link.tunnel.endpoint, link.tunnel.endpoint_name) for link in first_pair("b1-gw").links]
    assert ends == [("172.31.0.1", "hq.example.com"), ("203.0.113.2", "")]


def test_invalid_neighbours_name_the_field(admin):
    good = {"gateway": "b1-gw", "address": "10.100.1.3", "remote_as": 65001}
    for name, value in (
        ("address", "10.100.1.2"),
        ("address", "10.100.1.3/25"),
        ("address", "fe80::1"),
        ("remote_as", 2**32),
        ("password", 'a"b'),
        ("allowed_prefixes", ["10.1.1.1/8"]),
        ("gateway", "b1-host"),
    ):
        assert name.encode() in post(admin, "bgp-neighbours", 400, **good | {name: value}).content


@pytest.mark.slow
def test_the_page_shows_and_edits_a_neighbour_without_revealing_its_password(admin):
    path, row = "/wan/gateways/b1-gw/routing/", report("b1-gw", LAN, "10.51.0.0/24")
    edit = f"/config/objects/wan.bgp_neighbours/{row.pk}/"
    form = {
        "address": row.address,
        "remote_as": 65002,
        "local_as": 65000,
        "max_prefixes": 9,
    }
    for more in ({"password": "md5 phrase"}, {"allowed_prefixes": "10.50.0.0/16, 10.60.0.0/16"}):
        assert admin.post(edit, form | more).status_code == 302
    (neighbour,) = parse_settings(spec("b1-gw")).bgp.neighbours
    assert (neighbour.password, neighbour.accepted) == ("md5 phrase", {LAN})
    for address in (f"{path}?neighbour={row.pk}", "/api/v1/wan/bgp-neighbours/?gateway=b1-gw"):
        assert b"outside the allowed prefixes" in (content := admin.get(address, follow=True).content)
        assert b"md5 phrase" not in content
    assert b"has host bits set" in admin.post(edit, form | {"allowed_prefixes": "10.1.1.1/8"}).content
    assert b"must be given again" in admin.post(edit, form | {"address": "10.100.1.99"}).content
    BgpNeighbour.objects.filter(pk=row.pk).update(password_sealed="with a key that is lost")
    assert admin.get(f"{path}?neighbour={row.pk}", follow=True).status_code == 200
    admin.post(edit, form | {"password": "new phrase"})
    assert BgpNeighbour.objects.get(pk=row.pk).password == "new phrase"
    admin.post(edit, form | {"remove_password": "on"})
    assert BgpNeighbour.objects.get(pk=row.pk).password == ""
    admin.post(edit, form | {"delete": ""})
    assert first_pair("hq-gw").lan_prefixes == ()
    admin.post("/config/objects/wan.gateway_routing/add/?gateway=hq-gw", {"connects_branches": "on"})
    assert b"10.100.2.128/25" in admin.get(path, follow=True).content
