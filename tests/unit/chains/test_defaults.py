"""Every entry point gives a new NF the same safe settings, and stores them."""

import json

import pytest

from apps.chains.engine.nfs.registry import make_nf
from apps.chains.formats.chain_file import chain_file_read, chain_file_write
from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import Chain, DeploymentRequest, NfType
from apps.chains.services.deployments import plan_check
from apps.chains.services.nf_types import nf_type_create, nf_type_edited
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.services import config_apply
from tests.support.chains import chain_body, chain_make, deployed, plan_of, runnable, servers_report
from tests.support.configuration import apply, assert_no_change, exported, rejected
from tests.support.devices import desired_spec
from tests.support.interfaces import act
from tests.support.people import token_client
from tests.unit.chains.managed_chains import box as box
from tests.unit.chains.managed_chains import demand

pytestmark = pytest.mark.usefixtures("box")
API = "/api/v1/chains"
RULESET = "table bridge filter {}"
BALANCER = {"vip": "10.9.0.1", "backends": [{"address": "10.9.0.11"}]}
# type -> the parameters that it needs, those that it gets, and whether it is MPTCP-aware
EXPECTED = {
    "firewall": ({}, {}, False),
    "monitor": ({}, {"both_directions": True}, False),
    "rate_limiter": ({"rate_bps": 10**6}, {"both_directions": True}, False),
    "nftables": ({"ruleset": RULESET}, {"both_directions": True}, False),
    "url_filter": ({}, {"blocks_quic": True}, True),
    "ips": ({}, {}, True),
    "suricata_ips": ({}, {"applies_to_open_flows": True, "drop_severity": "high"}, True),
    "load_balancer": (BALANCER, {"checks_backends": True}, False),
}
NO_ACTION = {"name": "wall", "type": "firewall", "params": {"rules": [{"action": "deny"}, {"proto": "tcp"}]}}


@pytest.fixture
def client(box):
    servers_report(*EXPECTED)
    return token_client("operator", can_write=True)


def post(client, path, body):
    return client.post(f"{API}/{path}", body, content_type="application/json")


def ensure(nfs):
    act("chains.ensure", owner="test", attachment="box", **demand(cores=0.01, functions=nfs))


def settings_of(nfs):
    return {nf["type"]: (nf["params"], nf["is_mptcp_aware"]) for nf in nfs}


@pytest.mark.parametrize("entry", ["REST", "chain file", "editor's import", "configuration", "action"])
def test_a_new_chain_stores_the_safe_values(client, entry):
    nfs = [{"name": f"nf{at}", "type": name, "params": EXPECTED[name][0]} for at, name in enumerate(EXPECTED)]
    body = {"name": "c1", "rate_pps": 100, "nfs": nfs}
    text = json.dumps(body)
    create = {
        "REST": lambda: post(client, "chains/", body),
        "chain file": lambda: post(client, "chains/import/", {"text": text}),
        "editor's import": lambda: post(client, "chains/import/", {"text": text, "dry_run": True}),
        "configuration": lambda: apply({"chains.chains": [body]}),
        "action": lambda: ensure(nfs),
    }
    result = create[entry]()
    stored = result.json() if entry == "editor's import" else Chain.objects.get().definition
    assert stored["fails_over"] is True
    assert settings_of(stored["nfs"]) == {
        name: (given | added, is_aware) for name, (given, added, is_aware) in EXPECTED.items()
    }


def test_the_editor_starts_an_nf_with_the_same_values(client):
    types = {row["slug"]: row["defaults"] for row in client.get(f"{API}/nf-types/").json()["results"]}
    for name, (_, added, is_aware) in EXPECTED.items():
        assert types[name] == {"params": added, "is_mptcp_aware": is_aware}
    assert {name for name in types if types[name]["is_mptcp_aware"]} == {
        "ids", "ips", "dpi", "url_filter", "ndpi", "suricata_ids", "suricata_inline_ids", "suricata_ips",
    }  # fmt: skip
    assert types["suricata_ids"]["params"] == {}


def test_the_values_reach_the_server_and_the_return_path(client):
    deployed(runnable("edge", ("url_filter", "monitor")))
    nfs = {nf["type"]: nf for nf in desired_spec("box", "chains.server")["nfs"]}
    assert (nfs["url_filter"]["params"], nfs["url_filter"]["reassembly"]) == ({"blocks_quic": True}, "inline")
    assert nfs["monitor"]["return_path"]


def test_a_one_way_chain_has_no_reassembly():
    (nf,) = chain_make("edge", ("ips",), is_one_way=True).definition["nfs"]
    assert nf["is_mptcp_aware"] is False


def test_a_choice_survives_an_export_and_an_update_that_omits_it():
    nf = {"name": "filter", "type": "url_filter"}
    chosen = {**nf, "params": {"blocks_quic": False}, "is_mptcp_aware": False}
    apply({"chains.chains": [chain_body("edge", nfs=[chosen], fails_over=False)]})
    assert_no_change({"chains.chains": [chain_body("edge", nfs=[nf])]})
    stored = definition_of(Chain.objects.get())
    assert settings_of(stored["nfs"]) == {"url_filter": ({"blocks_quic": False}, False)}
    assert chain_file_read(chain_file_write(stored)).definition == definition_parse(stored) == stored

    apply({"chains.chains": [chain_body("edge", nfs=[{**nf, "name": "another"}])]})
    assert settings_of(Chain.objects.get().definition["nfs"]) == {"url_filter": ({"blocks_quic": True}, True)}


def test_a_file_that_omits_the_defaults_does_not_deploy_saved_changes():
    deployed(runnable("edge", ("firewall",)))
    body = chain_body("edge", ("monitor",))
    apply({"chains.chains": [body]})
    assert_no_change({"chains.chains": [body | {"deployed": True}]})
    assert not DeploymentRequest.objects.exists()


def test_a_firewall_rule_needs_an_action(client):
    body, field = chain_body("edge", nfs=[NO_ACTION]), "nfs[0].params.rules[1].action"
    for response in (
        post(client, "chains/", body),
        post(client, "chains/import/", {"text": json.dumps(body)}),
    ):
        assert (response.status_code, response.json()["errors"][0]["field"]) == (400, field)
    assert rejected({"chains.chains": [body]}).startswith(f"{field}: is required")
    with pytest.raises(InvalidInputError, match=r"functions\[0\].params.rules\[1\].action"):
        ensure([NO_ACTION])


def test_only_an_earlier_export_may_have_rules_without_an_action():
    old = {**NO_ACTION, "pinned_server": "", "is_state_advisory": False}
    outcome = config_apply({"chains.chains": [chain_body("edge", nfs=[old])]}, actor="ci")
    assert "without an action allow" in outcome.warnings[0]
    (chain,) = exported("chains.chains")
    rules = chain["nfs"][0]["params"]["rules"]
    assert [rule["action"] for rule in rules] == ["deny", "allow"]
    rules.append({"proto": "udp"})
    assert "rules[2].action: is required" in rejected({"chains.chains": [chain]})


def test_a_server_reads_the_rules_of_a_spec_that_an_earlier_agent_saved():
    rules = make_nf("firewall", NO_ACTION["params"]).rules
    assert [rule.action for rule in rules] == ["deny", "allow", "deny"]


@pytest.mark.parametrize("slug", ["vpn", "tunnel"])
def test_the_cipher_is_a_model_outside_the_lab(client, settings, slug):
    nf_type_create(fields={**nf_type_edited(NfType.objects.get(slug="vpn")), "slug": "tunnel"}, actor=None)
    servers_report("vpn")
    nfs = [{"name": "cipher", "type": slug, "params": {"key": "only a key of a test"}}]
    plan = plan_of(chain_make("edge", nfs=nfs))
    assert plan_check(plan)

    settings.LAB_ENABLED = False
    assert client.get(f"{API}/nf-types/{slug}/").json()["can_run"] is False
    assert "model only" in post(client, f"plans/{plan.pk}/apply/", {}).json()["detail"]
    assert "model only" in rejected({"chains.chains": [{"name": "edge", "deployed": True}]})
    with pytest.raises(InvalidInputError, match="model only"):
        deployed(plan.chain, plan)
    with pytest.raises(InvalidInputError, match="model only"):
        ensure([{"type": slug}])
