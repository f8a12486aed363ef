"""Counters and latencies: stored once, rates from differences, what is odd left out."""

import time
from typing import Any

import pytest
from django.test import Client

from apps.chains.engine.plane.return_path import return_number
from apps.chains.models import Deployment, HopLatest, LatencySample
from apps.chains.selectors import hop_list
from apps.chains.services.telemetry_rows import BINS
from apps.chains.tasks import ingest_classifier_samples, ingest_server_samples
from nfvportal.portal.inventory.models import Device
from tests.support.chains import classifier_columns, deployed, runnable, server_columns
from tests.support.devices import device_id
from tests.support.people import token_client

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
Devices = dict[str, Device]


@pytest.fixture
def row(fabric: Devices) -> Deployment:
    return deployed(runnable(slo_p99_ms=2.0))


def test_rate_is_the_difference_of_counters(row: Deployment) -> None:
    start_s = time.time() - 5
    for second, count in enumerate((100, 600, 1200)):
        ingest_classifier_samples(
            device_id("dc-classifier"), classifier_columns(row, start_s + second, count=count)
        )
    rates = list(LatencySample.objects.order_by("at").values_list("rate_pps", flat=True))
    assert rates == [None, pytest.approx(500, rel=1e-3), pytest.approx(600, rel=1e-3)]


def test_repeated_and_late_seconds_change_nothing(row: Deployment) -> None:
    at_s = time.time()
    for offset in (0, 0, -1):
        ingest_classifier_samples(device_id("dc-classifier"), classifier_columns(row, at_s + offset))
    assert LatencySample.objects.count() == 1


def test_counter_that_began_anew_gives_no_rate(row: Deployment) -> None:
    at_s = time.time()
    for second, count in enumerate((1000, 10)):
        ingest_classifier_samples(
            device_id("dc-classifier"), classifier_columns(row, at_s + second, count=count)
        )
    assert LatencySample.objects.first().rate_pps is None  # type: ignore[union-attr]


@pytest.mark.parametrize(
    "change",
    [{"path": [999]}, {"epoch": [9]}, {"at_s": [1.0]}, {"in": [-1]}, {"in": ["many"]}, {"in": [True]},
     {"latency_bins": [[1]]}, {"latency_us_p50": [float("nan")]}, {"epoch": []}, {"in": [1, 2]}, {"out": None}],
)  # fmt: skip
def test_what_is_odd_is_left_out(change: dict[str, Any], row: Deployment) -> None:
    columns = {**classifier_columns(row), **change}
    ingest_classifier_samples(device_id("dc-classifier"), columns)
    assert not LatencySample.objects.exists()


def test_newest_counters_of_each_operator_and_its_recent_medians(row: Deployment) -> None:
    at_s = time.time() - 20
    for second in range(20):
        ingest_server_samples(
            device_id(row.servers[0]), server_columns(row, at_s + second, service_us_p50=[10.0 + second] * 2)
        )
    hops = list(HopLatest.objects.order_by("operator"))
    assert [(hop.operator, hop.counters["in"], hop.counters["kind"]) for hop in hops] == [
        (1, 100, "nf"),
        (2, 90, "mirror"),
    ]
    assert hops[0].recent == [10.0 + second for second in range(5, 20)]
    assert hops[0].device_name == row.servers[0]


def test_several_seconds_in_one_batch(row: Deployment) -> None:
    first, second = (
        server_columns(row, time.time() + offset, service_us_p50=[10.0 + offset] * 2) for offset in (0, 1)
    )
    ingest_server_samples(device_id("dc-server-1"), {name: [*first[name], *second[name]] for name in first})
    assert HopLatest.objects.count() == 2
    assert HopLatest.objects.get(operator=1).recent == [10.0, 11.0]


def test_hops_and_latency_over_rest(row: Deployment) -> None:
    client: Client = token_client("viewer")
    ingest_server_samples(device_id("dc-server-1"), server_columns(row))
    ingest_classifier_samples(device_id("dc-classifier"), classifier_columns(row))
    answer = client.get("/api/v1/chains/chains/web-vpn/hops/").json()
    assert (answer["epoch"], [hop["operator"] for hop in answer["hops"]]) == (1, [1, 2])
    assert answer["hops"][0].keys() >= {
        "operator", "epoch", "device", "at_s", "kind", "nf", "in", "out", "drop", "copy", "merge", "timeout", "lost",
        "late", "conflict", "latency_us_p50", "latency_us_p99", "latency_bins", "queue",
    }  # fmt: skip
    assert [sum(hop["latency_bins"]) for hop in answer["hops"]] == [90, 0]
    latency = client.get("/api/v1/chains/chains/web-vpn/latency/").json()
    assert (len(latency["newest"]["bins"]), len(latency["history"])) == (BINS, 1)
    (listed,) = client.get("/api/v1/chains/chains/").json()["results"]
    assert listed["latency_us_p99"] == 900.0


def test_replies_are_counted_for_themselves(row: Deployment) -> None:
    there = classifier_columns(row, count=100)
    back = {**there, "path": [return_number(row.chain.path or 0)], "in": [80], "out": [79]}
    ingest_classifier_samples(device_id("dc-classifier"), {name: there[name] + back[name] for name in there})
    (sample,) = LatencySample.objects.all()
    assert (sample.counters["in"], sample.counters["replies"]["in"]) == (100, 80)
    columns = server_columns(row)
    for path in (row.chain.path, return_number(row.chain.path or 0)):
        ingest_server_samples(device_id(row.servers[0]), {**columns, "path": [path] * 2})
    hops = hop_list(row.chain, row.epoch)
    assert [(hop["operator"], hop["is_return"]) for hop in hops] == [
        (1, False),
        (2, False),
        (1, True),
        (2, True),
    ]


def test_a_hop_has_a_rate_unless_its_counter_was_reset(row):
    now_s = time.time()
    for at_s, counts in ((now_s - 2, [100, 90]), (now_s, [300, 5])):
        ingest_server_samples(
            device_id=device_id(row.servers[0]), columns=server_columns(row, at_s, **{"in": counts})
        )
    assert [hop["rate_pps"] for hop in hop_list(row.chain, row.epoch)] == [pytest.approx(100, 0.01), None]
