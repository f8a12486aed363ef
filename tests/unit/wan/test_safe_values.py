"""What an upgrade changes in site pairs that got the defaults of 0.12."""

import pytest

from apps.chains.formats.definition import definition_parse
from apps.chains.seeds import catalogue_seed
from apps.chains.services.chains import chain_create
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.lan.portal.models import LanReport
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pair_fields
from nfvportal.portal.config.section import object_url
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import Device
from tests.support.chains import box_make, deployed
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.unit.wan.branches import device_make
from tests.unit.wan.shop_lan import admin, branch_add, change, device, pairs_of  # noqa: F401

pytestmark = pytest.mark.usefixtures("admin")


def chain_at(site):
    catalogue_seed()
    box_make(f"{site}-box", site)
    nfs = [{"name": "filter", "type": "firewall", "params": {"default": "allow"}}]
    chain = {"name": site, "attachment": f"{site}-box", "rate_pps": 1, "nfs": nfs}
    deployed(chain_create(definition=definition_parse(chain), actor=None))


def upgraded(field):
    safe_values_apply()
    return {pair.name: pair_fields(pair)[field] for pair in described_pairs()}


def test_tunnels_are_probed_less_often_unless_a_user_set_the_interval(admin):  # noqa: F811
    branch_add(admin, "chosen", 12)
    branch_add(
        admin, "direct", 13, internet_links="", **{f"rate_{device('hq-gw').interfaces.first().pk}": 50}
    )
    SitePair.objects.filter(name="shop").update(probe_interval_ms=10)
    change(admin, f"site-pairs/{SitePair.objects.get(name='chosen').pk}", probe_interval_ms=10)
    assert upgraded("probe_interval_ms") == {"shop": 50, "chosen": 10, "direct": 10}


def test_preselected_fallback_no_longer_skips_the_headquarters_chain(admin):  # noqa: F811
    branch_add(admin, "chosen", 12, internet_access="headquarters")
    apply({"wan.site_pairs": [{"name": "chosen", "internet_fallback": True}]})
    end = device_make("dc2", "dc2-gw", "wan.gateway", wan1=["203.0.113.6/30"]).interfaces.get()
    for first in SitePair.objects.all():
        headquarters_add(first=first, endpoint=end, remote_prefixes=["10.20.0.0/24"], actor="ann")
    chain_at("dc2")
    expected = {"shop": False, "shop-dc2": False, "chosen": True, "chosen-dc2": True}
    assert upgraded("internet_fallback") == expected
    assert not undecided_alarms().exists()


def test_fallback_that_skips_nothing_stays_where_it_has_an_effect(admin):  # noqa: F811
    branch_add(admin, "local", 12, internet_fallback="on")
    assert upgraded("internet_fallback") == {"shop": True, "local": False}
    assert not undecided_alarms().exists()


def test_fallback_that_was_selected_in_the_form_of_a_site_pair_stays(admin):  # noqa: F811
    SitePair.objects.all().delete()
    ends = {"gateway_a": "shop-gw", "gateway_b": "hq-gw", "links": "shop-wan1"}
    FormPage(admin, object_url("wan.site_pairs")).save(name="own", **ends, internet_fallback="on")
    assert upgraded("internet_fallback") == {"own": True}


@pytest.mark.parametrize("reason", ["own chain", "in use"])
def test_fallback_that_a_branch_may_rely_on_needs_a_decision(reason):
    chain_at("hq")
    if reason == "own chain":
        chain_at("shop")
    else:
        LanReport.objects.create(gateway=device(), headquarters={"pair": "", "is_fallback": True})
    assert upgraded("internet_fallback") == {"shop": True}
    assert reason in undecided_alarms().get(subject="Site pair shop").words


def test_updated_gateway_probes_as_often_as_its_held_peer_expects():
    SitePair.objects.update(probe_interval_ms=10)
    devices_reconcile()
    Device.objects.filter(name="shop-gw").update(agent_version="0.12.0")
    safe_values_apply()
    probe = pairs_of("hq-gw")["shop"].probe
    assert (probe.interval_ms, probe.multiplier) == (10, 15)
    Device.objects.update(agent_version="0.13.0")
    probe = pairs_of("hq-gw")["shop"].probe
    assert (probe.interval_ms, probe.multiplier) == (50, 3)
