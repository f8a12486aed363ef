"""From an agent's report to the devices' configuration. The apps' ``test_interfaces.py`` cover the other two rules."""

import json

import pytest
from django.utils import timezone

from nfvportal.portal.automation import tasks
from nfvportal.portal.automation.models import Match
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device
from tests.support.automation import agent_reports, deliver, shipped_rule_enable
from tests.support.devices import desired_spec
from tests.support.interfaces import query, undo
from tests.unit.wan.link_reports import _say

pytestmark = pytest.mark.django_db


def spec_text(device, role):
    marked_reconcile()
    return json.dumps(desired_spec(device, role))


def test_high_severity_alert_blocks_all_subflows(pair):
    Device.objects.create(name="edge", site=pair.gateway_a.site, roles=["mptcp.enforcer"])
    shipped_rule_enable("block-on-high-severity-alert")
    sources = ["10.1.1.10", "10.1.2.10"]
    subflows = [
        {"proto": 6, "src": src, "src_port": 4000, "dst": "192.0.2.9", "dst_port": 80} for src in sources
    ]
    for severity in ("medium", "high", "high"):
        agent_reports(
            "gw-a", "chains.nf_alert", severity=severity, signature="worm", subflows=subflows, tokens=[7]
        )
    assert deliver() == ["succeeded", "cooldown"]
    assert all(src in spec_text("edge", "mptcp.enforcer") for src in sources)
    undo(Match.objects.last().run)
    assert sources[0] not in spec_text("edge", "mptcp.enforcer")


def test_flapping_link_is_drained_and_returns_to_service(pair):
    _say("up")
    shipped_rule_enable("drain-flapping-link")
    before = spec_text("gw-a", "wan.gateway")
    for flap_count in (1, 2, 3):
        assert deliver() == []
        for gateway in ("gw-a", "gw-b"):
            agent_reports(gateway, "wan.link_failed", link="fiber", flap_count=flap_count)
    assert deliver() == ["succeeded", "cooldown"]
    assert query("wan.link_state", link="fiber")["links"][0]["is_drained"]
    assert spec_text("gw-a", "wan.gateway") != before
    Match.objects.exclude(undo_at=None).update(undo_at=timezone.now())
    tasks.undo()
    assert not query("wan.link_state", link="fiber")["links"][0]["is_drained"]
