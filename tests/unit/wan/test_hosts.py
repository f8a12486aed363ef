"""Hosts and the firewall log in the portal: search, pages, exports, permissions and retention."""

import time
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.test.utils import CaptureQueriesContext
from django.utils import timezone

from apps.wan.history.agent.firewall import BURST_COUNT, PER_SOURCE_COUNT, FirewallRecorder
from apps.wan.history.portal.models import DeniedConnection, LanHost
from apps.wan.lan.portal.models import LanReport, LanSettings, UsageHour, ZonePolicy
from apps.wan.lan.portal.reports import site_reports_ingest
from apps.wan.pairs.portal.models import TunnelEnd, WanLink
from apps.wan.tasks import prune_hosts
from apps.wan.zones.engine.rules import rule_key
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Site
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.wan.shop_lan import MAC, add, change, device, lan_of, page_of, samples
from tests.unit.wan.shop_lan import admin as admin

RULE = "deny any to any tcp:23"
DENIAL = {
    "denied_by": RULE,
    "source": "10.11.1.107",
    "destination": "192.0.2.9",
    "service": "tcp:23",
    "hit_count": 2,
}


@pytest.fixture
def host(admin):
    samples(leases=[[MAC, "10.11.1.107", "till", 40_000]])
    samples(host_mac=MAC, host_address="fd00::107", seen_at_s=time.time())
    samples(host_mac="02:00:00:00:00:08", host_address="10.11.1.8", seen_at_s=time.time())
    samples(interval_s=5, hosts=[["10.11.1.107", 3_000_000, 1000]], destinations=[])
    samples(first_at_s=time.time(), **DENIAL)
    return LanHost.objects.get(name="till")


def test_usage_takes_as_many_queries_for_three_gateways_as_for_one(host):
    gateways = [host.gateway, *(Device.objects.create(name=name, site=host.gateway.site) for name in "xy")]
    for gateway in gateways:
        LanSettings.objects.update_or_create(gateway=gateway, defaults={"counts_usage": True})

    def query_count(senders):
        hosts = [["10.11.1.107", 5, 1], ["FD00::0107", 3, 1], ["10.11.1.256", 1, 1], ["10.11.1.8", -1, 1], 7]
        usage = {"at_s": [time.time()], "interval_s": [5], "hosts": [hosts], "destinations": [[]]}
        with CaptureQueriesContext(connection) as queries:
            site_reports_ingest([(gateway.pk, usage) for gateway in senders])
        return len(queries)

    query_count(gateways)
    assert query_count(gateways) == query_count(gateways[:1])
    assert LanReport.objects.get(gateway=host.gateway).usage["hosts"] == {
        "10.11.1.107": [5, 1, "till"],
        "fd00::107": [3, 1, "till"],
    }


def found(client, text, category="Hosts"):
    categories = client.get("/api/v1/search/", {"q": text}).json()["categories"]
    return [hit["title"] for each in categories if each["title"] == category for hit in each["hits"]]


def test_the_search_finds_hosts_in_any_notation_and_the_other_objects(admin, host):
    for text in (
        "TILL",
        "till.lan",
        "10.11.1.107",
        "FD00:0::0107",
        "0200.0000.0007",
        "02-00-00-00-00-07",
        "020000000007",
    ):
        assert found(admin, text) == ["till"], text
    assert found(admin, "10.11.1.8") == ["10.11.1.8"]
    for text in ("10.11.1.0/24", "10.11.1.99", "lan"):
        assert found(admin, text, "Networks") == ["lan at shop"], text
    TunnelEnd.objects.create(
        wan_link=WanLink.objects.all()[0], device=device("hq-gw"), endpoint="198.51.100.18:4000", is_up=True
    )
    assert found(admin, "198.51.100.18", "Public addresses") == ["198.51.100.18"]


def test_the_page_has_what_is_known_of_a_host(admin, host):
    alert = {"src": "10.11.1.107", "dst": "192.0.2.9", "signature": "a trojan"}
    Event.objects.create(type="chains.nf_alert", at=timezone.now(), subject="edge", data=alert)
    page = admin.get(host.get_absolute_url()).content.decode()
    for text in (
        "10.11.1.107, fd00::107",
        MAC,
        "3.0 MB",
        RULE,
        "Blocked connections",
        "a trojan",
        ">Reserve<",
        ">Block<",
        "Explain a packet",
    ):
        assert text in page
    assert (
        admin.get(f"/api/v1/wan/lan-hosts/{host.pk}/records/").json()["usage"][0]["down_bytes"] == 3_000_000
    )
    SiteLimit.objects.create(user=User.objects.get(username="session-admin"), site=device().site)
    assert "a trojan" not in admin.get(host.get_absolute_url()).content.decode(), (
        "chains are closed to such a user"
    )


def test_block_denies_the_mac_address(admin, host):
    for age_s, address in ((60, "10.11.1.200"), (0, "10.11.9.107")):  # a former lease, and a static address
        samples(host_mac=MAC, host_address=address, seen_at_s=time.time() - age_s)
    preview = FormPage(admin, f"{host.get_absolute_url()}block/")
    assert not lan_of().blocked_hosts
    assert preview.confirm().status == 302
    assert (lan_of().blocked_hosts, lan_of().rules) == ((MAC,), ())
    assert not ZonePolicy.objects.exists(), "other sites may share a policy"
    assert b">blocked<" in admin.get(host.get_absolute_url()).content

    assert b">Unblock<" in admin.get(host.get_absolute_url()).content
    FormPage(admin, f"{host.get_absolute_url()}unblock/").confirm()
    assert (lan_of().blocked_hosts, lan_of().rules) == ((), ())

    denials = [f"deny {each} to any" for each in ("10.11.1.107", "10.11.9.107", "fd00::107")]
    LanSettings.objects.update(zone_policy=ZonePolicy.objects.create(name="old", rules=denials))
    page = admin.get(host.get_absolute_url()).content
    assert (b">blocked<" in page, b">Unblock<" in page) == (True, False)


@pytest.mark.parametrize("name", ["<script>alert(1)</script>", "=1+1"])
def test_a_name_stays_text(admin, host, name):
    samples(leases=[[MAC, "10.11.1.107", name, 40_000]])
    LanHost.objects.filter(pk=host.pk).update(name=name)
    for path in (
        host.get_absolute_url(),
        f"{host.get_absolute_url()}block/",
        "/wan/lan-hosts/",
        f"/search/?q={MAC}",
    ):
        page = admin.get(path).content.decode()
        assert name.replace("<", "&lt;").replace(">", "&gt;") in page
        assert "<script>alert" not in page
    assert ",=1+1" not in admin.get("/api/v1/wan/lan-hosts/export/?format=excel-csv").content.decode()


def test_a_restricted_user_finds_no_host_of_another_site(host):
    client = session_client("viewer")
    limit = SiteLimit.objects.create(
        user=User.objects.get(username="session-viewer"), site=Site.objects.get(name="hq")
    )
    lists = (
        "/wan/lan-hosts/",
        "/api/v1/wan/lan-hosts/",
        "/api/v1/wan/lan-hosts/export/",
        "/api/v1/wan/firewall-log/",
    )
    for is_own in (False, True):
        assert found(client, "till") == ["till"] * is_own
        assert [b"10.11.1.107" in client.get(path).content for path in lists] == [is_own] * 4
        assert client.get(host.get_absolute_url()).status_code == (200 if is_own else 404)
        SiteLimit.objects.filter(pk=limit.pk).update(site=device().site)


def test_records_expire_after_the_configured_days(host, settings):
    LanHost.objects.filter(pk=host.pk).update(seen_at=timezone.now() - timedelta(days=3))
    for days, count in (("7", 2), ("2", 1)):
        settings.HOST_HISTORY_DAYS = days
        prune_hosts()
        assert LanHost.objects.count() == count


def test_turning_usage_off_removes_the_records_and_keeps_no_new_ones(admin, host):
    add(admin, "lan-settings", counts_usage=False)
    samples(host_mac=MAC, host_address="10.11.1.107", seen_at_s=time.time())
    samples(first_at_s=time.time(), **DENIAL)
    assert not LanHost.objects.exists()
    assert not DeniedConnection.objects.exists()


@pytest.mark.long
def test_hits_stay_with_a_rule_that_moves(admin, host):
    policy = admin.post(
        "/api/v1/wan/zone-policies/", {"name": "p", "rules": [RULE]}, "application/json"
    ).json()
    add(admin, "lan-settings", zone_policy="p")
    for count in (1000, 234):
        samples(rule_key=rule_key(RULE), hit_count=count)
    change(admin, f"zone-policies/{policy['id']}", rules=["allow any to any tcp:22", f"{RULE} # no Telnet"])
    hits = admin.get("/api/v1/wan/lan-status/?gateway=shop-gw").json()["rule_hits"]
    assert [row["hit_count"] for row in hits[:2]] == [0, 1234]
    assert all(text in page_of(admin) for text in ("1,234", "192.0.2.9"))


def test_the_log_is_rate_limited_and_a_scan_hides_no_other_host():
    recorder, sent = FirewallRecorder(), []
    for minute in range(60):
        recorder.add_denied(
            DENIAL | {"at_s": 0, "service": f"tcp:{1000 * minute + port}"} for port in range(1000)
        )
        recorder.add_denied([DENIAL | {"at_s": 0, "source": "10.11.1.8"}])
        sent += recorder.take_denied(60 * minute)
        assert len(sent) <= min(BURST_COUNT + 4 * minute, (PER_SOURCE_COUNT + 1) * (minute + 1))
    assert sum(row["hit_count"] for row in sent if row["source"] == "10.11.1.8") >= 2 * 55


def test_a_blocked_host_that_keeps_sending_is_seen_now(admin, host):
    def age_s():
        seen = admin.get(f"/api/v1/wan/lan-hosts/{host.pk}/").json()["last_seen_at"]
        return (timezone.now() - datetime.fromisoformat(seen)).total_seconds()

    LanHost.objects.update(seen_at=timezone.now() - timedelta(minutes=17))
    assert age_s() < 60
    samples(interval_s=5, hosts=[], destinations=[])  # its packets no longer pass
    assert age_s() < 60
    LanHost.objects.update(seen_at=timezone.now() - timedelta(minutes=17))
    samples(first_at_s=time.time(), **DENIAL)
    assert age_s() < 60


@pytest.mark.parametrize(
    ("cookie", "zone"), [("Pacific/Kiritimati",) * 2, ("../etc", "UTC"), ("Asia", "UTC")]
)
def test_usage_is_in_the_readers_zone(admin, host, cookie, zone):
    admin.cookies["time_zone"] = cookie
    page = admin.get(host.get_absolute_url()).text
    assert f"Day ({zone})" in page
    assert f"{UsageHour.objects.get().hour.astimezone(ZoneInfo(zone)):%H:%M}, 3.0 MB" in page
