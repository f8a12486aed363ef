"""A site's LAN in the portal: settings, specs, reports, pages and configuration files."""

import re
import time
from dataclasses import replace

import pytest
from django.db.models import F

from apps.wan.bonding.portal.host_specs import host_spec
from apps.wan.diagnostics.agent.checks import firewall_checks, part
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.internet.portal.models import WanSettings
from apps.wan.lan.portal.models import LanNetwork, LanReport, UsageHour
from apps.wan.lan.portal.specs import site_prefixes
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, Link, Site
from tests.support.configuration import apply, assert_no_change
from tests.support.people import session_client
from tests.unit.wan.branches import device_make
from tests.unit.wan.shop_lan import (
    CAMERA,
    GUESTS,
    MAC,
    add,
    branch_add,
    change,
    device,
    lan_of,
    page_of,
    pairs_of,
    post,
    samples,
    state_report,
)
from tests.unit.wan.shop_lan import admin as admin


@pytest.mark.slow
def test_a_branch_needs_only_a_lan_address_to_use_both_links(admin):
    add(admin, "networks", **GUESTS)
    lan, (pair,) = lan_of(), pairs_of().values()
    assert [(each.device, each.dhcp.first) for each in lan.networks] == [
        ("lan0", "10.11.1.128"),
        ("lan0.20", "10.11.20.128"),
    ]
    (spare,) = lan.proxy_addresses
    links = {pair.subnets[index]: link for index, link in pair.home.items()}
    assert links == {"10.11.1.0/24": "shop-wan1", "10.11.20.0/24": "shop-wan1", f"{spare}/32": "shop-wan2"}
    assert pair.proxy.addresses == (spare, "10.11.1.1")
    assert pair.internet.falls_back
    assert pairs_of("hq-gw")["shop"].subnets == pair.subnets
    assert admin.get("/api/v1/wan/site-pairs/").json()["results"][0]["virtual_subnets"] == []
    host = device_make("shop", "pc", "wan.host", eth0=["10.11.1.10/24"])
    assert [each["address"] for each in host_spec(host)["addresses"]] == ["10.11.1.10/24"]
    branch_add(admin, "depot", 12)
    assert lan_of("depot-gw").proxy_addresses not in ((), (spare,))


@pytest.mark.slow
def test_the_proxy_calls_between_addresses_that_a_renumbering_keeps(admin):
    def ends():
        proxy = pairs_of()["shop"].proxy
        return proxy.addresses[0], proxy.peer

    own = add(admin, "networks", gateway="hq-gw", name="lan", interface="lan0", address="10.20.0.1/24")
    source, peer = ends()
    assert lan_of().proxy_addresses == (source,)
    assert lan_of("hq-gw").proxy_addresses == (peer,)
    assert f"{peer}/32" in pairs_of()["shop"].remote_prefixes
    assert pairs_of("hq-gw")["shop"].proxy.addresses == (peer, "10.20.0.1"), "a held branch calls the second"

    change(admin, f"networks/{own['id']}", address="10.20.0.2/24")
    change(admin, f"networks/{LanNetwork.objects.get(gateway=device()).pk}", address="10.11.2.1/24")
    assert ends() == (source, peer)

    Device.objects.filter(name="hq-gw").update(agent_version="0.12.0")
    assert ends() == ("10.11.2.1", "10.20.0.2")


def test_a_headquarters_is_not_the_branches_that_its_remote_prefix_covers(admin):
    SitePair.objects.update(remote_prefixes=["10.0.0.0/8"])
    prefixes = site_prefixes(["hq"])["hq"]
    assert containing("10.20.0.7", prefixes)
    assert containing("10.11.2.7", prefixes)
    assert not containing("10.11.1.7", prefixes)


def test_scripts_get_no_fallback_and_no_usage_records(admin):
    body = {
        "name": "old",
        "headquarters": "hq-gw",
        "networks": ["10.13.1.0/24"],
        "remote_networks": ["10.20.0.0/24"],
    }
    body["links"] = [{"interface": "wan1", "over": "wan1", "capacity_bps": 10**7}]
    assert admin.post("/api/v1/wan/branches/", [body], content_type="application/json").status_code == 201
    assert not SitePair.objects.get(name="old").branch.internet_fallback
    assert "lan" not in gateway_spec(device("old-gw"))
    add(admin, "networks", gateway="old-gw", name="lan", interface="lan0", address="10.13.1.1/24")
    assert list(pairs_of("old-gw")["old"].subnets.values()) == ["10.13.1.0/24", "169.254.192.2/32"]


def test_the_headquarters_trusted_networks_are_routed_from_its_branches(admin):
    DeviceMark.objects.all().delete()
    add(admin, "networks", gateway="hq-gw", name="servers", interface="lan1", address="10.21.0.1/24")
    add(admin, "networks", gateway="hq-gw", **{**GUESTS, "address": "10.22.0.1/24"})
    assert pairs_of()["shop"].listed_prefixes == ("10.20.0.0/24", "10.21.0.0/24")
    assert DeviceMark.objects.filter(device_id=device().pk).exists()
    assert "10.22.0.0/24" in str(add(admin, "networks", 400, **{**GUESTS, "address": "10.22.0.9/24"}))


@pytest.mark.parametrize(
    ("table", "body", "error"),
    [
        ("networks", {"address": "10.11.20.0/24"}, "like 10.11.20.1/24"),
        ("networks", {"address": "10.11.20.1"}, "with its prefix length"),
        ("networks", {"address": "10.11.0.1/16"}, "overlaps 10.11.1.0/24 of network lan"),
        ("networks", {"address": "10.20.0.9/24"}, "overlaps 10.20.0.0/24"),
        ("networks", {"vlan": None}, "another zone needs its own VLAN"),
        ("networks", {"vlan": None, "interface": "wan1"}, "is the uplink of shop-wan1"),
        ("networks", {"interface": "enx001122334455"}, "exceeds 15 characters"),
        ("networks", {"interface": 'a" accept'}, "name of an interface"),
        ("networks", {"name": "lan"}, "already used"),
        ("networks", {"dhcp_range": "10.11.20.9-10.11.21.9"}, "in 10.11.20.0/24"),
        ("networks", {"dhcp_options": ["66=a\ndhcp-script=/bin/sh"]}, "OPTION=VALUE"),
        ("networks", {"dhcp_options": ["ntp-server=pool.example.com"]}, "IPv4 address"),
        ("networks", {"dhcp_options": ["69=mail.example.com"]}, "IPv4 address"),
        ("networks", {"dhcp_options": ["224=1.2"]}, "write text:1.2"),
        ("networks", {"dhcp_options": ["121=10.9.0/16,10.1.1.2"]}, "each with its router"),
        ("networks", {"dhcp_options": ["51=60"]}, "set by the DHCP server"),
        ("dhcp-reservations", {"address": "10.11.1.1"}, "not be the gateway"),
        ("dhcp-reservations", {"address": "10.99.1.7"}, "has DHCP (10.11.1.0/24)"),
        ("dhcp-reservations", {"name": "a,b"}, "letters, digits"),
        ("port-forwards", {"ports": "22", "via": "headquarters"}, "hq-gw needs TCP 22 for SSH"),
        (
            "port-forwards",
            {"via": "headquarters", "protocol": "both", "ports": "45000"},
            "UDP 40000-59999 for tunnels",
        ),
        ("port-forwards", {"ports": "80-90"}, "empty for a range"),
        ("port-forwards", {"target": "10.20.0.7"}, "in a network of this site"),
        ("lan-settings", {"forwarded_domains": ["corp/x=10.20.0.53"]}, "must be a DNS domain"),
        ("lan-settings", {"has_resolver": False}, "at least one"),
    ],
)
def test_bad_input_names_its_cause_and_changes_nothing(admin, table, body, error):
    good = {
        "networks": GUESTS,
        "dhcp-reservations": {"mac": MAC, "address": "10.11.1.7"},
        "port-forwards": CAMERA,
    }
    before = gateway_spec(device())
    assert error in str(add(admin, table, 400, **good.get(table, {}) | body))
    assert gateway_spec(device()) == before


@pytest.mark.slow
def test_a_public_port_belongs_to_one_forward(admin):
    branch_add(admin, "depot", 12)
    add(admin, "port-forwards", via="headquarters", **CAMERA)
    other = {**CAMERA, "gateway": "depot-gw", "target": "10.12.1.7"}
    assert "port forward camera of shop" in str(add(admin, "port-forwards", 400, via="headquarters", **other))
    add(admin, "port-forwards", **other)
    assert [(each.name, each.via, each.target) for each in lan_of("hq-gw").forwards] == [
        ("camera@shop", "providers", "10.11.1.7")
    ]
    depot = f"site-pairs/{SitePair.objects.get(name='depot').pk}"
    assert "an inbound exception" in change(admin, depot, 400, internet_inbound=["tcp:8000-9000"])
    assert "managed Internet access" in change(admin, depot, 400, internet_access="unmanaged")


def test_renumbering_a_network_keeps_what_referred_to_it(admin):
    add(admin, "port-forwards", via="headquarters", **CAMERA)
    add(admin, "dhcp-reservations", mac="02-00-00-00-00-07", address="10.11.1.7")
    path = f"networks/{LanNetwork.objects.get().pk}"
    change(admin, path, address="10.11.9.1/24")
    assert lan_of().forwards == lan_of().reservations == lan_of("hq-gw").forwards == ()
    assert not VirtualSubnet.objects.filter(prefix="10.11.1.0/24").exists()
    change(admin, path, address="10.11.1.1/24")
    assert lan_of().reservations[0].mac == MAC
    assert "only network" in change(admin, path, 400, "delete")


def test_one_policy_serves_many_sites_and_follows_the_sites_that_it_names(admin):
    branch_add(admin, "depot", 12)
    assert "rule 2" in str(
        post(admin, "zone-policies", 400, name="p", rules=["deny any to sites", "permit all"]).json()
    )
    assert "no site" in str(
        post(admin, "zone-policies", 400, name="p", rules=["deny site:depto to any"]).json()
    )
    policy = post(
        admin, "zone-policies", name="shops", rules=["Deny from site:depot to network:lan TCP:445"]
    ).json()
    for gateway in ("shop-gw", "depot-gw"):
        add(admin, "lan-settings", gateway=gateway, zone_policy="shops")
    DeviceMark.objects.all().delete()
    add(admin, "networks", gateway="depot-gw", **{**GUESTS, "address": "10.12.20.1/24"})
    assert DeviceMark.objects.filter(device_id=device().pk).exists()
    assert list(map(str, lan_of().rules)) == ["deny site:depot to network:lan tcp:445"]
    assert lan_of().sites == {"depot": ("10.12.1.0/24", "10.12.20.0/24")}
    assert "in use" in change(admin, f"zone-policies/{policy['id']}", 400, "delete")
    Site.objects.filter(name="depot").update(name="store")
    assert "applies to all sites" in page_of(admin)


@pytest.mark.slow
def test_a_backup_headquarters_shares_the_branchs_settings(admin):
    end = device_make("dc", "dc-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    add(admin, "port-forwards", via="headquarters", **CAMERA)
    form = {"endpoint": end.pk, "remote_prefixes": "10.20.0.0/24, 10.30.0.0/24"}
    assert admin.post("/wan/gateways/shop-gw/headquarters/add/", form).status_code == 302
    add(admin, "networks", **GUESTS)
    first, backup = pairs_of()["shop"], pairs_of()["shop-dc"]
    assert (first.rank, backup.rank, first.internet) == (1, 2, backup.internet)
    assert set(first.subnets.values()) == set(backup.subnets.values())
    summary = page_of(admin, tabs=["summary"])
    assert all(text in summary for text in ('data-live-pair="shop"', 'href="?focus=shop-dc"', "WAN links"))
    assert "Settings of shop-dc" in admin.get(f"/sites/{device('shop-gw').site_id}/wan/?focus=shop-dc").text
    assert [link.tunnel.underlay for link in backup.links] == ["wan1", "wan2"]
    assert pairs_of("dc-gw")["shop-dc"].internet.mode == "headquarters"
    assert [each.name for each in lan_of("dc-gw").forwards] == ["camera@shop-dc"]
    change(admin, f"site-pairs/{backup.number}", internet_access="local")
    assert pairs_of()["shop"].internet.mode == "local"
    assert (
        admin.post(f"/wan/gateways/shop-gw/headquarters/{first.number}/", {"delete": ""}).status_code == 302
    )
    assert [(each.name, each.rank, each.internet.mode) for each in pairs_of().values()] == [
        ("shop-dc", 0, "local")
    ]
    assert Link.objects.count() == 2


def test_a_status_is_up_only_after_the_gateway_has_reported_on_the_latest_settings(admin):
    def states():
        return [
            (row["state"], row["message"])
            for row in admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()["networks"]
        ]

    assert states() == [("unknown", "shop-gw is not connected to the portal.")]
    Device.objects.update(status="online")
    devices_reconcile()
    state_report(networks=[{"name": "lan", "has_carrier": True, "problem": ""}])
    assert "has not applied" in states()[0][1]
    for row in DesiredState.objects.all():
        DesiredState.objects.filter(pk=row.pk).update(applied_revision=row.revision, applied_ok=True)
    assert states() == [("up", "")]
    state_report(networks=[{"name": "lan", "has_carrier": False, "problem": "interface <b> does not exist"}])
    assert "Interface &lt;b&gt; does not exist." in page_of(admin)
    state_report()
    assert "has not applied it yet" in states()[0][1]


@pytest.mark.long
def test_leases_can_be_reserved_and_reach_the_standby(admin):
    second = device_make("shop", "shop-gw2", "wan.gateway")
    Standby.objects.create(gateway=device(), device=second, addresses=["lan0=10.11.1.1/24"])
    DeviceMark.objects.all().delete()
    samples(
        leases=[
            [MAC, "10.11.1.130", "till", 600],
            ["x", "10.11.1.131", "", 600],
            None,
            [MAC, "10.11.1.9", "<b>", 1],
        ]
    )
    assert [each.name for each in lan_of("shop-gw2").leases] == ["till"]
    assert not lan_of().leases
    assert DeviceMark.objects.filter(device_id=second.pk).exists()
    link = re.search(r'href="([^"]+)">Reserve<', page_of(admin))[1].replace("&amp;", "&")
    assert f'value="{MAC}"' in admin.get(link).content.decode()
    assert admin.post(link, {"mac": MAC, "address": "10.11.1.130", "name": "till"}).status_code == 302
    assert ">Reserve<" not in page_of(admin)


def test_usage_is_named_bounded_and_deleted_when_turned_off(admin):
    samples(leases=[[MAC, "10.11.1.130", "till", 600]])
    for batch in range(6):
        far = [[f"198.18.{batch}.{number}", number, 1] for number in range(60)]
        samples(interval_s=5, hosts=[["10.11.1.130", 5_000_000, 1000], ["x", 1, 1]], destinations=far)
    status = admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()
    assert status["live_hosts"] == [
        {"address": "10.11.1.130", "name": "till", "down_bps": 8_000_000, "up_bps": 1600}
    ]
    assert status["day_hosts"][0]["down_bytes"] == 30_000_000
    assert max(len(row.destinations) for row in UsageHour.objects.all()) <= 200
    assert "30.0 MB" in page_of(admin)
    assert admin.post("/wan/gateways/shop-gw/settings/usage/", {}).status_code == 302
    samples(interval_s=5, hosts=[["10.11.1.130", 1, 1]], destinations=[])
    assert (UsageHour.objects.count(), LanReport.objects.get().usage, lan_of().counts_usage) == (0, {}, False)


def test_a_nearly_full_connection_table_raises_an_alarm(admin, monkeypatch):
    for count, lasts in ((950, True), (800, False)):
        monkeypatch.setattr(firewall_checks, "table_fill", lambda count=count: (count, 1000))
        state_report(health={"findings": part._merged(firewall_checks.check_conntrack())})
        alarm = Alarm.objects.get(kind="wan.conntrack_full")
        assert alarm.lasts == lasts
    assert "nf_conntrack_max=2000" in alarm.words


@pytest.mark.slow
def test_only_administrators_get_the_forms(admin):
    viewer, site = session_client("viewer"), Site.objects.get(name="shop")
    links = set(re.findall(r'href="(/wan/gateways/[^"]+|/sites/\d+/edit/)"', page_of(admin)))
    links = {link for link in links if not link.endswith(("/routing/", "/tools/", "/shop-gw/"))}
    assert len(links) > 9
    for link in links:
        assert (admin.get(link).status_code, viewer.get(link).status_code) == (200, 403), link
    assert not links & set(re.findall(r'href="([^"]+)"', page_of(viewer)))
    assert admin.post(f"/sites/{site.pk}/edit/", {"name": "shop", "title": "Shop 1"}).status_code == 302
    assert "<h1>Shop 1</h1>" in page_of(viewer)


@pytest.mark.slow
def test_an_export_rebuilds_the_shop_in_an_empty_portal(admin):
    end = device_make("dc", "dc-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    admin.post(
        "/wan/gateways/shop-gw/headquarters/add/", {"endpoint": end.pk, "remote_prefixes": "10.20.0.0/24"}
    )
    add(admin, "networks", dhcp_options=["ntp-server=10.20.0.5"], **GUESTS)
    add(admin, "dhcp-reservations", mac=MAC, address="10.11.1.7", name="camera")
    add(admin, "port-forwards", via="headquarters", **CAMERA)
    post(admin, "zone-policies", 201, name="shops", rules=["deny network:lan to site:hq tcp:23 # no Telnet"])
    add(admin, "lan-settings", zone_policy="shops", forwarded_domains=["corp.example.com=10.20.0.53"])
    document = {name: rows for name, rows in config_export().items() if name != "users"}

    def subnets():
        return {name: (pair.rank, set(pair.subnets.values())) for name, pair in pairs_of().items()}

    lan, before = lan_of(), subnets()
    assert_no_change(document)

    apply({name: [] for name, rows in document.items() if isinstance(rows, list)}, prune=True, force=True)
    assert not LanNetwork.objects.exists()
    apply(document)
    assert_no_change(document)
    assert set(lan_of().networks) == set(lan.networks)
    assert replace(lan_of(), networks=lan.networks) == lan
    assert subnets() == before


def test_the_gateway_is_not_its_own_name_server_and_no_network_overlaps_an_uplink(admin):
    assert "the gateway itself" in str(add(admin, "lan-settings", 400, name_servers=["10.11.1.1"]))
    network = {"name": "n", "interface": "lan1", "address": "203.0.113.9/24"}
    assert "of uplink wan1" in str(add(admin, "networks", 400, gateway="hq-gw", **network))


@pytest.mark.slow
def test_a_branch_on_its_backup_headquarters_is_not_called_unreachable(admin):
    end = device_make("dc", "dc-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    admin.post("/wan/gateways/shop-gw/headquarters/add/", {"endpoint": end.pk})
    Device.objects.update(status="online")

    def alarms(**states):
        links = [
            {
                "name": row.link.name,
                "state": states[row.pair.gateway_b.site.name],
                "direction": "",
                "since_s": time.time(),
            }
            for row in WanLink.objects.all()
        ]
        active = "shop-dc" if states["dc"] == "up" else ""
        state_report(links=links, headquarters={"pair": active, "is_fallback": not active})
        return {(each.kind, each.subject): each.words for each in Alarm.objects.filter(lasts=True)}

    found = alarms(hq="down", dc="up")
    assert found["wan.headquarters_lost", "shop"] == "shop-gw cannot reach hq-gw, and uses dc-gw."
    assert ("wan.site_cut_off", "shop") not in found
    assert ("wan.site_cut_off", "shop") in alarms(hq="down", dc="down")


@pytest.mark.parametrize(("check", "kind"), [("lan", "wan.lan_fault"), ("resolver", "wan.name_server_down")])
def test_findings_about_the_site_raise_an_alarm_while_they_last(admin, check, kind):
    found = [
        {"check": check, "status": "failed", "message": each, "fix": "Fix it.", "links": []} for each in "AB"
    ]
    state_report(pairs=[], health={"findings": found})
    alarms = Alarm.objects.filter(kind=kind, lasts=True)
    assert alarms.get().words == "shop-gw: A Fix it. B Fix it."
    state_report(pairs=[], health={"findings": []})
    assert not alarms.exists()


@pytest.mark.parametrize("mode", ["local", "headquarters"])
@pytest.mark.long(unless=["local"])
def test_a_udp_forward_at_the_headquarters_warns_of_local_break_out(admin, mode):
    WanSettings.objects.update(internet_access=mode)
    add(admin, "port-forwards", **CAMERA, via="headquarters", protocol="udp")
    devices_reconcile()
    Device.objects.update(status="online")
    DesiredState.objects.update(applied_revision=F("revision"), applied_ok=True)
    for gateway, name in (("shop-gw", "camera"), ("hq-gw", "camera@shop")):
        state_report(gateway, pairs=[], forwards=[{"name": name, "problem": ""}])
    assert ("If the target sends first" in page_of(admin)) == (mode == "local")
