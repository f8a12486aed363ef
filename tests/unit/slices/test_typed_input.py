"""Slices as users type them."""

from pathlib import Path

import pytest

from apps.slices.formats.request import request_parse, request_warnings
from apps.slices.formats.window import window_of
from apps.slices.models import Slice
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.bundle import bundle_read
from nfvportal.portal.config.services import config_apply, config_diff
from tests.support.people import session_client
from tests.unit.slices.network import request

CASES = Path(__file__).parent / "cases"
WEEKDAYS = ["mon", "tue", "wed", "thu", "fri"]


@pytest.mark.django_db
@pytest.mark.parametrize(
    ("case", "field", "value"),
    [
        ("days-range", "window", {"days": WEEKDAYS}),
        ("latency-unit", "latency_ms", 30),
        ("loss-percent", "loss_ratio", 0.01),
        ("protocol-capitals", "matches", [{"protocol": "tcp", "destination_ports": "80"}]),
    ],
)
def test_cases(case, field, value):
    files = [(case, (CASES / f"slice-{case}.yml").read_bytes())]
    config_apply(bundle_read(files), actor="ci")
    assert getattr(Slice.objects.get(), field) == value
    assert config_diff(bundle_read(files), actor="ci").changes == []


@pytest.mark.parametrize(
    ("field", "typed", "value"),
    [
        ("latency_ms", "0.03s", 30),
        ("latency_ms", "500 µs", 0.5),
        ("latency_ms", "1.500", 1.5),
        ("loss_ratio", "0,5 %", 0.005),
        ("loss_ratio", "0.125%", 0.00125),
        ("latency_percentile", "P95", 95),
        ("packet_bytes", "200 bytes", 200),
        ("requires_encryption", "Yes", True),
        ("template", "Broadband", "broadband"),
        ("matches", [{"dscp": "46"}], [{"dscp": 46}]),
        ("window", {"days": "Monday to Friday"}, {"days": WEEKDAYS}),
        ("window", {"days": "weekdays"}, {"days": WEEKDAYS}),
        ("window", {"days": ["Sat – Mon", "WED"]}, {"days": ["mon", "wed", "sat", "sun"]}),
        ("window", {"time_zone": "europe/paris"}, {"time_zone": "Europe/Paris"}),
    ],
)
def test_spellings(field, typed, value):
    assert request_parse(request(**{field: typed}), {})[field] == value


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"latency_ms": "30 m"}, "latency_ms: must be a duration such as 30 ms"),
        ({"latency_ms": "1,500 ms"}, "ambiguous"),
        ({"loss_ratio": 2}, "write 2%"),
        ({"loss_ratio": "101%"}, "loss_ratio"),
        ({"window": {"days": "Mon-"}}, "window.days.*'Mon-'"),
        ({"window": {"days": "t"}}, "window.days"),
        ({"window": {"days": " , "}}, "window.days"),
        ({"matches": [{"source_ports": 1, "protocol": "ICMP"}]}, "cannot be combined with icmp"),
    ],
)
def test_unclear_values_are_rejected(fields, message):
    with pytest.raises(InvalidInputError, match=message):
        request_parse(request(**fields), {})


def test_twelve_hour_times():
    typed = request_parse(request(window={"start_time": "12 AM", "end_time": "5:30pm"}), {})
    window = window_of(typed["window"])
    assert (window.start_min, window.end_min) == (0, 17 * 60 + 30)


def test_a_loss_ratio_of_one_has_a_warning(network):
    warning = "A loss ratio of 1 allows 100 % packet loss. For 1 %, write 1%."
    assert config_diff({"slices.slices": [request(loss_ratio=1)]}, actor="ci").warnings == [
        f"slices.slices: s1: {warning}"
    ]
    body = request(loss_ratio=1, latency_ms="0.5 s")
    created = session_client("operator").post("/api/v1/slices/slices/", body, "application/json").json()
    assert (created["latency_ms"], created["plan"]["warnings"]) == (500, [warning])


def test_a_firewall_without_an_allow_rule_is_warned_of():
    def warnings(**params):
        return request_warnings({"loss_ratio": None, "functions": [{"type": "firewall", "params": params}]})

    assert warnings() == ["The firewall drops all traffic of this slice: it has no allow rule."]
    assert warnings(rules=[{"action": "allow"}]) == []
