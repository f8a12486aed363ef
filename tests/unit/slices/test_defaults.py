"""A slice's functions have the defaults of any chain, and slices of earlier releases keep their meaning."""

from importlib import import_module

import pytest
from django.apps import apps

from apps.chains.models import Chain
from apps.slices.models import Slice
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.config.models import AppliedSafeValues
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply
from tests.support.form_pages import FormPage
from tests.unit.slices.network import create, request

pytestmark = pytest.mark.usefixtures("box")
FIREWALL = {"type": "firewall", "params": {"rules": [{"proto": "udp"}]}}
ALLOWING = {"type": "firewall", "params": {"rules": [{"proto": "udp", "action": "allow"}]}}


def test_functions_get_the_defaults_unless_they_have_their_own_values():
    create(mbps=1, functions=[{"type": "url_filter"}, {"type": "ids", "is_mptcp_aware": False}])
    nfs = Chain.objects.get(name="slice-s1").definition["nfs"]
    assert [(nf["params"], nf["is_mptcp_aware"]) for nf in nfs] == [
        ({"blocks_quic": True}, True),
        ({}, False),
    ]


def test_only_a_file_may_have_a_rule_without_an_action():
    with pytest.raises(InvalidInputError, match="action"):
        create(mbps=1, functions=[FIREWALL])
    outcome = config_apply({"slices.slices": [request(mbps=1, functions=[FIREWALL])]}, actor="ci")
    assert "without an action allow" in outcome.warnings[0]
    assert Slice.objects.get().functions == [ALLOWING]


def test_stored_rules_allow_and_filter_one_direction_until_a_user_decides(admin_client):
    ruleset = "table bridge t { chain c { type filter hook forward priority 0; policy drop; } }"
    create(mbps=1, functions=[ALLOWING])
    Slice.objects.update(functions=[FIREWALL, {"type": "nftables", "params": {"ruleset": ruleset}}])
    import_module("apps.slices.migrations.0004_explicit_defaults").defaults_write(apps, None)
    AppliedSafeValues.objects.all().delete()
    safe_values_apply()
    firewall, nftables = Slice.objects.get().functions
    assert (firewall, nftables["params"]["both_directions"]) == (ALLOWING, False)
    (alarm,) = undecided_alarms()
    assert FormPage(admin_client, alarm_data(alarm)["page"]).confirm().status == 302
    assert Chain.objects.get(name="slice-s1").definition["nfs"][1]["params"]["both_directions"] is True
