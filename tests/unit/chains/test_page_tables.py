"""The tables and status lines that the server renders on the pages of chains."""

import html
import json
import re
import time
from datetime import timedelta
from unittest import mock

import pytest
from django.db import connection
from django.test.utils import CaptureQueriesContext

from apps.chains.models import NfType, Plan, ServerReport
from apps.chains.overview import tile
from apps.chains.services.placements import PlacementAsk, placement_make
from apps.chains.services.plans import plan_make
from apps.chains.tasks import ingest_classifier_samples, ingest_server_samples
from apps.chains.views.chain import PARTS
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.jobs.models import Job
from tests.support.chains import (
    chain_body,
    chain_make,
    classifier_columns,
    deployed,
    plan_of,
    runnable,
    server_columns,
    servers_report,
)
from tests.support.devices import device_id
from tests.support.people import session_client
from tests.support.web import user_make
from tests.unit.chains.alert_reports import MATCH, report

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]
MARKUP = "<b>bold</b>"


@pytest.fixture(autouse=True)
def samples_stay_fresh():
    """However slowly the test runs."""
    with (
        mock.patch("apps.chains.selectors.FRESH", timedelta(minutes=5)),
        mock.patch("apps.chains.selectors.live.FRESH", timedelta(minutes=5)),
    ):
        yield


@pytest.fixture
def viewer():
    return session_client("viewer")


@pytest.fixture
def operator():
    return session_client("operator")


def text_of(markup):
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", markup)).split())


def rows(page, name):
    """Return the texts of a table's cells."""
    body = re.search(f'<tbody[^>]* id="{name}">(.*?)</tbody>', page, re.DOTALL)[1]
    return [
        [text_of(cell) for cell in re.findall("<t[hd].*?</t[hd]>", row, re.DOTALL)]
        for row in body.split("</tr>")[:-1]
    ]


def graphs(page):
    return [json.loads(html.unescape(each)) for each in re.findall('data-graph="([^"]*)"', page)]


def measured(row, age_s=0, count=100, **changes):
    columns = classifier_columns(
        row, time.time() - age_s, count, **{name: [value] for name, value in changes.items()}
    )
    ingest_classifier_samples(device_id("dc-classifier"), columns)


def test_the_list_puts_problems_first_and_sorts_and_filters(viewer):
    runnable("draft", ("ids",), title=MARKUP)
    fast, _, alarmed = (
        deployed(runnable(name, ("monitor",), slo_p99_ms=50, match={"src": f"10.{at}.0.0/16"}))
        for at, name in enumerate(("fast", "quiet", "sick"))
    )
    measured(fast)
    alarm_report(
        kind="chains.function_silent",
        key=f"chain:{alarmed.chain_id}/monitor",
        subject="sick",
        words="Hung. Badly.",
    )
    page = viewer.get("/chains/").text
    assert [row[:5] for row in rows(page, "chains")] == [
        ["sick", "network function unresponsive", "50 ms", "–", "–"],
        ["fast", "live", "within 50 ms", "200 µs", "900 µs"],
        ["quiet", "live, no data", "50 ms", "–", "–"],
        [f"{MARKUP} draft", "draft", "no target", "–", "–"],
    ]
    assert "critical sick: Hung; no data from quiet. 3 of 4 chains live." in text_of(page)
    assert rows(viewer.get("/chains/?sort=-p99").text, "chains")[0][0] == "fast"
    assert len(rows(viewer.get("/chains/?find=ids").text, "chains")) == 1


@pytest.mark.parametrize("path", ["/chains/", "/chains/edge/?part=history", "/chains/edge/?part=alerts"])
@pytest.mark.long(unless=["/chains/"])
def test_queries_do_not_grow_with_rows(operator, path):
    edge = runnable("edge", ("monitor",))
    counts = []
    for number in range(3):
        deployed(runnable(f"other-{number}", ("monitor",)))
        plan_of(edge)
        report(**MATCH)
        with CaptureQueriesContext(connection) as queries:
            operator.get(path)
        counts.append(len(queries))
    assert counts[1] == counts[2]


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        ({"count": 200}, "live p99 900 µs, target 50 ms; version 1, plan"),
        ({"count": 200, "latency_us_p99": 60_000.0}, "above target p99 60.00 ms"),
        ({"count": 200, "latency_us_p99": None}, "live No traffic"),
        (
            {"count": 120, "out": 98, "timed_out": 18},
            "no output 20 packets entered in the last second and none left; 18 timed out",
        ),
        ({"count": 120, "out": 98, "dropped": 21}, "dropping all packets Network functions dropped all 20"),
        ({"count": 101, "out": 98, "dropped": 2}, "live"),
        ({"count": 200, "lost": 4}, "packet loss 4 frames were lost"),
    ],
)
@pytest.mark.long(unless=["second0"])
def test_the_status_line_says_whether_packets_come_out(viewer, second, expected):
    row = deployed(runnable("edge", ("monitor",), slo_p99_ms=50))
    measured(row, age_s=1)
    measured(row, **second)
    assert text_of(viewer.get("/chains/edge/?part=verdict").text).startswith(expected)


def test_the_status_line_follows_a_chain_from_draft_to_stale(viewer):
    def line():
        return text_of(viewer.get("/chains/edge/?part=verdict").text)

    chain = runnable("edge", ("monitor",))
    assert line().startswith("draft Not planned yet.")
    plan = plan_of(chain)
    assert f"Plan {plan.pk} is ready to apply" in line()
    row = deployed(chain, plan)
    assert "nothing measured yet" in line()
    assert "ready to apply" not in line()
    measured(row, age_s=600)
    assert re.match("live, no data Version 1, .* last measured at", line())
    plan_make(chain=chain, reason="drift: slower")
    assert "fits the measurements better" in line()
    split = {"routes": [{}] * 3, "buckets": [0, 0, 0]}
    Plan.objects.filter(pk=plan.pk).update(content=plan.content | {"split": split})
    assert "instances 2, 3 drain until open connections end" in line()


def test_a_chain_is_not_live_before_its_classifier_has_switched(viewer):
    row = deployed(runnable("edge", ("monitor",)))
    assert tile().metrics[0].value == "1 of 1"
    row.chain.deployments.update(status="applying")
    assert tile().metrics[0].value == "0 of 1"
    assert text_of(viewer.get("/chains/edge/?part=verdict").text).startswith(
        "applying Deployment in progress."
    )


def test_counters_show_hops_histograms_and_what_the_kernel_carries(viewer):
    row = deployed(runnable("edge", ("monitor",)))
    measured(row, offloaded=1500, offloaded_flows=2, processed=10, kernel_stages=1, replies_sent=3)
    changes = {
        "nf": ["edge/monitor", None],
        "late": [2, 0],
        "nf_error": [MARKUP, None],
        "nf_counters": [{"unparsed_flows": 7}, None],
    }
    ingest_server_samples(device_id("dc-server-1"), server_columns(row, **changes))
    page = viewer.get("/chains/edge/?part=counters").text
    assert [(each[0], each[1], each[3]) for each in rows(page, "hops")] == [
        ("whole chain", "dc-classifier", "100"),
        ("1 monitor", "dc-server-1", "100"),
        ("2 mirror", "dc-server-1", "90"),
    ]
    assert rows(page, "nf-counters") == [["1 monitor", "dc-server-1", "unparsed_flows", "7"]]
    assert rows(page, "histogram-rows") == [["1 monitor", "70", "20", "90"]]
    assert '<span class="fault-count">2</span>' in page
    assert MARKUP not in page
    for sentence in (
        "only in part (flows that it cannot parse: 7)",
        "The kernel steers",
        "Packets forwarded there: 1,500.",
        "one frame can stand",
        "3 sent",
        MARKUP,
    ):
        assert sentence in text_of(page)
    measured(row, age_s=-1, kernel_problem="the kernel is too old")
    assert (
        "Packets pass user space, because the kernel is too old."
        in viewer.get("/chains/edge/?part=counters").text
    )


def test_status_marks_a_traced_packet_and_compares_with_the_baseline(viewer):
    chain, plain = (runnable(name, ("monitor", "firewall")) for name in ("edge", "plain"))
    hybrid = plan_of(chain)
    measured(deployed(chain, hybrid), latency_us_p99=450.0)
    measured(deployed(plain, plan_make(chain=plain, is_sequential=True)))
    Plan.objects.filter(pk=hybrid.pk).update(
        content=hybrid.content | {"obligations": hybrid.content["pairs"]}
    )
    hop = {"kind": "nf", "nf": "firewall", "server": "s", "at_us": 5, "took_us": 2, "fate": "dropped"}
    result = {"packet_id": 7, "at_s": time.time(), "hops": [hop]}
    Job.objects.create(kind="chains.trace", state="succeeded", params={"chain": "edge"}, result=result)
    page = viewer.get("/chains/edge/?part=status").text
    assert graphs(page)[0]["marks"] == {"alarmed": [], "path": [1], "dropped": [1]}
    assert rows(page, "trace-hops") == [["1 firewall", "nf", "s", "+0 µs", "2.0 µs", "dropped"]]
    assert rows(page, "measured")[1][2] == "450 µs"
    assert "trace-hops" not in viewer.get("/chains/plain/?part=status").text
    with mock.patch("apps.chains.views.status.BASELINE_WINDOW", timedelta(minutes=5)):
        page = viewer.get("/chains/edge/?part=baseline").text
    assert rows(page, "baseline-rows")[1] == ["p99", "900 µs", "450 µs", "−50 %"]


def test_alerts_stay_text_and_only_operators_may_override(viewer, operator):
    chain_make("edge", nfs=[{"name": "ips", "type": "suricata_ips"}])
    report(**MATCH | {"signature": MARKUP, "rule_id": "9", "src": "fd00::1"})
    report("chains.nf_alerts_suppressed", count=1200)
    suppressed, alert = rows(viewer.get("/chains/edge/?part=alerts").text, "alert-rows")
    assert suppressed[1] == "1,200 more alerts suppressed by the rate limit"
    assert alert[1:7] == [f"{MARKUP} (9)", "–", "blocked", "tcp", "[fd00::1]:1000", "1.1.1.1:80"]
    assert "/overrides/add/?sid=9&amp;chain=edge" in operator.get("/chains/edge/?part=alerts").text


def test_plans_are_listed_compared_and_shown(viewer, operator):
    chain = runnable("edge", ("monitor", "firewall"))
    before, after = plan_make(chain=chain, is_sequential=True), plan_of(chain)
    Plan.objects.filter(pk=after.pk).update(content=after.content | {"obligations": after.content["pairs"]})
    deployed(chain, before)
    page = operator.get("/chains/edge/?part=history&sort=plan").text
    assert [(row[1], row[-1]) for row in rows(page, "plans")] == [
        ("live", "–"),
        ("planned", f"Apply plan {after.pk}"),
    ]
    assert "part=" not in page
    assert "<button" not in viewer.get("/chains/edge/?part=history&sort=p99&find=1").text
    for path in (
        f"edge/?part=comparison&before={before.pk}&after={after.pk}",
        f"plans/{after.pk}/?against={before.pk}",
    ):
        page = viewer.get(f"/chains/{path}").text
        assert ["monitor ∥ firewall", "sequential", "parallel", "–"] in rows(page, "plan-diff")
        assert graphs(page)[-1]["marks"] == {"changed": [0, 1]}
    assert len(rows(page, "candidates")) == 3
    assert rows(viewer.get("/chains/edge/?part=latest").text, "reasons")[0][0] == "monitor → firewall"


@pytest.mark.parametrize(
    ("fields", "expected"), [({"slo_p99_ms": 0.001}, "Latency target not met"), ({"instances": 2}, "50.0 %")]
)
def test_a_draft_and_its_plan_show_the_same(operator, fields, expected):
    draft = operator.post(
        "/chains/new/?part=plan", chain_body("edge", ("ids",), **fields), "application/json"
    )
    plan = plan_make(chain=chain_make("edge", ("ids",), **fields))
    assert expected in draft.text
    assert text_of(draft.text) in text_of(operator.get(f"/chains/plans/{plan.pk}/").text)


def test_a_draft_is_checked_as_by_rest(operator, viewer):
    response = operator.post("/chains/new/?part=pairs", chain_body(rate_pps=-1), "application/json")
    assert (response.status_code, response.json()["errors"][0]["field"]) == (400, "rate_pps")
    assert operator.post("/chains/new/?part=plan", "{", "application/json").status_code == 400
    assert viewer.post("/chains/new/?part=plan", chain_body(), "application/json").status_code == 403
    assert viewer.get("/chains/catalogue/?part=form").status_code == 403


def test_every_part_copes_with_a_draft_and_is_hidden_from_restricted_users(viewer, client, fabric):
    runnable("edge")
    user = user_make("otto", "operator")
    SiteLimit.objects.create(user=user, site=fabric["dc-classifier"].site)
    client.force_login(user)
    for part in PARTS:
        needs_id = part in ("comparison", "verified", "preview", "ended")
        assert viewer.get(f"/chains/edge/?part={part}").status_code == (404 if needs_id else 200)
        assert client.get(f"/chains/edge/?part={part}").status_code == 403


def test_the_catalogue_says_where_types_run(viewer):
    servers_report("firewall")
    broken = {"name": "firewall", "kind": "package", "source": "fw 2", "error": MARKUP, "declaration": ""}
    ServerReport.objects.filter(device__name="dc-server-3").update(types=[broken])
    page = viewer.get("/chains/catalogue/").text
    types = {row[0].split()[-1]: row for row in rows(page, "types")}
    assert len(types) == NfType.objects.count()
    assert types["firewall"][1] == f"2 of 3 servers dc-server-3 : {MARKUP} dc-server-1 and 1 more: unconfined"
    assert types["monitor"][1].startswith("not installed")
    assert "unfit for protecting real traffic" in types["vpn"][2]
    assert rows(page, "load-errors") == [["firewall", "dc-server-3", "fw 2", MARKUP]]
    assert {row[1] for row in rows(viewer.get("/chains/catalogue/?use=model").text, "types")} == {
        "model only"
    }


@pytest.mark.slow
def test_an_earlier_placement_has_its_own_address(viewer):
    chain_make("one", ("monitor",))
    first = placement_make(ask=PlacementAsk())
    chain_make("two", ("monitor",))
    placement_make(ask=PlacementAsk())
    assert [row[0] for row in rows(viewer.get("/chains/placement/?sort=-chain").text, "placed")] == [
        "two",
        "one",
    ]
    page = viewer.get(f"/chains/placement/?placement={first.pk}").text
    assert [row[0] for row in rows(page, "placed")] == ["one"]
    assert "data-chain-action" not in page
