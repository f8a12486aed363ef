"""One office by itself: its form, its spec, its state on every page, and its history."""

import re
import time
from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.utils import timezone
from django.utils.html import strip_tags

from apps.wan.formats.batches import BatchKind, typed
from apps.wan.history.portal.minutes import hours_roll_up
from apps.wan.history.portal.samples import partitions_make
from apps.wan.history.portal.telemetry import INGESTS
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.summaries import wan_metrics
from apps.wan.tasks import ingest_gateway_samples, reconcile
from apps.wan.uplinks.portal.models import Uplink, UplinkOutage
from apps.wan.uplinks.portal.selectors import uplink_metrics
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.inventory.models import Device, Interface, Site
from tests.support.people import session_client
from tests.unit.wan.office import LINES, admin, causes, health_report, own_spec, submit
from tests.unit.wan.shop_lan import add, change, device, page_of, post

pytestmark = pytest.mark.django_db
__all__ = ["admin"]
TABS = ("summary", "wan", "lan", "security", "traffic", "history", "devices", "tools")


def states(client):
    return {
        row["interface"]: row["state"] for row in client.get("/api/v1/wan/uplink-status/").json()["results"]
    }


def measure(port, minutes):
    """Report the summaries of the last minutes."""
    partitions_make(timezone.now().date())
    rows = {"since_s": [time.time() // 60 * 60 - 60 * at for at in range(1, minutes + 1)]}
    usual = {
        "uplink": port,
        "sample_count": 60,
        "rtt_ms": 12.0,
        "loss_ratio": 0,
        "rx_bps": 8000,
        "tx_bps": 800,
    }
    rows |= {name: [value] * minutes for name, value in usual.items()}
    ingest_gateway_samples(device("paris-gw").pk, typed(BatchKind.UPLINK_MINUTES, rows))
    hours_roll_up(timezone.now() - timedelta(hours=2))


def test_one_form_makes_a_router(admin):
    spec = own_spec()
    assert [(each.name, each.rates) for each in spec.uplinks] == [
        ("wan1", (40_000_000, 100_000_000)),
        ("wan2", (20_000_000, 20_000_000)),
    ]
    assert (spec.internet.mode, spec.internet.balances, spec.measures_rates) == ("local", True, True)
    assert spec.firewall.closes_ports
    assert not spec.firewall.inbound
    assert [each.address for each in spec.lan.networks] == ["10.11.1.1/24"]


def test_rest_gives_the_first_uplink_the_same_defaults(admin):
    Device.objects.create(
        name="nice-gw", site=Site.objects.create(name="nice"), kind="gateway", roles=["wan.gateway"]
    )
    add(admin, "uplinks", gateway="nice-gw", interface="wan1", capacity_bps="50M")
    paris, nice = admin.get("/api/v1/wan/wan-settings/").json()["results"]
    assert paris | {"id": 0, "gateway": ""} == nice | {"id": 0, "gateway": ""}


def test_an_enrolled_gateway_suggests_its_ports_and_a_free_network(admin):
    page = admin.post("/wan/sites/add/?standalone", {"name": "nice"}).text
    assert 'href="/wan/gateways/nice-gw/set-up/"' in page
    for name, addresses in {"enp1s0": ["192.168.1.2/24"], "enp2s0": [], "docker0": ["172.17.0.1/16"]}.items():
        Interface.objects.create(device=device("nice-gw"), name=name, addresses=addresses)
    form = admin.get("/wan/gateways/nice-gw/set-up/").context["form"]
    assert [row[0] for row in form["uplinks"].value()] == ["enp1s0"]
    assert (form["interface"].value(), form["address"].value()) == ("enp2s0", "10.12.1.1/24")
    lines = {"uplinks-0": "enp1s0", "uplinks-1": "50", "traffic_classes": "voice"}
    submit(admin, "/wan/gateways/nice-gw/set-up/", **lines, interface="enp2s0", address="10.12.1.1/24")
    assert [each.name for each in own_spec("nice-gw").classes] == ["voice", "other"]


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({"uplinks-1": ["100", ""]}, "wan2 needs a port and a download bandwidth"),
        ({"uplinks-1": ["100", "fast"]}, "wan2"),
        ({"uplinks-0": ["wan1", "wan1"]}, "wan1 is an uplink already"),
        ({"uplinks-0": ["wan1", 'a"; b']}, "must"),
        ({"interface": "wan2"}, "wan2 is an Internet uplink"),
        ({"address": ""}, "Give the LAN both"),
    ],
)
def test_a_mistake_is_named_and_adds_nothing(admin, changed, message):
    form = {"name": "nice", "interface": "lan0", "address": "10.12.1.1/24", **LINES, **changed}
    page = admin.post("/wan/sites/add/?standalone", form).text
    assert message in "".join(re.findall(r"field-error[^>]*>([^<]+)", page))
    assert not Site.objects.filter(name="nice").exists()


def test_the_headquarters_mode_needs_a_headquarters(admin):
    path = f"wan-settings/{WanSettings.objects.get().pk}"
    assert "has no headquarters" in change(admin, path, 400, internet_access="headquarters")
    assert "has no headquarters" in change(admin, path, 400, internet_classes=["voice=headquarters"])


@pytest.mark.long
def test_no_page_speaks_of_a_pair(admin):
    add(admin, "port-forwards", gateway="paris-gw", name="web", ports="443", target="10.11.1.7")
    health_report(wan1="down", wan2="up")
    measure("wan1", 3)
    pages = [page_of(admin, "paris", [tab]) for tab in TABS]
    pages += [
        admin.get(path).text for path in ("/", "/wan/", "/wan/report/", device("paris-gw").get_absolute_url())
    ]
    for page in pages:
        assert "<main" in page
        text = strip_tags(page.partition("<main")[2].partition("</main>")[0])
        assert not re.findall(r".{30}\bpairs?\b.{30}", text, re.IGNORECASE | re.DOTALL)


def test_a_failed_line_is_one_alarm_and_shows_everywhere(admin):
    assert states(admin) == {"wan1": "unknown", "wan2": "unknown"}
    health_report(wan1="up", wan2="up")
    assert causes() == []
    assert "all uplinks up" in admin.get("/").text
    health_report(wan1="down", wan2="up")
    assert causes() == [("wan.uplink_down", "paris-gw:wan1")]
    assert "wan1 of paris-gw (Fibre Co) does not reach the Internet" in Alarm.objects.get().words
    assert states(admin) == {"wan1": "down", "wan2": "up"}
    assert "Uplink wan1: down" in admin.get("/sites/").text
    ups = {each.labels["uplink"]: each.value for each in next(uplink_metrics()).samples}
    assert ups == {"wan1": 0, "wan2": 1}
    assert [each.value for each in next(wan_metrics()).samples] == [1]
    health_report(wan1="down", wan2="down")
    assert causes() == [("wan.internet_lost", "paris-gw")]
    assert "headquarters" not in str(Alarm.objects.get(kind="wan.internet_lost").causes)
    assert [each.value for each in next(wan_metrics()).samples] == [0]
    health_report(wan1="up", wan2="up")
    assert causes() == []
    assert not UplinkOutage.objects.filter(ended_at=None).exists()


def test_an_offline_or_restarted_gateway_is_neither_up_nor_recovered(admin):
    health_report(wan1="down", wan2="up")
    health_report(wan1="unknown", wan2="unknown")
    assert causes() == [("wan.uplink_down", "paris-gw:wan1")]
    health_report(wan1="down", wan2="up")
    Device.objects.update(status="offline")
    reconcile()
    assert states(admin) == {"wan1": "stale", "wan2": "stale"}
    assert causes() == [("wan.uplink_down", "paris-gw:wan1")]
    assert not next(uplink_metrics()).samples
    assert "all uplinks up" not in admin.get("/").text


def test_the_report_counts_outages_that_the_portal_has_missed_and_keeps_a_removed_line(admin):
    now_s = time.time()
    for port in ("wan1", "wan2"):
        measure(port, 10)
    outages = {
        "wan1": [[now_s - 200, now_s - 125], [now_s - 100, now_s - 70]],
        "wan2": [[now_s - 90, now_s - 80]],
    }
    for _ in range(2):
        health_report(wan1="up", wan2="up", outages=outages)

    def figures():
        report = admin.get("/wan/report/").context
        rows = [*report["listing"].page, *report["sites"].rows]
        return {row.get("link", "site"): (row["failure_count"], round(row["down_s"])) for row in rows}

    assert figures() == {"paris-gw:wan1": (2, 105), "paris-gw:wan2": (1, 10), "site": (1, 10)}
    assert "Uplink paris-gw:wan1 of Fibre Co failed" in page_of(admin, "paris", ["history"])
    submit(admin, f"/wan/gateways/paris-gw/uplinks/{Uplink.objects.first().pk}/?delete", delete="")
    assert figures()["paris-gw:wan1"] == (2, 105)
    assert own_spec().firewall.former_uplinks == ("wan1",)


def test_lines_that_fail_together_are_one_finding(admin):
    now_s = time.time()
    for port in ("wan1", "wan2"):
        measure(port, 10)
    outages = {"wan1": [[now_s - 200, now_s - 120]], "wan2": [[now_s - 199, now_s - 121]]}
    health_report(wan1="up", wan2="up", outages=outages)
    page = page_of(admin, "paris", ["history"])
    assert "paris was without Internet access for 1 min" in page
    assert "while another uplink worked" not in page
    assert "Headquarters routing" not in page_of(admin, "paris", ["lan"])


def test_a_failure_before_the_first_summary_is_not_zero_availability(admin):
    Uplink.objects.update(latest={"at_s": time.time()})
    health_report(wan1="down", wan2="up", outages={"wan1": [[time.time() - 40, None]]})
    links = admin.get("/api/v1/wan/report/").json()["links"]
    assert [(row["availability"], row["failure_count"]) for row in links] == [(None, 1), (None, 0)]
    assert "0.000" not in admin.get("/wan/report/").text


def test_a_gateway_reports_only_about_its_own_uplinks(admin):
    Device.objects.create(
        name="other", site=Site.objects.create(name="other"), kind="gateway", roles=["wan.gateway"]
    )
    health_report("other", wan1="down")
    health_report(wan1="up", wan2="up", outages={"wan2": [["soon", None]]})
    assert states(admin) == {"wan1": "up", "wan2": "unknown"}


def test_each_kind_of_batch_has_its_reader():
    assert INGESTS.keys() == set(BatchKind)


def test_a_user_of_another_site_sees_no_uplink(admin):
    other = session_client("viewer", name="bob")
    SiteLimit.objects.create(user=User.objects.get(username="bob"), site=Site.objects.create(name="other"))
    assert states(other) == {}
    assert "wan1" not in other.get("/wan/").text


def test_the_whole_office_is_one_change_that_can_be_reverted(admin):
    response = admin.post(
        f"/api/v1/config/changes/{ChangeSet.objects.get().pk}/revert/", {}, "application/json"
    )
    assert response.status_code < 300, response.text
    assert not Site.objects.exists()


def test_the_checks_run_without_a_pair(admin):
    post(admin, "gateways/paris-gw/troubleshoot", 202, host="192.0.2.6")
    assert [each.host for each in own_spec().diagnoses] == ["192.0.2.6"]
