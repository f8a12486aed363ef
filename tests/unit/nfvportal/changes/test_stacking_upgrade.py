"""Chains that were deployed while a packet took only one of them."""

import pytest

from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.mapping import definition_of
from apps.chains.models import Chain, DeploymentRequest, Plan
from apps.chains.seeds import catalogue_seed
from apps.chains.services import deployments
from apps.chains.specs import classifier_spec
from apps.wan.lan.portal.models import LanSettings
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.config.models import AppliedSafeValues, ChangeSet
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply, unsafe_values_check
from nfvportal.portal.inventory.models import Device
from tests.support.chains import deployed, servers_report
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.support.remembered import remembered

GATEWAY = "shop-gw"
GUESTS = {"match": {"src": "10.77.0.0/24"}}
FIREWALL = {"name": "wall", "type": "firewall", "params": {"default": "allow"}}
FILTER = {"name": "filter", "type": "url_filter", "params": {"blocked": ["a.test"]}}
MONITOR = {"name": "count", "type": "monitor", "params": {"both_directions": False}}


def nat(public):
    return {"name": "nat", "type": "nat", "params": {"inside": "10.0.0.0/8", "public": public}}


@pytest.fixture(autouse=True)
@remembered
def _gateway(admin):
    catalogue_seed()
    apply(
        {
            "devices": [{"name": GATEWAY, "roles": ["wan.gateway", "chains.classifier", "chains.server"]}],
            "chains.attachment_points": [{"device": GATEWAY, "mode": "routed", "lan_interface": "lan0"}],
        }
    )
    Device.objects.filter(name=GATEWAY).update(status="online")
    servers_report(*shipped_types())


def live(name, *nfs, **fields):
    apply(
        {
            "chains.chains": [
                {"name": name, "attachment": GATEWAY, "rate_pps": 100, "nfs": list(nfs), **fields}
            ]
        }
    )
    deployed(Chain.objects.get(name=name))


def upgrade():
    for plan in Plan.objects.all():
        del plan.content["skips"]
        plan.save()
    AppliedSafeValues.objects.all().delete()
    safe_values_apply()


def layers():
    """Return the chains that packets from the LAN meet now, each with those that it skips."""
    names = dict(Chain.objects.values_list("path", "name"))
    rules = classifier_spec(Device.objects.get(name=GATEWAY))["rules"]
    return [(names[rule["path"]], *(names[path] for path in rule.get("skips", ()))) for rule in rules]


def stored(name):
    return definition_of(Chain.objects.get(name=name))


def fix(admin):
    FormPage(admin, alarm_data(undecided_alarms().get())["page"]).confirm()
    unsafe_values_check()
    assert not undecided_alarms().exists()


@pytest.mark.long
def test_a_skipped_web_filter_applies_again():
    live("web", FILTER, priority=-1)
    live("count", MONITOR, **GUESTS)
    upgrade()
    assert (layers(), undecided_alarms().count()) == ([("count",), ("web",)], 0)


def test_a_skipped_firewall_stays_skipped_until_its_alarm_is_fixed(admin):
    live("edge", FIREWALL, FILTER)
    live("count", MONITOR, **GUESTS)
    upgrade()
    assert layers() == [("count", "edge"), ("edge",)], "before the chain is deployed again"
    assert [nf["name"] for nf in stored("count")["nfs"]] == ["count", "filter"]
    assert stored("count")["is_one_way"], "connections from outside still pass the firewall"
    assert "skips the firewall of edge" in undecided_alarms().get().words
    deployed(DeploymentRequest.objects.get().chain)

    fix(admin)
    deployed(DeploymentRequest.objects.get().chain)
    assert (layers(), stored("count")["is_one_way"]) == ([("count",), ("edge",)], False)


def test_the_upgrade_can_be_reverted(admin):
    live("edge", FIREWALL, FILTER)
    live("count", MONITOR, **GUESTS)
    before = stored("count")
    upgrade()
    FormPage(admin, f"{ChangeSet.objects.latest('pk').get_absolute_url()}revert/").confirm()
    assert stored("count") == before


@pytest.mark.parametrize("firewalls", [(), (FIREWALL,)])
@pytest.mark.long(unless=["firewalls0"])
def test_a_chain_keeps_its_own_nat(admin, monkeypatch, firewalls):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(deployments, "translations_check", lambda plan: None)
        live("edge", *firewalls, nat("203.0.113.5"))
        live("guests", nat("203.0.113.6"), **GUESTS)
    upgrade()
    deployed(DeploymentRequest.objects.get().chain)
    assert (layers(), undecided_alarms().count()) == ([("edge",), ("guests", "edge")], len(firewalls))
    if firewalls:
        fix(admin)
        assert [nf["name"] for nf in stored("guests")["nfs"]] == ["wall", "nat"]


def test_a_host_that_a_nat_hides_has_an_alarm_that_offers_a_firewall(admin):
    live("edge", nat("203.0.113.5"))
    apply({"wan.lan_settings": [{"gateway": GATEWAY, "counts_usage": False}]})
    LanSettings.objects.update(blocked_hosts=["10.11.1.7"])
    upgrade()
    assert "hides 10.11.1.7/32" in undecided_alarms().get().words
    apply({"wan.lan_settings": [{"gateway": GATEWAY, "blocked_hosts": ["10.11.1.7", "02:00:00:00:00:01"]}]})
    fix(admin)
    assert stored("edge")["nfs"][0]["params"]["rules"] == [{"action": "deny", "src": "10.11.1.7/32"}]
    deployed(DeploymentRequest.objects.get().chain)
