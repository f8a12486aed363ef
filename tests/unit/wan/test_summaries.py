"""From a gateway's reporter to history: what travels when, and what pages, queries and steering make of it."""

from datetime import timedelta

import pytest
from django.db import connection
from django.utils import timezone

from apps.wan.formats.gateway_spec import SITE_LEASE
from apps.wan.history.portal.minute_queries import COLUMNS
from apps.wan.history.portal.minutes import hours_roll_up, minutes_pack, summaries_store
from apps.wan.history.portal.samples import latest_set
from apps.wan.lan.portal.models import LanReport, LanSettings, UsageHour
from apps.wan.pairs.portal.models import ClassMonth, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.selectors import goodput_list
from apps.wan.pairs.portal.summaries import wan_metrics
from apps.wan.reservations.portal.capacity import capacity_of
from apps.wan.tasks import reconcile, rollup
from nfvportal.portal.fleet import leases
from nfvportal.portal.runtime.health.heartbeats import valkey
from tests.support.people import session_client
from tests.unit.wan.reporting_gateway import ROLE, series
from tests.unit.wan.reporting_gateway import start as start

pytestmark = pytest.mark.django_db


def test_a_quiet_link_sends_one_summary_a_minute_with_its_extremes(start):
    gateway = start()
    gateway.run(300)
    gateway.run(45, rtt_ms=8, rx_bps=0)
    gateway.run(15, rtt_ms=40, rx_bps=4000, loss_ratio=0.2, jitter_ms=5)
    assert gateway.fast_seconds() == list(range(0, 120, 5)), "only after the start"
    assert series("1m")[-1] == {
        "at_s": gateway.start_s + 300, "rtt_ms": 16, "rtt_ms_min": 8, "rtt_ms_max": 40, "jitter_ms": 2,
        "loss_ratio": 0.05, "rx_bps": 1000, "rx_bps_min": 0, "rx_bps_max": 4000, "tx_bps": 80, "tx_bps_min": 80,
        "tx_bps_max": 80,
    }  # fmt: skip
    assert [row["at_s"] - gateway.start_s for row in series("raw") if row["is_summary"]] == [
        120,
        180,
        240,
        300,
    ]


@pytest.mark.parametrize(("age_s", "rtts_s"), [(80, [0.01]), (160, [])])
def test_metrics_and_queries_use_the_latest_summary(start, age_s, rtts_s):
    gateway = start()
    gateway.run(300)
    gateway.deliver()
    gateway.now_s += age_s
    (family,) = (each for each in wan_metrics() if each.name.endswith("round_trip_seconds"))
    assert [sample.value for sample in family.samples] == rtts_s
    assert [
        row["rtt_ms"] / 1000 for row in capacity_of(SitePair.objects.all(), ())["links"] if row["rtt_ms"]
    ] == rtts_s


def test_many_links_take_turns_at_their_current_hour(start, monkeypatch):
    monkeypatch.setattr("apps.wan.history.portal.minutes.ROLLED_UP_AT_ONCE", 1)
    links, now = list(WanLink.objects.values_list("pk", flat=True)), timezone.now()
    minute = dict.fromkeys(COLUMNS.values(), 1)
    summaries_store((pk, now.replace(second=0, microsecond=0), minute) for pk in links)
    counts = []
    for _ in links:
        hours_roll_up(now)
        with connection.cursor() as cursor:
            cursor.execute("SELECT count(*) FROM wan_linkhour")
            counts += cursor.fetchone()
    assert counts == [1, 2, 3]


def test_the_chart_has_summaries_but_nothing_before_the_start(start, pair):
    gateway = start()
    gateway.now_s += 45
    gateway.run(195)
    gateway.deliver()
    assert [point["at_s"] - gateway.start_s for point in goodput_list(pair)] == [45, 50, 55, *range(60, 240)]


def test_the_minutes_around_an_incident_outlast_a_dead_connection(start):
    gateway = start()
    gateway.run(600)
    gateway.run(300, state="down", rtt_ms=None, loss_ratio=1)
    gateway.outbox.take()
    assert gateway.fast_seconds() == [*range(0, 120, 5), *range(480, 720, 5)]


def test_a_link_that_flaps_for_an_hour_stops_sending_fast_samples(start):
    gateway = start()
    for state in ("up", "down") * 30:
        gateway.run(60, state=state)
    assert 1000 < 5 * len(gateway.fast_seconds()) < 1400
    assert len(series("1m")) == 60


@pytest.mark.parametrize("side", ["gateway_a", "gateway_b"])
def test_a_state_without_an_event_arrives_at_once(start, side):
    gateway = start(side)
    for state in ("up", "pausing", "lossy"):
        gateway.run(5, state=state)
        gateway.deliver()
        assert LinkState.objects.get().state == state
        gateway.now_s += 600
    assert bool(series("raw")) == (side == "gateway_a")


@pytest.mark.parametrize("key", ["branch-hq", SITE_LEASE])
def test_a_lease_brings_recent_samples_at_once_and_expires(start, key):
    gateway = start()
    gateway.run(600)
    gateway.telemetry.lease(ROLE, key, 30)
    assert gateway.fast_seconds()[-1] == 595
    gateway.run(120)
    assert gateway.fast_seconds()[24:] == list(range(475, 630, 5))


@pytest.mark.parametrize("reason", ["setting", "older portal"])
def test_every_sample_is_sent(start, reason):
    gateway = start(has_fast_samples=reason == "setting")
    gateway.telemetry.has_summaries = reason == "setting"
    gateway.run(600)
    assert sum("rtt_ms" in columns for columns in gateway.deliver()) == 120


def test_steering_reacts_before_the_next_summary_and_holds_without_fast_samples(start):
    gateway = start(traffic_classes=["voice"], class_limits=["voice=100ms"])
    gateway.run(600)
    for seconds, rtt_ms, is_avoided in ((25, 200, True), (395, 200, True), (300, 90, True), (25, 10, False)):
        gateway.run(seconds, rtt_ms=rtt_ms)
        gateway.deliver()
        reconcile()
        assert ("voice=fiber" in SitePair.objects.get().shortfalls) == is_avoided


def test_volumes_and_usage_count_once_whether_watched_or_not_and_through_a_lost_connection(start):
    gateway = start()
    LanSettings.objects.create(gateway=gateway.device, counts_usage=True)
    for step in range(100):
        if step == 70:
            assert not [columns for columns in gateway.deliver() if "new_state" not in columns]
            gateway.telemetry.lease(ROLE, SITE_LEASE, 30)
        gateway.sample(pair="branch-hq", link="fiber", name="voice", tx_bps=8, dropped_count=0, sent_bytes=7)
        gateway.sample(interval_s=5, hosts=[["10.1.1.9", 3, 1]], destinations=[])
        if step == 72:
            assert gateway.outbox.take()  # sent, but never received
            assert gateway.telemetry.spool.take()
            gateway.telemetry.spool.reconnected()
        gateway.run(5)
    gateway.reporter.summarise(is_last=True)
    gateway.deliver()
    assert ClassMonth.objects.get().tx_bytes == 700
    assert UsageHour.objects.get().hosts == {"10.1.1.9": [300, 100, ""]}


@pytest.mark.parametrize(("is_sparing", "interval_s"), [(False, 295), (True, 895)])
def test_a_portal_with_very_many_agents_gets_usage_less_often(start, is_sparing, interval_s):
    gateway = start()
    LanSettings.objects.create(gateway=gateway.device, counts_usage=True)
    gateway.telemetry.is_sparing = is_sparing
    for _ in range(interval_s // 5 + 1):
        gateway.sample(interval_s=5, hosts=[["10.1.1.9", 3, 1]], destinations=[])
        gateway.run(5)
    gateway.deliver()
    assert gateway.device.lan_report.usage["interval_s"] == interval_s


def test_a_renewed_dhcp_lease_is_reported_before_it_would_expire(start):
    gateway, reported = start(), set()
    for minute in range(30):
        gateway.sample(leases=[["02:00:00:00:00:01", "10.1.1.9", "desk", 600 - minute % 5 * 60]])
        gateway.now_s += 60
        gateway.deliver()
        report = LanReport.objects.get()
        assert report.leases[0]["expires_at_s"] > gateway.now_s
        reported.add(report.leases_at)
    assert len(reported) == 6


def test_summaries_that_arrive_hours_late_complete_their_hour(start):
    gateway = start()
    for rtt_ms in (10, 30):
        gateway.run(1800, rtt_ms=rtt_ms)
        gateway.now_s += 7200
        gateway.deliver()
        rollup()
        gateway.now_s -= 7200
    assert (len(series("1m")), [row["rtt_ms"] for row in series("1h")]) == (60, [20])


def test_minutes_of_earlier_versions_are_packed_without_loss(pair):
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_linkminute
            SELECT id, date_trunc('minute', now()) - n * interval '7 minutes', nullif(n % 9, 0) / 7.0, random(),
                   random(), 1e9 * random(), random(), 240
            FROM wan_wanlink, generate_series(10, 500) n"""
        )
        before = series("1m")
        for _ in range(4):
            minutes_pack(timezone.now() + timedelta(minutes=1))
        cursor.execute("SELECT count(*) FROM wan_linkminute")
        assert (cursor.fetchone(), len(before)) == ((0,), 491)
    assert series("1m") == before


@pytest.fixture
def granted(monkeypatch):
    keys = []
    valkey().delete(leases.KEY)
    monkeypatch.setattr(leases, "agent_tell", lambda *_, key, **__: keys.append(key))
    yield keys
    valkey().delete(leases.KEY)


def test_only_questions_about_one_site_start_a_lease(pair, granted):
    client = session_client("admin")
    for path in (
        "/",
        "/metrics",
        "/wan/pairs/",
        "/api/v1/wan/links/",
        "/api/v1/wan/samples/?link=dsl&resolution=1m",
    ):
        assert client.get(path).status_code == 200
    assert not granted
    client.get("/api/v1/wan/samples/?link=dsl")
    client.get(f"/sites/{pair.gateway_a.site_id}/")
    assert granted == ["branch-hq", "branch-hq", SITE_LEASE]


def test_leases_are_capped_and_scripts_leave_some_for_pages(granted):
    for kind in ("script", "page"):
        for number in range(200):
            leases.lease_request(
                f"{kind}{number}", role=ROLE, key=kind, device_ids=lambda: [1], is_script=kind == "script"
            )
    assert granted == ["script"] * 50 + ["page"] * 50


def test_the_summary_of_a_link_that_was_just_deleted_costs_no_other(pair):
    link = WanLink.objects.order_by("pk").last().pk
    assert latest_set((pk, timezone.now(), 8, 1, 0, 0, 0, 0, 60, 0) for pk in (link, link + 1)) == {link: 0}
    connection.check_constraints()
