"""REST of wan: shapes with units, pages, filters, entity tags."""

import io
import time
from datetime import timedelta
from typing import Any
from urllib.parse import urlsplit

import openpyxl
import pytest
from django.contrib.auth.models import AnonymousUser
from django.test import Client
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.maps import map_set
from apps.wan.pairs.portal.models import MapEpoch, SitePair, VirtualSubnet
from apps.wan.pairs.portal.services import pair_save, pairs_delete
from apps.wan.tasks import ingest_gateway_samples, rollup
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Link, Site
from tests.support.demo import failover_make
from tests.support.devices import device_id
from tests.support.people import session_client, token_client
from tests.unit.wan.sample_columns import gateway_columns

pytestmark = pytest.mark.django_db
API = "/api/v1/wan"


@pytest.fixture
def client(pair: SitePair) -> Client:
    return token_client("operator", can_write=True)


def _get(client: Client, path: str, status: int = 200) -> Any:
    answer = client.get(path if path.startswith("/") else f"{API}/{path}")
    assert answer.status_code == status, answer.content
    return answer.json()


def _put(client: Client, body: Any, tag: str | None, query: str = "") -> Any:
    headers = {} if tag is None else {"If-Match": tag}
    return client.put(f"{API}/map/{query}", body, content_type="application/json", headers=headers)


def test_link_carries_units_state_fault_and_newest_measurement(client: Client) -> None:
    at_s = round(time.time(), 3)
    ingest_gateway_samples(device_id("gw-a"), gateway_columns(at_s))
    Event.objects.create(
        type="lab.fault_started", subject="fiber", at=timezone.now(), severity="info", data={"kind": "loss"}
    )
    links = {link["name"]: link for link in _get(client, "links/")["results"]}
    fiber = links["fiber"]
    assert fiber == {
        "interval_s": None,
        "measured_down_bps": None,
        "measured_up_bps": None,
        "drain": None,
        "is_spare": False,
        "internet": None,
        "id": fiber["id"], "name": "fiber", "provider": "Northline", "capacity_bps": 50_000_000, "delay_ms": 5.0,
        "state": "up", "direction": "", "since_s": pytest.approx(at_s), "fault": "loss", "at_s": pytest.approx(at_s),
        "goodput_bps": 4e6, "rx_bps": 1e6, "tx_bps": 4e6, "rtt_ms": 10.5, "jitter_ms": 0.5, "loss_ratio": 0.0,
        "tunnel": None, "metering": None, "mtu_bytes": None, "high_loss_ratio": None,
    }  # fmt: skip
    assert (links["dsl"]["fault"], links["dsl"]["loss_ratio"]) == ("", 0.25)
    assert _get(client, f"links/{fiber['id']}/") == fiber


def test_a_metered_link_says_what_probing_costs_and_its_gateways_probe_it_seldom(client: Client) -> None:
    Link.objects.filter(name="dsl").update(monthly_gb=10)
    links = {link["name"]: link for link in _get(client, "links/")["results"]}
    assert links["dsl"]["metering"] == {
        "monthly_gb": 10.0, "probing_gb": 0.46, "probe_interval_s": 1.0, "detection_s": 2.0
    }  # fmt: skip
    for name in ("gw-a", "gw-b"):
        spec = gateway_spec(Device.objects.get(name=name))
        assert spec is not None
        (asked,) = parse_gateway_spec(spec)
        assert asked.spec is not None
        assert {link.name: link.idle_s for link in asked.spec.links if link.idle_s} == {"dsl": 1.0}


def test_link_of_which_nothing_is_known_says_so(client: Client) -> None:
    link = _get(client, "links/")["results"][0]
    assert link["state"] == "unknown"
    assert {link[name] for name in ("since_s", "at_s", "goodput_bps", "rtt_ms", "loss_ratio")} == {None}


def test_number_of_queries_does_not_grow_with_the_links(
    client: Client, django_assert_max_num_queries: Any
) -> None:
    ingest_gateway_samples(device_id("gw-a"), gateway_columns())
    with django_assert_max_num_queries(8):
        _get(client, "links/")


def test_virtual_subnets_and_epochs(client: Client, pair: SitePair) -> None:
    subnets = _get(client, "virtual-subnets/")["results"]
    assert [(row["index"], row["prefix"], row["is_default"], row["home"]) for row in subnets] == [
        (1, "10.1.1.0/24", True, None), (2, "10.1.2.0/24", False, None), (3, "10.1.3.0/24", False, None),
    ]  # fmt: skip
    map_set(pair=pair, homes={1: "lte"}, actor=AnonymousUser(), reason="try")
    newest, first = _get(client, "map-epochs/")["results"]
    assert newest.keys() == {"number", "mapping", "reason", "actor", "at_s"}
    assert (newest["number"], newest["mapping"]["1"], newest["reason"]) == (2, "lte", "try")
    assert (first["number"], first["actor"]) == (1, "gateways")
    assert newest["at_s"] == pytest.approx(time.time(), abs=60)


@pytest.mark.parametrize("path", ["map-epochs", "failovers"])
def test_pages_walk_everything_newest_first_also_while_rows_are_added(
    path: str, client: Client, pair: SitePair
) -> None:
    def add(number: int) -> None:
        if path == "failovers":
            failover_make(restored_at=timezone.now(), direction=str(number))
        else:
            MapEpoch.objects.create(pair=pair, number=number, mapping={}, reason=str(number), actor="")

    for number in range(2, 13):
        add(number)
    whole = _get(client, f"{path}/")["results"]
    assert len(whole) >= 11
    url, seen = f"{API}/{path}/?page_size=3", []
    while url:
        page = _get(client, url)
        seen += page["results"]
        add(100 + len(seen))
        url = page["next"] and f"{urlsplit(page['next']).path}?{urlsplit(page['next']).query}"
    assert seen == whole


def test_failover_shape_and_filter(client: Client) -> None:
    at = timezone.now()
    failover = failover_make(
        "dsl", at=at, lost_ms=12.5, stall_ms=40.0, transport_ms=50.0, fault_at=at, reports={"gw-b": {}}
    )
    failover_make("fiber")
    (row,) = _get(client, "failovers/?link=dsl")["results"]
    assert row == {
        "id": failover.pk, "link": "dsl", "direction": "rx", "fault_at_s": at.timestamp(),
        "last_heard_at_s": at.timestamp(), "detected_at_s": at.timestamp(), "acted_at_s": at.timestamp(),
        "detection_ms": 30.0, "action_ms": 2.0,
        "transport_ms": 50.0, "lost_ms": 12.5, "stall_ms": 40.0, "counted_by": "",
        "is_test": False, "moves": [], "reported_by": ["gw-b"],
        "restored_at_s": None,
    }  # fmt: skip
    assert _get(client, f"failovers/{failover.pk}/") == row
    assert _get(client, "failovers/?link=nowhere")["results"] == []


def test_a_host_without_agent_gets_its_settings_as_files(client: Client) -> None:
    files = _get(client, "host-settings/?device=branch-host")["files"]
    assert {file["system"] for file in files} == {"systemd-networkd", "NetworkManager", "Any other Linux"}
    assert all("10.1.2.10" in file["text"] for file in files if "systemd/system" not in file["path"])
    pages = session_client("viewer")
    assert "From=10.1.2.10" in pages.get("/wan/hosts/branch-host/").content.decode()
    assert "tcp_rmem" in pages.get("/wan/hosts/hq-server/").content.decode()
    Device.objects.filter(name="hq-server").update(site=Site.objects.create(name="lonely"))
    assert "must be at a site of a site pair" in pages.get("/wan/hosts/hq-server/").content.decode()


UNKNOWN = [
    ("links/?color=red", "color"), ("links/?name=fiber", "name"), ("failovers/?links=dsl", "links"),
    ("map/?page_size=5", "page_size"),
    ("map-epochs/?link=x", "link"), ("virtual-subnets/?index=1", "index"), ("samples/?link=fiber&until=1", "until"),
    ("charts/goodput/?x=", "x"), ("failovers/?link=a%00b", "link"), ("failovers/?page_size=0", "page_size"),
    ("failovers/?page_size=501", "page_size"), ("failovers/?cursor=zzz", "cursor"), ("failovers/1/?link=dsl", "link"),
    ("samples/", "link"), ("samples/?link=nowhere", "link"), ("samples/?link=fiber&since=soon", "since"),
    ("samples/?link=fiber&since=nan", "since"), ("samples/?link=fiber&since=1e14", "since"),
    ("samples/?link=fiber&since=-1e14", "since"), ("samples/?link=fiber&resolution=1d", "resolution"),
]  # fmt: skip


def test_unknown_and_impossible_parameters_are_refused_by_name(client: Client) -> None:
    for path, field in UNKNOWN:
        problem = _get(client, path, 400)
        assert [error["field"] for error in problem["errors"]] == [field], path


@pytest.mark.parametrize(
    "path",
    [
        "links/0/",
        "links/abc/",
        "links/99999999999999999999/",
        "failovers/0/",
        "charts/nothing/",
        "map/?pair=nothing",
    ],
)
def test_what_is_not_there_is_a_problem_404(path: str, client: Client) -> None:
    assert _get(client, path, 404)["status"] == 404


def test_map_is_changed_only_from_its_newest_version(client: Client) -> None:
    read = client.get(f"{API}/map/")
    tag, body = read.headers["ETag"], {"mapping": {"1": "lte"}, "reason": "test"}
    refused = _put(client, body, None)
    assert (refused.status_code, refused.json()["title"]) == (428, "If-Match required")
    changed = _put(client, body, tag)
    assert (changed.status_code, changed.json()["mapping"]["1"], changed.json()["number"]) == (200, "lte", 2)
    late = _put(client, {"mapping": {"1": "dsl"}}, tag)
    assert (late.status_code, late.json()["current_tag"]) == (412, changed.headers["ETag"])
    assert late.headers["ETag"] == changed.headers["ETag"]
    assert VirtualSubnet.objects.get(index=1).home.link.name == "lte"  # type: ignore[union-attr]
    assert _put(client, {"mapping": {"1": "dsl"}}, f'"x", {changed.headers["ETag"]}').status_code == 200
    assert _get(client, "map/")["number"] == 3


@pytest.mark.parametrize(
    ("body", "field"),
    [({}, "mapping"), ({"mapping": {}}, "mapping"), ({"mapping": {"9": "lte"}}, "mapping.9"),
     ({"mapping": {"1": "nowhere"}}, "mapping.1"), ({"mapping": {"one": "lte"}}, "mapping.one"),
     ({"mapping": {"1": "lte"}, "why": "x"}, "why"), ({"mapping": {"1": "lte"}, "reason": "x" * 201}, "reason"),
     ({"mapping": {"1": 5.5}}, "mapping.1"), ({"mapping": ["lte"]}, "mapping"),
     ({"mapping": {"1": None}}, "mapping.1")],
)  # fmt: skip
def test_broken_maps_are_refused_by_field(body: Any, field: str, client: Client) -> None:
    answer = _put(client, body, "*")
    assert answer.status_code == 400, answer.content
    assert [error["field"] for error in answer.json()["errors"]] == [field]
    assert MapEpoch.objects.count() == 1


def test_pair_must_be_named_when_there_are_two_and_may_lack_a_map(client: Client) -> None:
    host, server = Device.objects.get(name="branch-host"), Device.objects.get(name="hq-server")
    SitePair.objects.create(name="other", gateway_a=host, gateway_b=server, probe_key_sealed="x")
    assert _get(client, "map/", 400)["errors"][0]["field"] == "pair"
    assert _get(client, "map/?pair=branch-hq")["number"] == 1
    assert "no map yet" in _get(client, "map/?pair=other", 404)["detail"]


def test_samples_raw_and_by_minute(client: Client) -> None:
    now_s = time.time()
    for age_s in (400, 2, 1):
        ingest_gateway_samples(device_id("gw-a"), gateway_columns(now_s - age_s, rtt_ms=[float(age_s)] * 3))
    recent = _get(client, "samples/?link=fiber")
    assert (recent["link"], recent["resolution"]) == ("fiber", "raw")
    assert [sample["rtt_ms"] for sample in recent["samples"]] == [2.0, 1.0]
    assert recent["samples"][0].keys() == {
        "at_s",
        "rtt_ms",
        "jitter_ms",
        "loss_ratio",
        "rx_bps",
        "tx_bps",
        "is_summary",
    }
    assert len(_get(client, f"samples/?link=fiber&since={now_s - 500}")["samples"]) == 3
    rollup()
    minutes = _get(client, f"samples/?link=fiber&since={now_s - 120}&resolution=1m")
    assert minutes["resolution"] == "1m"
    assert {sample["at_s"] % 60 for sample in minutes["samples"]} == {0}


def test_a_month_has_each_link_with_its_failures_and_its_volume(client: Client) -> None:
    now = timezone.now()
    ingest_gateway_samples(device_id("gw-a"), gateway_columns(now.timestamp()))
    rollup()
    began = max(now - timedelta(seconds=40), now.replace(day=1, hour=0, minute=0, second=0, microsecond=0))
    failover_make("fiber", last_heard_at=began, restored_at=now)
    report = _get(client, "report/")
    assert report["since_s"] <= began.timestamp() < report["until_s"]
    fiber, *others = report["links"]
    assert (fiber["link"], fiber["failure_count"]) == ("fiber", 1), "the worst is first"
    down_s = (now - began).total_seconds()
    known_s = min(60 + down_s, report["until_s"] - report["since_s"])
    assert fiber["known_s"] == pytest.approx(known_s, abs=0.01)
    assert fiber["down_s"] == fiber["longest_s"] == pytest.approx(down_s, abs=0.01)
    assert fiber["availability"] == pytest.approx(1 - down_s / known_s, abs=0.001)
    assert (fiber["rx_bytes"], fiber["tx_bytes"], fiber["busiest_bps"]) == (1e6 * 60 / 8, 4e6 * 60 / 8, 4e6)
    assert [(link["availability"], link["failures"]) for link in others] == [(1, []), (1, [])]
    hours = _get(client, f"samples/?link=fiber&since={report['since_s']}&resolution=1h")["samples"]
    assert [(hour["at_s"] % 3600, hour["rtt_ms"]) for hour in hours] == [(0, 10.5)]


def test_a_link_that_left_its_pair_stays_in_the_report_and_goes_on_when_it_is_back(
    client: Client, pair: SitePair
) -> None:
    now = timezone.now()
    ingest_gateway_samples(device_id("gw-a"), gateway_columns(now.timestamp()))
    rollup()
    began = now - timedelta(seconds=1)
    failover_make("dsl", last_heard_at=began, restored_at=now)
    report = _get(client, "report/")
    before = report["links"]
    links = {row.link.name: row.link for row in pair.links.all()}
    for kept in ([links["fiber"], links["lte"]], list(links.values())):
        pair_save(pair=pair, links=kept, actor="test")
        assert _get(client, "report/")["links"] == before
        hours = _get(client, f"samples/?link=dsl&since={report['since_s']}&resolution=1h")
        assert len(hours["samples"]) == 1
    pairs_delete(pairs=[pair], actor="test")
    assert _get(client, "report/")["links"] == before


def test_links_that_are_silent_together_are_unknown_and_not_available(client: Client) -> None:
    ingest_gateway_samples(device_id("gw-a"), gateway_columns(rtt_ms=[None] * 3, loss_ratio=[1.0] * 3))
    rollup()
    assert [(link["availability"], link["loss_ratio"]) for link in _get(client, "report/")["links"]] == [
        (None, 1)
    ] * 3


def test_a_month_of_long_ago_is_unknown_and_one_to_come_refused(client: Client) -> None:
    old = _get(client, "report/?month=2020-12")
    assert old["until_s"] - old["since_s"] == 31 * 86400
    assert {link["availability"] for link in old["links"]} == {None}
    for month in ("2999-01", "2026", "2026-13", "9999-12"):
        assert _get(client, f"report/?month={month}", 400)["errors"][0]["field"] == "month"


def test_a_month_for_a_spreadsheet(client: Client) -> None:
    answer = client.get(f"{API}/report/export/?month=2020-12")
    assert 'filename="wan-2020-12.csv"' in answer.headers["Content-Disposition"]
    header, *rows = answer.content.decode().splitlines()
    assert header.startswith("link,pair,site,provider,capacity_bps,availability,")
    assert len(rows) == 3
    workbook = client.get(f"{API}/report/export/?month=2020-12&format=xlsx").content
    first, *others = openpyxl.load_workbook(io.BytesIO(workbook))["wan-2020-12"].values
    assert (list(first), [row[0] for row in others]) == (
        header.split(","),
        [row.split(",")[0] for row in rows],
    )


def test_charts_are_plotly_figures(client: Client) -> None:
    ingest_gateway_samples(device_id("gw-a"), gateway_columns())
    failover_make("dsl", lost_ms=None)
    goodput, failovers = _get(client, "charts/goodput/"), _get(client, "charts/failovers/")
    assert {trace["name"]: trace["y"] for trace in goodput["data"]} == {
        "dsl": [2.0],
        "fiber": [4.0],
        "lte": [3.0],
    }
    assert goodput["layout"]["shapes"][0]["y0"] == 80.0
    assert [trace["x"] for trace in failovers["data"]] == [[30.0], [2.0], [None]]
