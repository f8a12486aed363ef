"""Verdicts, alarms, monthly totals and re-planning, from the gateways' reports."""

import time

import pytest
from django.db.models import F

from apps.chains.models import Chain
from apps.chains.tasks import ingest_classifier_samples
from apps.slices.engine.measurement import latency_ms, loss_ratio
from apps.slices.models import Assurance
from apps.slices.selectors import slice_list, slice_metrics, slice_months, slice_status
from apps.slices.services.assurance import slices_assure
from apps.slices.services.network import query
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Device
from tests.support.chains import classifier_columns, deployed
from tests.support.people import session_client
from tests.unit.slices.network import MONITOR, booked, create, settle

pytestmark = pytest.mark.django_db


def measure(after_s=5, **columns):
    Assurance.objects.update(at_s=F("at_s") - after_s, missed_since_s=F("missed_since_s") - after_s)
    settle(**columns)
    slices_assure()
    return slice_status(slice_list().get()).reading


def alarms():
    return list(Alarm.objects.filter(lasts=True, key__startswith="slice:").values_list("kind", "subject"))


def test_legs_are_combined():
    legs = [{"9.5": 98, "40.0": 2, "probes": 125, "lost": 25}, {"5.0": 1, "probes": 2, "lost": 1}]
    assert [latency_ms(legs, percentile) for percentile in (95, 99)] == [14.5, 45]
    assert loss_ratio(legs) == pytest.approx(0.6)
    assert latency_ms([*legs, {"probes": 3, "lost": 3}], 50) is None


@pytest.mark.parametrize(
    ("columns", "verdict", "kinds"),
    [
        ({}, "met", []),
        ({"rtt_ms": 80}, "missed", ["slices.objective_missed"]),
        ({"rtt_ms": 80, "rate_bps": 10**7}, "exceeded", []),
        ({"lost_count": 5}, "missed", ["slices.objective_missed"]),
        ({"granted_bps": 10**6}, "missed", ["slices.degraded"]),
    ],
)
def test_verdicts_and_alarms(network, columns, verdict, kinds):
    create(latency_ms=50, loss_ratio=0.01)
    assert measure(**columns).verdict == verdict
    assert alarms() == [(kind, "s1") for kind in kinds]
    assert next(slice_metrics()).samples[0].value == (verdict != "missed")


@pytest.mark.slow
@pytest.mark.parametrize(("dropped", "verdict", "loss"), [(100, "missed", 1), (40, "met", 0)])
def test_what_its_functions_drop_is_reported(box, dropped, verdict, loss):
    create(functions=MONITOR)
    chain = Chain.objects.get(name="slice-s1")
    live = deployed(chain, chain.managed.plan)
    for second in (0, 1):
        counts = {"dropped": [second * dropped], "out": [second * (100 - dropped)]}
        columns = classifier_columns(live, time.time() + second, second * 100, **counts)
        ingest_classifier_samples(Device.objects.get(name="box").pk, columns)
    measure()
    reading = measure(31)
    assert (reading.verdict, reading.loss_ratio, reading.drop_ratio) == (verdict, loss, dropped / 100)
    assert Assurance.objects.get().replan_result == ""
    assert "Dropped by functions" in session_client("viewer").get("/slices/s1/").text


def test_a_month_counts_each_probe_once_and_gaps_as_unknown(network):
    row = create()
    measure()
    measure(10)
    measure(5, granted_bps=10**6)
    measure(600)
    slices_assure()
    (month,) = slice_months(row)
    assert (month["met_s"] >= 10, month["missed_s"] >= 5, month["unknown_s"] >= 600) == (True, True, True)
    assert month["met_s"] + month["missed_s"] < 600
    (counts,), (reservation,) = row.months.get().legs.values(), query("wan.reservations")["reservations"]
    assert counts["probes"] == reservation["total"]["probe_count"] > 0
    assert alarms() == []


def test_an_old_measurement_is_unknown(network):
    create()
    measure()
    Assurance.objects.update(at_s=F("at_s") - 60)
    assert slice_status(slice_list().get()).label == "no data"


@pytest.mark.slow
@pytest.mark.parametrize(("objective_ms", "link"), [(50, "dsl"), (20, "fiber")])
def test_a_lasting_miss_moves_the_slice_once_if_another_link_fits(network, objective_ms, link):
    create(latency_ms=objective_ms)
    measure(rtt_ms=80)
    assert booked() == [("fiber", 10)]
    for _ in range(2):
        measure(31, rtt_ms=80)
        assert booked() == [(link, 10)]
    assert ("No other path" in Assurance.objects.get().replan_result) == (link == "fiber")
