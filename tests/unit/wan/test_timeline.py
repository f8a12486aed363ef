"""From a gateway's reporter to its site's timeline: tracks, findings, and the alarm for poor quality."""

import time
from datetime import UTC, datetime

import pytest
from django.db import connection

from apps.wan.internet.portal.models import WanSettings
from apps.wan.lan.portal.models import LanSettings
from apps.wan.pairs.portal.models import LinkState, WanLink
from apps.wan.tasks import reconcile
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Link
from tests.support.demo import failover_make
from tests.support.people import session_client
from tests.unit.wan.reporting_gateway import start as start

pytestmark = pytest.mark.django_db


@pytest.fixture
def gateway(start):
    Link.objects.filter(name="fiber").update(provider="Telco", capacity_bps=50_000_000)
    gateway = start()
    LanSettings.objects.get_or_create(gateway=gateway.device)
    gateway.run(300)
    return gateway


@pytest.fixture
def timeline(gateway):
    client = session_client("admin")

    def ask(since_s=0, until_s=3000, site_id=gateway.device.site_id, **more):
        gateway.deliver()
        query = {"since": gateway.start_s + since_s, "until": gateway.start_s + until_s, **more}
        assert client.get(f"/sites/{site_id}/history/", query).status_code == 200
        answer = client.get(f"/api/v1/inventory/sites/{site_id}/timeline/", query).json()
        assert not answer["failed_apps"]
        return answer

    ask.client = client
    return ask


def messages(answer):
    return [each["message"] for each in answer["findings"]]


def fail(gateway, *times_s):
    began, ended = (datetime.fromtimestamp(gateway.start_s + at_s, UTC) for at_s in times_s)
    failover_make(at=began, restored_at=ended)


def test_a_quiet_range_has_tracks_with_gaps_and_no_finding(gateway, timeline):
    gateway.now_s += 300
    gateway.run(120)
    answer = timeline()
    tracks = {track["name"]: track for track in answer["tracks"]}
    assert tracks["wan.rtt"]["series"][0]["values"][:74] == [10] * 30 + [None] * 30 + [10] * 12 + [None] * 2
    assert tracks["wan.call_quality"]["series"][0]["values"][0] == pytest.approx(4.4, abs=0.05)
    assert (tracks["wan.rtt"]["is_stale"], timeline(0, 700)["tracks"][0]["is_stale"]) == (True, False)
    assert answer["findings"] == []


def test_a_provider_that_loses_packets_is_found_although_its_link_fails_briefly(gateway, timeline):
    gateway.run(180, loss_ratio=0.1)
    gateway.run(300)
    fail(gateway, 400, 401)
    assert messages(timeline()) == [
        "Provider Telco lost 10.0 % of the packets on fiber for 3 min.",
        "Link fiber of Telco was down for 1 s.",
    ]
    assert messages(timeline(600)) == []


def test_a_busy_gateway_is_named_beside_the_loss(gateway, timeline, monkeypatch):
    monkeypatch.setattr("apps.wan.history.agent.load._cpu_ticks", lambda: (0, 4 * gateway.now_s))
    gateway.run(240, loss_ratio=0.1)
    gateway.run(120)
    (finding,) = timeline()["findings"]
    assert "CPU was over 90 % busy" in finding["evidence"][-1]


def test_a_headquarters_shows_its_branches_links_from_its_own_side(gateway, timeline, pair):
    gateway.run(180, loss_ratio=0.1, rx_bps=8_000_000, tx_bps=1_000_000)
    gateway.run(120)
    answer = timeline(site_id=pair.gateway_b.site_id)
    values = {track["name"]: track["series"][0]["values"][36] for track in answer["tracks"]}
    assert (values["wan.download"], values["wan.upload"]) == (1, 8)
    assert messages(answer) == ["At branch: Provider Telco lost 10.0 % of the packets on fiber for 3 min."]


def test_the_probes_that_a_failure_costs_are_no_packet_loss(gateway, timeline):
    gateway.run(20, loss_ratio=1, rtt_ms=None)
    gateway.run(100)
    fail(gateway, 300, 320)
    answer = timeline()
    assert messages(answer) == ["Link fiber of Telco was down for 20 s."]
    assert "Failover" in {each["kind"] for each in answer["marks"]}


def test_the_host_that_fills_the_uplink_is_named_and_the_provider_is_not_blamed(
    gateway, timeline, monkeypatch
):
    monkeypatch.setattr(
        "apps.wan.history.agent.load._cpu_ticks", lambda: (3 * gateway.now_s, 4 * gateway.now_s)
    )
    gateway.sample(leases=[["02:00:00:00:00:01", "10.1.1.9", "backup", 40_000]])
    gateway.deliver()
    for _ in range(24):
        gateway.sample(
            at_s=gateway.now_s + 5, interval_s=5, hosts=[["10.1.1.9", 1, 30_000_000]], destinations=[]
        )
        gateway.sample(pair="branch-hq", link="fiber", name="bulk", tx_bps=8, dropped_count=2, sent_bytes=7)
        gateway.run(5, tx_bps=49_000_000, loss_ratio=0.05)
    answer = timeline()
    assert messages(answer) == ["Host backup (10.1.1.9) filled the upload of fiber for 2 min."]
    values = {track["name"]: track["series"][0]["values"][36] for track in answer["tracks"]}
    assert (values["wan.queue_drops"], values["wan.load"]) == (24, 25)


def test_a_new_rule_is_found_with_the_change_that_added_it(gateway, timeline):
    def post(table, **body):
        assert timeline.client.post(f"/api/v1/wan/{table}/", body, "application/json").status_code == 201

    LanSettings.objects.all().delete()
    gateway.now_s = time.time() - 1
    post("zone-policies", name="shops", rules=["deny any to any udp:5060"])
    post("lan-settings", gateway="gw-a", zone_policy="shops")
    call = {"source": "10.1.1.9", "destination": "10.2.0.5", "service": "udp:5060", "hit_count": 3}
    gateway.sample(denied_by="deny any to any udp:5060", **call)
    gateway.reporter.summarise()
    found = timeline(3600, 20_000, address="10.1.1.9")["findings"]
    assert {each["kind"] for each in found} == {"config.change", "wan.denied"}
    assert timeline(3600, 20_000, address="10.1.1.10")["findings"] == []


@pytest.mark.parametrize(
    "query",
    ["range=year", "since=soon", "since=9999999999", "since=1", "until=1e400", "address=x", "since=%00"],
)
def test_a_bad_range_is_named(pair, query):
    client, path = session_client("viewer"), f"/sites/{pair.gateway_a.site_id}/timeline/?{query}"
    assert client.get(path.replace("timeline", "history")).status_code == 400
    assert query.partition("=")[0] in client.get(f"/api/v1/inventory{path}").json()["detail"]


@pytest.mark.parametrize(("other_state", "is_alarm"), [("down", True), ("up", False)])
def test_loss_on_the_last_link_raises_an_alarm(pair, other_state, is_alarm):
    for row in WanLink.objects.all():
        state = "up" if row.link.name == "fiber" else other_state
        LinkState.objects.create(wan_link=row, device=pair.gateway_a, state=state, since=datetime.now(UTC))
    with connection.cursor() as cursor:
        cursor.execute(
            """INSERT INTO wan_linkminute SELECT %s, date_trunc('minute', now()) - n * interval '1 minute', 9, 9, 0.06,
                      1, 1, 240 FROM generate_series(1, 3) n""",
            [WanLink.objects.get(link__name="fiber").pk],
        )
    reconcile()
    assert [row.subject for row in Alarm.objects.filter(kind="wan.poor_quality")] == ["fiber"] * is_alarm


def test_a_measured_rate_shows_on_the_link_and_the_timeline(gateway, timeline, pair):
    def shown():
        gateway.deliver()
        rows = timeline.client.get("/api/v1/wan/links/").json()["results"]
        return next(
            (row["measured_down_bps"], row["measured_up_bps"]) for row in rows if row["name"] == "fiber"
        )

    WanSettings.objects.update(measures_rates=True)
    gateway.sample(link="fiber", up_bps=None, down_bps=5_000_000)
    gateway.run(120)
    assert shown() == (5_000_000, None)
    gateway.sample(link="fiber", up_bps=None, down_bps=None)
    gateway.run(120)
    assert shown() == (None, None)
    answer = timeline(360)
    (track,) = (each for each in answer["tracks"] if each["name"] == "wan.measured_download")
    assert set(track["series"][0]["values"]) == {5, 50, None}
    assert messages(answer) == ["The download of fiber was slower than its bandwidth for 1 min."]
