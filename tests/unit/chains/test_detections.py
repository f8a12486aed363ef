"""The option MPTCP-aware in a chain's definition, and what the portal does with an NF's findings."""

import pytest

from apps.chains.services import split_demo
from apps.chains.services.detections import SIGNATURE_MATCHED, alert_alarm, block_spread
from apps.mptcp.models import Verdict
from nfvportal.datapath.linux.commands import find_program
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device
from tests.support.automation import agent_reports
from tests.support.chains import box_make, chain_make, deployed
from tests.support.people import token_client
from tests.unit.chains.alert_reports import FLOW, MATCH, SOURCE, report

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("catalogue")]
SUBFLOWS = [{**FLOW, "proto": 6}, {**FLOW, "proto": 6, "src": "10.0.1.1"}]


@pytest.mark.parametrize(
    ("type_", "is_one_way", "error"),
    [
        ("ids", False, ""),
        ("ids", True, "one-way"),
        ("header_enrichment", False, "modifies"),
        ("rate_limiter", False, "rate limiter"),
    ],
)
def test_the_option_is_rejected_where_it_cannot_work(type_, is_one_way, error):
    body = {
        "name": "edge",
        "rate_pps": 100,
        "is_one_way": is_one_way,
        "nfs": [{"name": "a", "type": type_, "is_mptcp_aware": True}],
    }
    response = token_client("operator", can_write=True).post(
        "/api/v1/chains/chains/", body, content_type="application/json"
    )
    assert response.status_code == (400 if error else 201)
    assert "is_mptcp_aware" in response.text
    assert error in response.text


def test_alerts_of_one_rule_share_an_alarm_that_names_the_latest_subflows():
    chain_make("edge")
    alert_alarm(report(**MATCH, severity="medium", subflows=SUBFLOWS[:1]), may_wait=True)
    assert not Alarm.objects.exists()
    alert_alarm(report(**MATCH, rule_id="7", severity="high", subflows=SUBFLOWS[:1]), may_wait=True)
    alert_alarm(report(**MATCH, rule_id="7", tokens=[1], subflows=SUBFLOWS), may_wait=True)
    alarm = Alarm.objects.get(kind=SIGNATURE_MATCHED)
    assert alarm.is_open
    assert alarm.words == (
        "Rule 7 “marker” matched in ips: blocked. Subflows: 10.0.0.1:1000 → 1.1.1.1:80; 10.0.1.1:1000 → 1.1.1.1:80."
    )


def test_a_block_without_an_enforcer_is_reported_as_local():
    block_spread(report("chains.connection_blocked", subflows=SUBFLOWS, tokens=[1]))
    assert "enforcer" in Event.objects.get(type="chains.block_not_spread").data["reason"]


@pytest.mark.slow
def test_a_block_spreads_only_from_a_server_that_runs_the_chain():
    box, other = (
        box_make("box", server_prefixes=["10.0.0.0/16"]),
        box_make("other", server_prefixes=["10.0.1.0/30"]),
    )
    Device.objects.create(name="enforcer", site=box.site, roles=["mptcp.enforcer"])
    deployed(chain_make("edge", ("monitor",), attachment="box"))

    def blocks_after(device, **data):
        agent_reports(device.name, "chains.connection_blocked", **data)
        for event in Event.objects.filter(type="chains.connection_blocked"):
            block_spread(event)
        return Verdict.objects.count()

    assert blocks_after(other, subflows=SUBFLOWS[1:], **SOURCE) == 0
    assert blocks_after(other, subflows=SUBFLOWS[1:]) == 0
    assert blocks_after(box, subflows=SUBFLOWS, **SOURCE) == 0
    assert "10.0.1.1" in Event.objects.get(type="chains.block_not_spread").data["reason"]
    assert blocks_after(box, subflows=SUBFLOWS[:1], **SOURCE) == 1


def test_the_demo_uses_the_built_in_ips_without_suricata(monkeypatch):
    monkeypatch.setattr(split_demo, "find_program", lambda name: find_program(f"absent-{name}"))
    (nf,) = split_demo.demo_definition(split_demo.AWARE)["nfs"]
    assert (nf["type"], nf["is_mptcp_aware"]) == ("ips", True)
