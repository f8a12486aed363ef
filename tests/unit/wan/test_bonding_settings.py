"""The settings that use several links together: hints, and what the gateways get."""

import pytest

from apps.wan.bonding.portal.selectors import BONDING_FIELDS
from apps.wan.gateway.portal.specs import gateway_spec
from tests.support.people import session_client
from tests.unit.wan.branches import pair_fields_save

pytestmark = pytest.mark.django_db


def test_a_pair_without_them_gets_hints(pair):
    admin = session_client("admin")
    pair_fields_save(entity=pair, fields=dict.fromkeys(BONDING_FIELDS, False), actor="test")
    assert "Spread flows lets UDP" in admin.get(f"/sites/{pair.gateway_a.site_id}/wan/").content.decode()
    pair_fields_save(entity=pair, fields=dict.fromkeys(BONDING_FIELDS, True), actor="test")
    assert (
        "Get more from these links" not in admin.get(f"/sites/{pair.gateway_a.site_id}/wan/").content.decode()
    )


def test_both_gateways_get_the_settings_and_the_thresholds(pair):
    fields = {"measures_rates": True, "spreads_flows": True, "traffic_classes": ["voice"]}
    pair_fields_save(entity=pair, fields=fields | {"class_limits": ["voice=150ms", "voice=1%"]}, actor="test")
    for gateway in (pair.gateway_a, pair.gateway_b):
        (spec,) = gateway_spec(gateway)["pairs"]
        assert (spec["measures_rates"], spec["spreads_flows"]) == (True, True)
        assert (spec["classes"][0]["max_rtt_ms"], spec["classes"][0]["max_loss_ratio"]) == (150, 0.01)
