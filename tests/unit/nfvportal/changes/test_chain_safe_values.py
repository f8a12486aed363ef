"""Chains and attachment points that relied on the defaults of 0.12 behave as before, and then get the safe ones."""

from importlib import import_module

import pytest
from django.apps import apps

from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.mapping import definition_of, planned_chain
from apps.chains.models import AttachmentPoint, Chain, ChainRevision, DeploymentRequest, ManagedChain, Plan
from apps.chains.seeds import catalogue_seed
from apps.chains.services.chains import chain_restore
from apps.chains.services.deployments import plan_check
from apps.chains.services.managed import managed_reconcile
from nfvportal.portal.alarms.selectors import alarm_data
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.models import AppliedSafeValues, ChangeRecord, ChangeSet
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply
from nfvportal.portal.inventory.models import Device
from tests.support.chains import deployed, runnable, servers_report
from tests.support.configuration import apply
from tests.support.devices import desired_spec
from tests.support.form_pages import FormPage
from tests.support.interfaces import act
from tests.support.remembered import remembered
from tests.unit.nfvportal.changes.edit_pages import revert_page

GATEWAY = "shop-gw"
# Stands for a parameter that was left out, until ``migrate`` removes it.
OMITTED = {
    "blocks_quic": False,
    "both_directions": False,
    "applies_to_open_flows": False,
    "drop_severity": "none",
}
FILTER = {"name": "filter", "type": "url_filter", "params": {"blocked": ["a.test"], "blocks_quic": False}}
MONITOR = {"name": "count", "type": "monitor", "params": {"both_directions": False}}
IPS = {
    "name": "ips",
    "type": "suricata_ips",
    "params": {"applies_to_open_flows": False, "drop_severity": "none"},
}
RULESET = "table bridge t { chain c { type filter hook forward priority 0; policy drop; } }"
NFTABLES = {"name": "nft", "type": "nftables", "params": {"ruleset": RULESET, "both_directions": False}}


@pytest.fixture(autouse=True)
@remembered
def gateway(admin):
    catalogue_seed()
    apply(
        {
            "wan.networks": [
                {"gateway": GATEWAY, "name": "guests", "interface": "lan1", "address": "10.77.0.1/24"}
            ],
            "devices": [{"name": GATEWAY, "roles": ["wan.gateway", "chains.classifier", "chains.server"]}],
        }
    )
    Device.objects.filter(name=GATEWAY).update(status="online")
    servers_report(*shipped_types())


def attach(**fields):
    apply({"chains.attachment_points": [{"device": GATEWAY, **fields}]})


def store(name, *nfs, **fields):
    nfs = [{"is_mptcp_aware": False, **nf} for nf in nfs]
    body = {"name": name, "attachment": GATEWAY, "rate_pps": 100, "nfs": nfs, "fails_over": False}
    apply({"chains.chains": [body | fields]})
    return Chain.objects.get(name=name)


def firewall(*rules, default="deny"):
    return {"name": "wall", "type": "firewall", "params": {"rules": list(rules), "default": default}}


def migrate(explicit=()):
    """Leave out what 0.12 did not store, except in the ``explicit`` NFs, and run the migration."""
    records = ChangeRecord.objects.filter(section="chains.chains")
    tables = [(Chain, "definition"), (ChainRevision, "definition"), (Plan, "inputs")]
    for rows, column in [(model.objects, name) for model, name in tables] + [
        (records, "before"),
        (records, "after"),
    ]:
        for pk, chain in rows.values_list("pk", column):
            for nf in (nf for nf in chain.get("nfs", ()) if nf["name"] not in explicit):
                nf["params"] = {
                    name: one for name, one in nf["params"].items() if OMITTED.get(name, ...) != one
                }
                if not nf.get("is_mptcp_aware"):
                    nf.pop("is_mptcp_aware", None)
                for rule in nf["params"].get("rules", ()):
                    if rule["action"] == "allow":
                        del rule["action"]
            rows.filter(pk=pk).update(**{column: chain})
    import_module("apps.chains.migrations.0022_explicit_defaults").defaults_write(apps, None)


def upgrade(explicit=()):
    migrate(explicit)
    AppliedSafeValues.objects.all().delete()
    return safe_values_apply()


def nfs_of(name):
    return {nf["name"]: nf for nf in definition_of(Chain.objects.get(name=name))["nfs"]}


def requested():
    return sorted(DeploymentRequest.objects.values_list("chain__name", flat=True))


def fix(admin):
    (alarm,) = undecided_alarms()
    assert FormPage(admin, alarm_data(alarm)["page"]).confirm().status == 302
    assert not undecided_alarms()


@pytest.mark.parametrize("is_from_page", [False, True])
def test_a_new_attachment_point_inspects_all_networks_of_a_gateway(admin, is_from_page):
    if is_from_page:
        FormPage(admin, f"/config/objects/chains.attachment_points/add/?device={GATEWAY}").save()
    else:
        attach()
    spec = desired_spec(GATEWAY, "chains.classifier")
    assert (spec["mode"], spec["on_failure"]) == ("routed", "closed")
    assert [spec["ingress"], *spec["other_ingress"]] == ["lan0", "lan1"]


def test_the_migration_keeps_what_versions_plans_and_changes_mean(admin):
    attach()
    wall = firewall({"action": "allow", "proto": "tcp"}, {"action": "reject"})
    first = deployed(store("edge", wall, FILTER, MONITOR, IPS))
    before, spec = nfs_of("edge"), desired_spec(GATEWAY, "chains.server")
    store("edge", MONITOR)
    change = ChangeSet.objects.first()
    migrate()

    plan = Plan.objects.get(pk=first.plan_id)
    assert [nf.params for nf in planned_chain(plan).nfs] == [nf["params"] for nf in before.values()]
    assert plan_check(plan)
    assert desired_spec(GATEWAY, "chains.server") == spec
    assert revert_page(admin, change).confirm().status == 302
    assert nfs_of("edge") == before
    store("edge", firewall())
    chain_restore(name="edge", version=1, actor=None)
    assert nfs_of("edge") == before


def test_chains_get_the_safe_values_and_live_ones_are_deployed_again_until_a_revert(admin):
    attach()
    deployed(store("live", FILTER, MONITOR, IPS))
    store("draft", MONITOR)
    before = definition_of(Chain.objects.get(name="live"))
    upgrade()
    assert {name: (nf["params"], nf["is_mptcp_aware"]) for name, nf in nfs_of("live").items()} == {
        "filter": ({"blocked": ["a.test"], "blocks_quic": True}, True),
        "count": ({"both_directions": True}, False),
        "ips": ({"applies_to_open_flows": True, "drop_severity": "high"}, True),
    }
    assert nfs_of("draft")["count"]["params"] == {"both_directions": True}
    assert all(row.definition["fails_over"] for row in Chain.objects.all())
    assert (requested(), list(undecided_alarms())) == (["live"], [])
    request = DeploymentRequest.objects.get()
    assert request.chain_version == request.chain.version
    deployed(request.chain)
    request.delete()

    assert revert_page(admin, ChangeSet.objects.get(via="upgrade")).confirm().status == 302
    assert definition_of(Chain.objects.get(name="live")) == before
    assert requested() == ["live"]


def test_what_a_user_has_chosen_stays():
    attach()
    store("edge", FILTER, {**MONITOR, "params": {}}, {**IPS, "is_mptcp_aware": True}, fails_over=True)
    chain = store("edge", FILTER, MONITOR, IPS)
    upgrade(explicit=["filter"])
    chain.refresh_from_db()
    nfs = nfs_of("edge")
    assert (nfs["filter"]["params"], nfs["count"]["params"]) == (FILTER["params"], MONITOR["params"])
    assert (nfs["ips"]["is_mptcp_aware"], chain.definition["fails_over"]) == (False, False)
    assert nfs["ips"]["params"]["drop_severity"] == "high"


def test_rules_that_may_drop_replies_wait_for_a_decision(admin):
    attach()
    deployed(store("edge", NFTABLES, MONITOR))
    upgrade()
    assert [nf["params"]["both_directions"] for nf in nfs_of("edge").values()] == [False, True]
    fix(admin)
    assert nfs_of("edge")["nft"]["params"]["both_directions"] is True
    assert DeploymentRequest.objects.get().chain_version == Chain.objects.get().version


def test_saved_changes_are_not_deployed_without_a_decision(admin):
    attach()
    deployed(store("edge", FILTER))
    store("edge", FILTER, firewall())
    upgrade()
    assert requested() == []
    fix(admin)
    assert (nfs_of("edge")["filter"]["params"]["blocks_quic"], requested()) == (True, ["edge"])


def test_a_live_cipher_stays_until_a_user_removes_it(admin, settings):
    attach()
    deployed(runnable("edge", ("vpn", "monitor")))
    settings.LAB_ENABLED = False
    upgrade()
    assert "vpn" in {nf["type"] for nf in desired_spec(GATEWAY, "chains.server")["nfs"]}
    fix(admin)
    assert (list(nfs_of("edge")), requested()) == (["monitor"], ["edge"])


@pytest.mark.parametrize(
    ("nf", "match", "is_cut_off"),
    [
        (MONITOR, {}, False),
        (firewall({"action": "deny", "services": "tcp:23"}, default="allow"), {}, False),
        (firewall({"action": "allow", "src": "10.0.0.0/8"}), {}, False),
        (firewall({"action": "allow", "src": "network:lan"}), {"networks": ["lan"]}, False),
        (firewall({"action": "allow", "src": "network:lan"}), {}, True),
        (firewall({"action": "allow", "src": "network:lan"}, {"action": "deny"}, default="allow"), {}, True),
    ],
)
@pytest.mark.long(unless=["nf0"])
def test_all_networks_are_inspected_unless_a_chain_would_cut_one_off(admin, nf, match, is_cut_off):
    attach(covers_all_networks=False)
    deployed(store("edge", nf, match=match))
    upgrade()
    assert AttachmentPoint.objects.get().covers_all_networks is not is_cut_off
    assert ["guests" in alarm.words for alarm in undecided_alarms()] == [True] * is_cut_off
    if is_cut_off:
        fix(admin)
        assert AttachmentPoint.objects.get().covers_all_networks


def test_networks_that_a_user_has_taken_out_stay_out():
    attach()
    attach(covers_all_networks=False)
    upgrade()
    assert (AttachmentPoint.objects.get().covers_all_networks, list(undecided_alarms())) == (False, [])


@pytest.mark.parametrize(("is_guided", "policy"), [(True, "closed"), (False, "open")])
def test_only_the_guided_tasks_preselected_fail_open(is_guided, policy):
    with journal("ann", via="page"):
        attach(on_failure="open")
        if is_guided:
            store("edge", FILTER)
    upgrade()
    assert AttachmentPoint.objects.get().on_failure == policy


def test_a_managed_chain_gets_what_its_owner_left_out():
    attach()
    functions = [{**nf, "is_mptcp_aware": False} for nf in (FILTER, MONITOR, NFTABLES)]
    act("chains.ensure", chain="owned", owner="test", attachment=GATEWAY, rate_bps=1e5, functions=functions)
    upgrade(explicit=["count"])
    for _ in range(2):
        managed_reconcile()
    goal = planned_chain(ManagedChain.objects.get().plan).nfs
    assert (goal[0].params["blocks_quic"], goal[0].is_mptcp_aware) == (True, True)
    assert [nf.params["both_directions"] for nf in goal[1:]] == [False, False]
    assert Chain.objects.get().version == 2
