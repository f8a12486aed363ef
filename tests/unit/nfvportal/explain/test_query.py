"""The query and its page: who may ask, bad input, and what devices may answer."""

from dataclasses import replace

import pytest
from django.contrib.auth.models import User

from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.numbers import PROTECTION_TABLES
from nfvportal.datapath.linux.trace_records import Packet, Trace, TraceEvent
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.inventory import agent_messages
from nfvportal.portal.inventory.models import Device, Site
from tests.support.explained import answer_of, answering, explained
from tests.support.interfaces import query
from tests.support.people import session_client, token_client

pytestmark = pytest.mark.django_db
WEB = Packet("10.1.1.10", "10.2.0.10", "tcp", 49_152, 80, interface="lan0")
FIELDS = {"source": WEB.source, "destination": WEB.destination, "protocol": "tcp", "destination_port": 80}
ROUTED = Trace(WEB, WEB, "forwarded", (TraceEvent("route", "routing"),), "wan1", "192.0.2.2", 254)
URL = "/api/v1/interfaces/queries/inventory.explain_packet/"


@pytest.fixture
def gateway():
    site = Site.objects.create(name="branch")
    Device.objects.create(name="printer", site=site)
    return Device.objects.create(name="gw", site=site, roles=["wan.gateway"])


def test_agents_that_cannot_answer_are_named(gateway, monkeypatch):
    monkeypatch.setattr(agent_messages, "ANSWER_WITHIN_S", 0)
    for status, capabilities, error in (
        ("offline", {"explain_packet": True}, "is offline"),
        ("online", {}, "too old"),
        ("online", {"explain_packet": True}, "did not answer"),
    ):
        Device.objects.update(status=status, capabilities=capabilities)
        (entry,) = query("inventory.explain_packet", site="branch", **FIELDS)["devices"]
        assert (entry["device"], entry["verdict"], entry["steps"]) == ("gw", "unknown", [])
        assert error in entry["error"]


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("site", "x"),
        ("device", "printer"),
        ("destination", "::1"),
        ("destination_port", None),
        ("interface", "x" * 16),
    ],
)
def test_bad_input_names_its_field(gateway, field, value):
    with pytest.raises(InvalidInputError) as raised:
        query("inventory.explain_packet", **{"site": "branch", **FIELDS, field: value})
    assert raised.value.field == field


def test_viewers_may_ask_about_their_own_sites(gateway):
    client, other = token_client("viewer", name="limited"), Site.objects.create(name="other")
    body = {"site": "branch", **FIELDS}
    assert client.post(URL, body, content_type="application/json").status_code == 200
    SiteLimit.objects.create(user=User.objects.get(username="limited"), site=other)
    assert client.post(URL, body, content_type="application/json").status_code == 400
    browser = session_client("viewer")
    SiteLimit.objects.create(user=User.objects.get(username="session-viewer"), site=other)
    assert browser.get(f"/sites/{gateway.site_id}/tools/").status_code == 404
    assert "No device at this site" in browser.get(f"/sites/{other.pk}/tools/", FIELDS).text


@pytest.mark.parametrize(
    "answer",
    [
        {},
        {"trace": {"verdict": "forwarded"}, "facts": {}},
        answer_of(ROUTED, {"wan.gateway": []}),
        answer_of(ROUTED, {"wan.gateway": {"link": {"name": 5}}}),
        answer_of(ROUTED, {"wan.gateway": {"internet_mode": "sideways"}}),
    ],
)
def test_a_malformed_answer_gives_no_verdict(gateway, answer):
    with answering(lambda _: answer):
        assert explained(gateway, WEB)["verdict"] == "unknown"


def test_later_steps_follow_one_that_depends(gateway):
    doubt = TraceEvent("depends", "prerouting", "own", "c", 4, value="limit")
    trace = replace(ROUTED, events=(doubt, *ROUTED.events), route_table=PROTECTION_TABLES[5])
    with answering(lambda _: answer_of(trace, {})):
        entry = explained(gateway, WEB)
    assert (entry["verdict"], entry["interface"]) == ("depends", "wan1")
    assert [step["verdict"] for step in entry["steps"]] == ["pass", "depends", "pass"]
    assert "protected route" in entry["steps"][-1]["message"]


def test_the_page_shows_errors_and_keeps_a_device_s_text_as_text(gateway):
    client, url = session_client("viewer"), f"/sites/{gateway.site_id}/tools/"
    assert url in client.get(f"/sites/{gateway.site_id}/").text
    assert "Destination port is required" in client.get(url, FIELDS | {"destination_port": ""}).text
    assert "valid IPv4 or IPv6 address" in client.get(url, FIELDS | {"source": "<b>"}).text
    assert "The agent of gw is offline." in client.get(url, FIELDS).text
    drop = TraceEvent("drop", "forward", "own", "c", 4, "<b>no</b>")
    with answering(lambda _: answer_of(replace(ROUTED, verdict="dropped", events=(drop,)), {})):
        text = client.get(url, FIELDS).text
    assert "Dropped: &lt;b&gt;no&lt;/b&gt; (nftables table own, chain c, handle 4)." in text
