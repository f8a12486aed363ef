"""Offices that are connected and disconnected, and a headquarters with two lines."""

import time
from dataclasses import replace
from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.formats.firewall_spec import DEFAULT_FIREWALL
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.models import Interface, Link
from tests.support.configuration import apply, assert_no_change
from tests.support.demo import failover_make
from tests.unit.wan.office import admin, causes, health_report, office_add, own_spec, submit
from tests.unit.wan.shop_lan import add, branch_add, change, device, page_of, pairs_of, state_report

pytestmark = pytest.mark.django_db
__all__ = ["admin"]


def connect(client, branch="lyon-gw", hub="paris-gw"):
    endpoint = Interface.objects.get(device__name=hub, name="wan1").pk
    submit(client, f"/wan/gateways/{branch}/connect/", branch=branch, endpoint=endpoint)
    return SitePair.objects.get(gateway_a__name=branch)


def router_of(name):
    """Return what decides about a site's own Internet traffic."""
    spec = own_spec(name)
    return replace(
        spec, firewall=DEFAULT_FIREWALL, lan=replace(spec.lan, proxy_addresses=())
    ), spec.firewall.inbound


def uplink(name):
    gateway, port = name.split(":")
    return Uplink.objects.get(gateway__name=gateway, interface__name=port)


def tunnels():
    rows = WanLink.objects.order_by("link__a__name", "link__b__name")
    return list(rows.values_list("link__a__name", "link__b__name", "is_spare"))


def revert(client):
    response = client.post(
        f"/api/v1/config/changes/{ChangeSet.objects.latest('pk').pk}/revert/", {}, "application/json"
    )
    assert response.status_code < 300, response.text


@pytest.fixture
def lyon(admin):
    office_add(admin, "lyon", 12, is_public=False, traffic_classes="voice")
    change(admin, f"wan-settings/{device('lyon-gw').wan_settings.pk}", internet_inbound=["tcp:2222"])
    add(admin, "port-forwards", gateway="lyon-gw", name="web", ports="443", target="10.12.1.7")


def test_connecting_and_disconnecting_changes_nothing_else(admin, lyon):
    before, rows = list(map(router_of, ("paris-gw", "lyon-gw"))), set(Uplink.objects.all())
    pair = connect(admin)
    assert tunnels() == [
        ("wan1", "wan1", False),
        ("wan1", "wan2", True),
        ("wan2", "wan1", False),
        ("wan2", "wan2", True),
    ]
    assert set(pairs_of("lyon-gw")["lyon"].home.values()) == {"lyon-wan1", "lyon-wan2"}
    assert list(map(router_of, ("paris-gw", "lyon-gw"))) == before
    links = admin.get("/api/v1/wan/links/").json()["results"]
    assert sum(row["capacity_bps"] for row in links if not row["is_spare"]) == 120_000_000
    assert (
        "Disconnect lyon from paris"
        in admin.get(f"/wan/gateways/lyon-gw/headquarters/{pair.pk}/?delete").text
    )
    submit(admin, f"/wan/gateways/lyon-gw/headquarters/{pair.pk}/?delete", delete="")
    assert not Link.objects.exists()
    assert list(map(router_of, ("paris-gw", "lyon-gw"))) == before
    assert set(Uplink.objects.all()) == rows
    revert(admin)
    assert len(tunnels()) == 4


def test_the_pair_shows_the_settings_of_its_branch(admin, lyon):
    path = f"site-pairs/{connect(admin).pk}"
    shown = admin.get(f"/api/v1/wan/{path}/").json()
    assert (shown["internet_access"], shown["internet_inbound"], shown["traffic_classes"]) == (
        "local",
        ["tcp:2222"],
        ["voice"],
    )
    change(admin, path, internet_access="headquarters")
    assert own_spec("lyon-gw").internet.mode == "headquarters"
    revert(admin)
    change(admin, f"wan-settings/{device('lyon-gw').wan_settings.pk}", internet_balances=False)
    shown = admin.get(f"/api/v1/wan/{path}/").json()
    assert (shown["internet_access"], shown["internet_balances"]) == ("local", False)


@pytest.mark.parametrize(
    ("fields", "mode"),
    [
        ({"internet_access": "headquarters"}, "off"),
        ({"remote_prefixes": ["0.0.0.0/0"]}, "off"),
        ({"internet_access": "headquarters", "internet_fallback": True}, "local"),
    ],
)
@pytest.mark.long(unless=["fields0"])
def test_what_went_through_the_headquarters_breaks_out_only_as_its_fallback(admin, lyon, fields, mode):
    path = f"site-pairs/{connect(admin).pk}"
    change(admin, path, **fields)
    change(admin, path, 204, "delete")
    assert own_spec("lyon-gw").internet.mode == mode
    revert(admin)
    assert own_spec("lyon-gw").internet.mode == "headquarters"


def test_one_declaration_reaches_each_interface(admin, lyon):
    pair, name = connect(admin), "internet_answers_ping"
    assert not getattr(own_spec("lyon-gw"), name)
    change(admin, f"site-pairs/{pair.pk}", **{name: True})
    assert getattr(own_spec("lyon-gw"), name)
    assert config_export()["wan.site_pairs"][0][name] is True
    assert name in admin.get("/api/v1/wan/site-pairs/export/").getvalue().decode()
    assert (
        f'name="{name}"' in admin.get("/wan/gateways/paris-gw/wan-settings/?part=internet", follow=True).text
    )
    assert "Answer ping from providers" in page_of(admin, "paris", ["wan"])


@pytest.mark.long
def test_a_further_pair_leaves_the_internet_settings_alone(admin, lyon):
    connect(admin)
    office_add(admin, "rome", 13)
    link = {
        "name": "to-rome",
        "kind": "wan",
        "a": "lyon-gw:wan1",
        "b": "rome-gw:wan1",
        "capacity_bps": 1e7,
        "tunnel_port": "auto",
    }
    pair = {
        "name": "to-rome",
        "gateway_a": "lyon-gw",
        "gateway_b": "rome-gw",
        "links": ["to-rome"],
        "virtual_subnets": [],
    }
    before = router_of("lyon-gw")
    apply(
        {
            "links": [link],
            "wan.site_pairs": [pair | {"internet_access": "unmanaged", "internet_allows_ssh": True}],
        }
    )
    assert router_of("lyon-gw") == before
    path = f"site-pairs/{SitePair.objects.get(name='to-rome').pk}"
    assert "already manages" in change(admin, path, 400, internet_access="off")
    assert "set it on site pair lyon" in change(admin, path, 400, internet_inbound=["tcp:22"])


def test_bandwidth_follows_between_an_uplink_and_its_links(admin, lyon):
    connect(admin)
    change(admin, f"uplinks/{uplink('lyon-gw:wan2').pk}", capacity_bps="30M")
    assert set(Link.objects.filter(a__name="wan2").values_list("capacity_bps", flat=True)) == {30_000_000}
    apply({"links": [{"name": "lyon-wan2", "capacity_bps": "200M"}]})
    assert own_spec("lyon-gw").uplinks[0].name == "wan2"
    assert "carries the link" in change(admin, f"uplinks/{uplink('lyon-gw:wan2').pk}", 400, "delete")


@pytest.mark.long
def test_an_export_has_each_fact_once_and_rebuilds_both_sites(admin, lyon):
    connect(admin)
    document, before = config_export(), (tunnels(), router_of("paris-gw"))
    for section in ("wan.uplinks", "wan.wan_settings"):
        assert {row["gateway"] for row in document[section]} == {"paris-gw"}
    assert_no_change(document, prune=True)
    apply(
        {name: [] for name, rows in document.items() if isinstance(rows, list) and name != "users"},
        prune=True,
        force=True,
    )
    assert not Uplink.objects.exists()
    apply(document)
    assert config_export() == document
    assert (tunnels(), router_of("paris-gw")) == before


def test_a_file_that_connects_an_office_and_prunes_keeps_its_uplinks(admin, lyon):
    before, rows = router_of("lyon-gw"), set(Uplink.objects.all())
    connect(admin)
    document = config_export()
    revert(admin)
    assert not SitePair.objects.exists()
    assert not [each for each in apply(document, prune=True) if each.startswith("delete")]
    assert (router_of("lyon-gw"), set(Uplink.objects.all())) == (before, rows)


def test_a_new_branch_and_a_new_line_get_their_tunnels(admin):
    branch_add(admin, "shop", 14, headquarters="paris-gw", remote_networks="", internet_links="eth1 50")
    assert tunnels() == [("eth1", "wan1", False), ("eth1", "wan2", True)]
    Interface.objects.create(device=device("paris-gw"), name="wan3", addresses=["192.168.3.2/24"])
    submit(admin, "/wan/gateways/paris-gw/uplinks/add/", interface="wan3", capacity_bps="500")
    assert len(tunnels()) == 2, "it is behind NAT"
    assert "wan3 cannot take over 1 branch" in page_of(admin, "paris", ["wan"])
    path = f"/wan/gateways/paris-gw/uplinks/{uplink('paris-gw:wan3').pk}/"
    submit(admin, path, capacity_bps="500", public_address="198.51.100.7")
    assert tunnels() == [("eth1", "wan1", True), ("eth1", "wan2", True), ("eth1", "wan3", False)]
    assert "198.51.100.7" in {link.tunnel.endpoint for link in pairs_of()["shop"].links}
    submit(admin, f"{path}?delete", delete="")
    assert tunnels() == [("eth1", "wan1", False), ("eth1", "wan2", True)]


def test_a_headquarters_in_service_stays_unmanaged_with_its_first_uplink(admin):
    Interface.objects.create(device=device("paris-gw"), name="wan3", addresses=["203.0.113.2/30"])
    branch_add(admin, "shop", 14, headquarters="paris-gw", remote_networks="", internet_end="wan3")
    WanSettings.objects.filter(gateway__name="paris-gw").delete()
    Uplink.objects.filter(gateway__name="paris-gw").delete()
    add(admin, "uplinks", gateway="paris-gw", interface="wan3", capacity_bps="1G")
    spec = own_spec()
    assert (spec.internet, spec.firewall.closes_ports, len(spec.uplinks)) == (None, False, 1)
    assert spec.targets


def report_links(branch, failed):
    links = [
        {
            "name": row.link.name,
            "state": "down" if failed(row) else "up",
            "direction": "",
            "since_s": time.time(),
        }
        for row in WanLink.objects.filter(pair__name=branch)
    ]
    for gateway in (f"{branch}-gw", "paris-gw"):
        state_report(gateway, pairs=[{"name": branch, "links": links}])


def test_a_failed_line_of_the_headquarters_is_one_alarm_that_names_it(admin, lyon):
    office_add(admin, "nice", 13)
    for branch in ("lyon", "nice"):
        connect(admin, f"{branch}-gw")
        report_links(branch, lambda _: False)
        report_links(branch, lambda row: row.link.b.name == "wan1")
    assert len(causes()) == 4, "until the headquarters has reported"
    health_report(wan1="down", wan2="up")
    assert causes() == [("wan.uplink_down", "paris-gw:wan1")]
    assert "Line wan1 of its headquarters paris-gw: down" in page_of(admin, "lyon", ["summary"])
    assert "The tunnels of 2 branches end at it." in Alarm.objects.get(kind="wan.uplink_down").words


@pytest.mark.long
def test_the_report_counts_a_line_of_the_headquarters_against_no_branch(admin, lyon):
    def failures():
        links = admin.get("/api/v1/wan/report/").json()["links"]
        return {row["link"]: row["failure_count"] for row in links}

    def ago(seconds):
        return now - timedelta(seconds=seconds)

    pair, now = connect(admin), timezone.now()
    Uplink.objects.filter(gateway__name="paris-gw").update(latest={"at_s": now.timestamp()})
    uplink("paris-gw:wan1").outages.create(began_at=ago(299), ended_at=ago(250))
    for name, began_s in (("lyon-wan1", 300), ("lyon-wan2", 300), ("lyon-wan2", 60), ("lyon-wan2-wan2", 60)):
        failover_make(name, ago(began_s), restored_at=ago(began_s - 58))
    expected = {"paris-gw:wan1": 1, "paris-gw:wan2": 0, "lyon-wan1": 0, "lyon-wan2": 1}
    assert failures() == expected
    submit(admin, f"/wan/gateways/lyon-gw/headquarters/{pair.pk}/?delete", delete="")
    assert failures() == expected


@pytest.mark.long
def test_a_failed_line_of_a_branch_is_one_alarm_too(admin, lyon):
    connect(admin)
    report_links("lyon", lambda _: False)
    report_links("lyon", lambda row: row.link.a.name == "wan1")
    health_report("lyon-gw", wan1="down", wan2="up")
    assert causes() == [("wan.link_down", "lyon-wan1")]
