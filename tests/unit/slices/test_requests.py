"""Slices over REST, in configuration files and as actions."""

import json
import re
from datetime import UTC, datetime

import pytest

from apps.slices.formats.request import FIELDS, request_parse
from apps.slices.models import Slice
from apps.slices.tasks import wake
from apps.wan.pairs.portal.models import LinkLatest
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import read_document
from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.portal.config.services import config_diff
from nfvportal.portal.events.models import Event
from tests.support.configuration import apply, assert_no_change, rejected, traces
from tests.support.interfaces import act, query, undo
from tests.support.people import session_client
from tests.unit.slices.network import MONITOR, advance, booked, links_measure, request, reserved

URL = "/api/v1/slices/slices/"
JSON = {"content_type": "application/json", "headers": {"If-Match": "*"}}


@pytest.mark.slow
def test_the_example_of_the_manual_from_dry_run_to_deletion(network, clock):
    client = session_client("operator")
    body = json.loads(re.search(r"-d '([^']+)'", (IMPORT_ROOT / "docs/slices/concepts.md").read_text())[1])
    before = traces()
    plan = client.post(f"{URL}dry-run/", body, **JSON).json()["plan"]
    assert traces() == before
    assert client.post(URL, {**body, "jitter_ms": 1}, **JSON).json()["errors"][0]["field"] == "jitter_ms"
    created = client.post(URL, body, **JSON).json()
    assert (created["state"], created["plan"], booked()) == ("deploying", plan, [("fiber", 20)])
    url = f"{URL}{created['id']}/"
    response = client.patch(url, {"guaranteed_bps": "1G"}, **JSON)
    assert (response.status_code, response.json()["resource"], booked()) == (
        409,
        "bandwidth",
        [("fiber", 20)],
    )
    assert client.put(url, response.json()["nearest"], **JSON).status_code == 200
    assert booked() == [("fiber", 45)]
    assert client.patch(url, {"name": "other"}, **JSON).status_code == 400
    assert (client.delete(url, **JSON).status_code, booked()) == (204, [])


def test_a_template_fills_only_omitted_fields(network):
    body = {
        "name": "meters",
        "source": "hq",
        "destination": "branch",
        "template": "small-devices",
        "priority": 7,
    }
    assert session_client("operator").post(URL, body, **JSON).status_code == 201
    assert [(each["down_bps"], each["max_up_bps"], each["priority"]) for each in reserved()] == [
        (5e5, 2e6, 7)
    ]


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"availability": 0.999}, "availability"),
        ({"name": "A b"}, "name"),
        ({"destination": "branch"}, "destination"),
        ({"max_bps": "1M"}, "max_bps"),
        ({"latency_percentile": 90}, "latency_percentile"),
        ({"matches": [{"vlan": 7}]}, "matches[0].vlan"),
        ({"matches": [{"source_prefix": "fe80::%eth0/64"}]}, "matches[0].source_prefix"),
        ({"matches": [{"protocol": "icmp", "source_ports": 1}]}, "matches[0].source_ports"),
        ({"matches": [{"dscp": 0}], "functions": MONITOR}, "matches[0].dscp"),
        ({"window": {"time_zone": "Europe"}}, "window.time_zone"),
        ({"window": {"days": []}}, "window.days"),
        ({"window": {"start_time": "25:00"}}, "window.start_time"),
        ({"window": {"starts_at": "2031-01-01", "ends_at": "2030-01-01"}}, "window.ends_at"),
    ],
)
def test_bad_input_is_named(fields, field):
    with pytest.raises(InvalidInputError) as caught:
        request_parse(request(**fields), {})
    assert caught.value.field == field


@pytest.mark.parametrize("value", ["\0", [[]], {"x": 1}, float("nan"), -1])
def test_a_wrong_type_is_an_input_error_in_every_field(value):
    cases = [{name: value} for name in FIELDS]
    cases += [{"window": {name: value}} for name in ("days", "ends_at", "end_time", "time_zone")]
    cases += [{"matches": [{name: value}]} for name in ("protocol", "source_prefix", "source_ports", "dscp")]
    for fields in cases:
        with pytest.raises(InvalidInputError):
            request_parse(request(**fields), {})


@pytest.mark.slow
def test_a_file_waits_for_measurements_but_not_for_capacity(network, clock):
    assert "fits with guaranteed_bps = 45000000" in rejected({"slices.slices": [request(mbps=50)]})
    document = {"slices.slices": [request(template="broadband")]}
    LinkLatest.objects.all().delete()
    assert "s1 is pending" in config_diff(document, actor="ci").warnings[0]
    apply(document)
    clock(1, "00:01")
    assert (advance(), booked()) == ({"s1": "pending"}, [])
    links_measure()
    clock(1, "00:02")
    assert (advance(), booked()) == ({"s1": "deploying"}, [("fiber", 10)])
    assert_no_change(document)
    apply({"slices.slices": [request(2, 45)]}, prune=True)
    assert booked() == [("fiber", 45)]


@pytest.mark.slow
def test_a_pending_slice_backs_off_until_a_link_or_the_configuration_changes(network, clock):
    LinkLatest.objects.all().delete()
    apply({"slices.slices": [request(template="broadband")]})

    def next_wait_s():
        """Make the attempt that is due, and return the time until the next one."""
        due_s = Slice.objects.get().due_s
        clock(1, f"{datetime.fromtimestamp(due_s, UTC):%T}")
        assert advance() == {"s1": "pending"}
        wake()
        return Slice.objects.get().due_s - due_s

    wake()
    assert [next_wait_s() for _ in range(10)] == [20, 40, 80, 160, 320, 640, 1280, 2560, 3600, 3600]
    apply({"sites": [{"name": "another"}]})
    wake()
    assert next_wait_s() == 20
    links_measure()
    assert advance() == {"s1": "pending"}
    Event.objects.create(type="wan.link_restored", at=datetime.now(UTC))
    wake()
    assert advance() == {"s1": "deploying"}
    assert Slice.objects.get().failure_count == 0


def test_times_in_yaml_need_no_quotes(network):
    text = "starts_at: 2099-01-05\nends_at: 2099-02-01T08:00:00Z\nstart_time: 22:00\nend_time: 5:30"
    apply({"slices.slices": [request(window=read_document(text).value)]})
    period = [f"{datetime.fromtimestamp(at_s, UTC):%d %H:%M}" for at_s in Slice.objects.get().period(0)]
    assert period == ["05 00:00", "05 05:30"]


@pytest.mark.slow
def test_actions_can_be_undone(network):
    runs = [act("slices.request", request=request(mbps=mbps)) for mbps in (10, 20)]
    assert query("slices.list")["slices"][0]["request"]["guaranteed_bps"] == 20e6
    runs.append(act("slices.delete", slice="s1"))
    for expected in ([("fiber", 20)], [("fiber", 10)], []):
        undo(runs.pop())
        assert booked() == expected
