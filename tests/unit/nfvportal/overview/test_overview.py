"""The overview: a true summary, tiles, the map, alarms by incident, and the same queries at any size."""

import cProfile
import socket
import time
from collections.abc import Callable
from dataclasses import replace
from math import nan
from typing import Any

import pytest
from django.core.cache import cache
from django.db import connection
from django.test import Client
from django.test.utils import CaptureQueriesContext
from django.utils.html import escape

from nfvportal.plugins import Chart
from nfvportal.plugins.queues import QUEUES
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from nfvportal.portal.overview.dashboard import dashboard
from nfvportal.portal.overview.shared_result import SharedResult
from nfvportal.portal.overview.tiles import sparkline
from nfvportal.portal.runtime.health import heartbeats
from nfvportal.portal.runtime.health.heartbeats import valkey
from nfvportal.portal.runtime.health.selectors import STALE_S
from nfvportal.server.handover import socket_path
from nfvportal.server.listeners import unix_listen
from tests.support.alarms import alarm_make
from tests.support.nights import links_make, night_make, pairs_make, sites_make
from tests.support.people import session_client
from tests.support.tables import tables_analyze
from tests.unit.nfvportal.overview.extra_app import FAULTS, HERE, text_of

pytestmark = pytest.mark.django_db
CALLS_MAX = 1_000_000  # function calls for the page with 2,000 sites; it needs about a third of that
SIZE_MAX_BYTES = 100_000  # compressed


@pytest.fixture(autouse=True)
def fleet_process(settings, tmp_path):
    settings.PATHS = replace(settings.PATHS, run=tmp_path)
    with unix_listen(socket_path(tmp_path, 1), socket.SOCK_SEQPACKET):
        yield


def workers_seen(ago_s: float) -> None:
    for queue in QUEUES:
        valkey().set(heartbeats.PREFIX + queue, time.time() - ago_s)


def test_an_empty_portal_offers_the_first_steps_of_every_app() -> None:
    steps = [f'href="{step.url}"' for step in registry().first_steps]
    viewer, admin = text_of(session_client("viewer")), text_of(session_client("admin"))
    assert "An administrator adds the first site" in viewer
    assert steps
    assert [(step in viewer, step in admin) for step in steps] == [(False, True)] * len(steps)


def test_alarms_show_before_there_is_a_site() -> None:
    alarm_make("cluster:9", "cluster.no_leader", words="No member leads.")
    assert "No member leads." in text_of(session_client("viewer"))
    assert dashboard("otto")["summary"].status == "critical"


def test_a_healthy_network_is_one_sentence() -> None:
    sites_make()
    workers_seen(ago_s=0)
    assert dashboard("otto")["summary"] == ("up", "healthy", "All 8 sites are up.")
    page = text_of(session_client("operator"))
    assert "No open alarms" in page
    assert "data-post" not in page


def test_without_workers_the_network_is_not_healthy() -> None:
    sites_make()
    workers_seen(ago_s=STALE_S + 5)
    summary = dashboard("otto")["summary"]
    assert summary.status == "degraded"
    assert "All 8 sites are up. The portal is degraded" in summary.text


def test_an_outage_names_sites_and_causes() -> None:
    night_make(sites_make())
    shown = dashboard("otto")
    assert shown["summary"].status == "critical"
    assert shown["summary"].text.startswith(
        "Lyon is down; Nantes is offline; Nice and Paris are degraded; 4 sites are up. 5 open alarms."
    )
    provider, cluster = shown["problems"]  # the second is acknowledged
    assert (provider.count, cluster.count) == (4, 1)
    assert all(
        word in provider.summary for word in ("Lyon lost", "Nice and Paris lost", "Provider Nordlink: ")
    )
    assert [site.state for site in shown["sites"]] == ["down", "offline", "degraded", "degraded", "up"]
    rows = {
        registry().alarms["wan.link_down"].title,
        "Link failed",
        "Configuration change",
        "Maintenance window",
    }
    assert rows <= set(shown["axis"].rows)
    assert "otto: site update lyon" in text_of(session_client("viewer"))


def test_the_banner_begins_with_a_cause_that_took_several_sites_down() -> None:
    for site in sites_make()[:2]:
        alarm_make(
            f"link:{site.pk}", "wan.site_cut_off", site_id=site.pk, causes=["headquarters hq unreachable"]
        )
    assert dashboard("otto")["summary"].text.startswith("Headquarters hq unreachable: Lyon and ")


def test_dashboards_of_a_large_network_share_a_result_until_a_user_acts(monkeypatch) -> None:
    monkeypatch.setattr("nfvportal.portal.overview.dashboard.SHARED_FROM_SITES", 2)
    monkeypatch.setattr("nfvportal.portal.overview.shared_result.REUSE_FACTOR", 1e9)
    monkeypatch.setattr("nfvportal.portal.overview.shared_result.MAX_AGE_S", 1e9)
    alarm = alarm_make(site_id=sites_make()[0].pk, taken_by="olga")
    assert dashboard("olga")["problems"][0].button.label == "Unacknowledge"
    Alarm.objects.filter(pk=alarm.pk).delete()
    assert dashboard("otto")["problems"][0].button.label == "Take over from olga"
    audit_record(actor="otto", action="inventory.site_update", subject="lyon", before=None, after=None)
    assert dashboard("otto")["problems"] == []


def press(client: Client, username: str, label: str) -> None:
    (button,) = [each.button for each in dashboard(username)["problems"] if each.button.label == label]
    assert f'data-post="{button.url}" data-body="{escape(button.body)}">{label}<' in text_of(client)
    assert client.post(button.url, button.body, content_type="application/json").status_code == 200


@pytest.mark.slow
def test_one_button_acknowledges_an_incident() -> None:
    night_make(sites_make())
    otto = session_client("operator", name="otto")

    def holders() -> list[str]:
        return list(Alarm.objects.order_by("pk").values_list("taken_by", flat=True))

    press(otto, "otto", "Acknowledge")
    assert holders() == ["otto"] * 4 + ["olga"]
    press(otto, "otto", "Unacknowledge")
    press(otto, "otto", "Take over from olga")
    assert holders() == [""] * 4 + ["otto"]
    press(otto, "otto", "Unacknowledge")
    assert holders() == [""] * 5
    assert "data-post" not in text_of(session_client("viewer"))


def test_when_all_sites_are_offline_the_portal_is_the_suspect() -> None:
    sites_make()
    Device.objects.update(status="offline")
    assert "the portal's own network connection" in dashboard("otto")["summary"].text


def test_a_site_has_the_state_of_its_devices() -> None:
    lyon, nice, paris, lille, brest = (site.devices.get() for site in sites_make(5))
    alarm_make(device_id=lyon.pk, words="Fiber is down.")
    DesiredState.objects.create(device=nice, role="wan.gateway", applied_revision=1, applied_ok=False)
    Device.objects.filter(pk=paris.pk).update(status="unknown")
    Device.objects.filter(pk=lille.pk).update(status="unknown", roles=[])
    # The revision that failed has been replaced.
    DesiredState.objects.create(
        device=brest, role="wan.gateway", revision=2, applied_revision=1, applied_ok=False
    )
    assert [(site.name, site.state, site.detail) for site in dashboard("otto")["sites"]] == [
        ("lyon", "degraded", "Fiber is down."),
        ("nice", "degraded", "Configuration error on nice-gw."),
        ("paris", "pending", "Never connected: paris-gw."),
        ("brest", "up", ""),
        ("lille", "unmanaged", "No device has a role."),
    ]


def test_an_app_adds_a_tile_and_its_state_counts(app_enable: Callable[..., None]) -> None:
    sites_make(2)
    app_enable(tile=HERE + "tile")
    page = text_of(session_client("viewer"))
    assert "Extra: 2 &lt;b&gt;fans&lt;/b&gt; down." in page
    assert "<dt>Fans</dt><dd>7</dd>" in page
    assert "max 1,200 rpm" in page
    assert dashboard("otto")["summary"].status == "critical"


def test_an_unused_app_has_a_line_instead_of_a_tile() -> None:
    sites_make(2)
    page = text_of(session_client("admin"))
    assert 'id="tile-cluster"' not in page
    assert '<li data-app="cluster">' in page
    assert 'href="/cluster/add/"' in page
    assert 'href="/cluster/add/"' not in text_of(session_client("viewer"))


def test_a_chart_starts_at_zero_and_leaves_gaps_open() -> None:
    chart = sparkline(Chart("t", "ms", [(0, 0), (10, 2), (20, 2), (30, nan), (90, 1), (100, 1)]))
    assert (chart.peak, chart.line) == ("2 ms", "M0.0 100.0L10.0 13.0L20.0 13.0h0M90.0 56.5L100.0 56.5h0")
    assert sparkline(Chart("t", "", [(0, 0), (1, 0)])).line == "M0.0 100.0L100.0 100.0h0"
    assert sparkline(Chart("t", "", [(5, 1), (5, 2)])).line == ""


@pytest.mark.parametrize("function", FAULTS)
def test_a_failing_app_costs_only_its_own_parts(
    function: str, app_enable: Callable[..., None], caplog: pytest.LogCaptureFixture
) -> None:
    sites = sites_make(2)
    links_make(sites[0], sites)
    app_enable(tile=function, map_links=function)
    page = text_of(session_client("viewer"))
    assert page.count("The app failed to report its status") == 1
    assert "Extra links unavailable" in page
    assert "2 sites, 2 links" in page
    assert f"{function} failed" in caplog.text


def test_the_map_has_the_links_of_apps_and_the_others_of_the_inventory(
    app_enable: Callable[..., None],
) -> None:
    lyon, nice = sites = sites_make(2)
    links_make(lyon, sites)
    app_enable(map_links=HERE + "map_links")
    links = [
        ("nice-fiber", "down", "/extra/1/"),
        ("nice-lte", "idle", f"/sites/{nice.pk}/devices/?find=nice-lte#links"),
    ]
    assert dashboard("otto")["topology"].data["bundles"] == [(lyon.pk, nice.pk, links)]


@pytest.mark.slow
def test_the_map_is_geographic_if_many_sites_have_coordinates() -> None:
    def is_geographic(layout: str = "") -> Any:
        return dashboard("otto", layout)["topology"].data["is_geographic"]

    sites = sites_make(30)
    assert (is_geographic(), is_geographic("schematic"), is_geographic("nonsense")) == (True, False, True)
    Site.objects.filter(pk__gte=sites[15].pk).update(latitude=None)
    assert (is_geographic(), is_geographic("geographic")) == (False, True)
    Device.objects.all().delete()
    Site.objects.filter(pk__gte=sites[3].pk).delete()
    assert (is_geographic(), is_geographic("geographic")) == (False, True)
    Site.objects.update(latitude=1, longitude=1)
    assert not is_geographic("geographic")


def test_a_large_map_is_drawn_on_request(monkeypatch) -> None:
    monkeypatch.setattr("nfvportal.portal.overview.dashboard.MAP_UP_TO_SITES", 2)
    sites_make(3)
    client = session_client("viewer")
    without, drawn = (client.get(path).content.decode() for path in ("/", "/?layout=auto"))
    assert 'href="?layout=auto">Show the map of 3 sites' in without
    assert ("map-data" in without, "map-data" in drawn) == (False, True)


def test_nobody_waits_while_a_shared_result_is_renewed(monkeypatch) -> None:
    monkeypatch.setattr("nfvportal.portal.overview.shared_result.REUSE_FACTOR", 0)
    shared = SharedResult()
    assert shared.get("key", lambda: "old") == "old"
    assert shared.get("key", lambda: f"after {shared.get('key', pytest.fail)}") == "after old"


def cost_of(client: Client, path: str) -> tuple[int, int]:
    """Return a page's queries and bytes."""
    cache.clear()
    with CaptureQueriesContext(connection) as queries:
        response = client.get(path, headers={"Accept-Encoding": "gzip"})
    assert response.status_code == 200
    return len(queries), len(response.content)


@pytest.mark.slow
@pytest.mark.long
def test_two_thousand_sites_take_as_many_queries_as_thirty() -> None:
    client = session_client("operator")
    sites = sites_make(30)
    pairs_make(links_make(sites[0], sites), down={"nice-fiber"})
    night_make(sites, troubled=2)
    paths = ("/", "/sites/", sites[0].get_absolute_url(), "/search/?q=branch")
    few = [cost_of(client, path)[0] for path in paths]
    more = Site.objects.bulk_create(
        Site(name=f"s{at}", latitude=at / 40, longitude=at % 50) for at in range(1970)
    )
    Device.objects.bulk_create(Device(name=site.name, site=site, roles=["wan.gateway"]) for site in more)
    pairs_make(links_make(sites[0], more), down={f"{site.name}-fiber" for site in more[:150]})
    for site in more[:50]:
        alarm_make(f"link:{site.pk}", site_id=site.pk)
    tables_analyze()
    many = [cost_of(client, path) for path in paths]
    assert [queries for queries, _ in many] == few
    assert max(size for _, size in many) < SIZE_MAX_BYTES
    with cProfile.Profile() as profile:  # unlike time, the number of calls does not depend on the machine
        client.get("/?layout=schematic")
    assert sum(entry.callcount for entry in profile.getstats()) < CALLS_MAX
