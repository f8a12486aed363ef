"""NF types that are installed on servers only: the catalogue, plans, placements and views."""

import json

import pytest
from django.utils import timezone

from apps.chains.engine.hybrid import leaves
from apps.chains.engine.nfs.declaration import class_declaration, declaration_of
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.programs.library import read_manifest
from apps.chains.mapping import planned_root
from apps.chains.models import Deployment, NfType, ServerReport
from apps.chains.selectors import nf_type_data
from apps.chains.selectors.nf_reports import installed_types, params_check, servers_lacking
from apps.chains.services.nf_reports import installed_types_record
from apps.chains.services.nf_types import (
    nf_type_create,
    nf_type_delete,
    nf_type_edited,
    nf_type_parse,
    nf_type_update,
)
from apps.chains.services.nf_views import views_refresh
from apps.chains.services.placements import PlacementAsk, placement_make
from apps.chains.services.plans import plan_make, plan_without_servers
from apps.chains.specs import server_spec
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.render import document_yaml
from nfvportal.portal.config.services import config_export
from nfvportal.portal.events.models import Event
from tests.support.chains import box_make, chain_make, deployed, nf_type, type_body
from tests.support.configuration import apply
from tests.support.faulty_nfs import Filter, Passive


def report(device, **declared):
    types = [{"name": name, "kind": "built-in"} for name in MAKERS]
    for name, one in declared.items():
        text = one if isinstance(one, str) else class_declaration(name, one)
        types.append({"name": name, "kind": "package", "source": "faulty 1.0", "declaration": text})
    event = Event.objects.create(
        type="chains.nf_types.state", at=timezone.now(), device_id=device.pk, data={"types": types}
    )
    installed_types_record(event=event)
    return event


def test_a_reported_type_enters_the_catalogue_with_its_schema(fabric):
    report(fabric["dc-server-2"], guard=Filter)
    nf_type_create(fields=nf_type_parse(type_body("alias", implementation="guard")), actor=None)
    for slug in ("guard", "alias"):
        assert list(nf_type_data(nf_type(slug))["parameters"]["properties"]) == ["fault", "at_start", "port"]
    with pytest.raises(InvalidInputError, match=r"nfs\[0\].params.port: must be a whole number"):
        params_check("nfs[0]", "guard", {"port": "x"})
    with pytest.raises(InvalidInputError, match="installed on dc-server-2"):
        nf_type_delete(slug="guard", actor=None)


def test_plans_and_placements_use_only_servers_with_the_type(fabric):
    old = report(fabric["dc-server-2"], guard=Passive)
    report(fabric["dc-server-3"], other=Passive)
    chain = chain_make(types=("guard", "other", "monitor"))
    servers = {leaf.index: leaf.server for leaf in leaves(planned_root(plan_make(chain=chain)))}
    assert (servers[0], servers[1]) == ("dc-server-2", "dc-server-3")
    (placed,) = placement_make(ask=PlacementAsk()).content["chains"]
    assert set(placed["servers"]) >= {"dc-server-2", "dc-server-3"}

    report(fabric["dc-server-2"])
    installed_types_record(event=old)  # delivered again
    message = "guard needs the NF type guard, which is not installed on any available server"
    assert message in plan_make(chain=chain).content["message"]
    assert message in json.dumps(placement_make(ask=PlacementAsk()).content)


@pytest.mark.parametrize(("attachment", "is_parallel"), [("inline", True), ("passive", False)])
def test_an_installed_program_runs_in_parallel_only_if_it_is_inline(fabric, attachment, is_parallel):
    text = f"{{type: watch, title: Watch, command: [cat], attachment: {attachment}, profile: {{drops: no}}}}"
    report(fabric["dc-server-1"], watch=declaration_of(read_manifest(text, "watch.yaml").nf_type))
    plan = plan_make(chain=chain_make(types=("watch", "ids")))
    assert bool(plan.content["obligations"]) == is_parallel


def test_a_shipped_passive_program_stays_in_sequence(fabric):
    assert not plan_make(chain=chain_make(types=("ngrep", "ids"))).content["obligations"]


def test_a_server_that_has_not_reported_is_assumed_to_run_the_basic_types(fabric):
    usable = {slug for slug, servers in servers_lacking().items() if not servers}
    assert len(usable) == 14
    assert "suricata_ids" not in usable


def test_an_upgrade_keeps_edits_and_excludes_servers_with_another_profile(fabric):
    for name in ("dc-server-1", "dc-server-2"):
        report(fabric[name], guard=Passive)
    nf_type_update(slug="guard", fields={"title": "Ours"}, actor=None)
    report(fabric["dc-server-2"], guard=Filter)
    report(fabric["dc-server-1"], guard=Passive)  # its agent restarts
    assert (nf_type("guard").title, nf_type("guard").profile["drops"]) == ("Ours", True)
    assert servers_lacking()["guard"] == {"dc-server-1", "dc-server-3"}


def test_one_site_does_not_redefine_a_type_that_another_site_has(fabric):
    near, far = fabric["dc-server-1"], box_make("far")
    for server in (near, far):
        report(server, guard=Passive)
    report(far, guard=Filter)
    assert not nf_type("guard").profile["drops"]
    assert "far" in servers_lacking()["guard"]
    report(near, guard=Filter)
    assert nf_type("guard").profile["drops"]


def test_invalid_declarations_change_nothing_and_are_shown(fabric):
    before = list(NfType.objects.values())
    wrong_schema = json.dumps(json.loads(class_declaration("x", Filter)) | {"parameters": {"type": "list"}})
    report(
        fabric["dc-server-1"],
        cache=Filter,
        cut="{",
        empty="{}",
        listed="[]",
        schema=wrong_schema,
        Upper=Filter,
    )
    assert list(NfType.objects.values()) == before
    assert sum("the portal rejected it" in row["error"] for row in installed_types()[0]["types"]) == 6


def test_views_get_only_declared_queries_and_keep_their_value_on_errors(fabric):
    class Viewer(Passive):
        queries = ["wan.link_state", "gone.query"]

    server, instance = fabric["dc-server-1"], "web-vpn/guard"
    report(server, guard=Viewer)
    deployed(chain_make(types=("guard",)))
    asked = [
        ("wan.link_state", {}),
        ("gone.query", {}),
        ("cluster.health", {}),
        ("wan.link_state", {"lnik": 1}),
        7,
    ]
    keys = [json.dumps(one) for one in asked]
    ServerReport.objects.update(views={instance: {keys[1]: {"value": {"a": 1}, "at_s": 5, "error": ""}}})
    views_refresh(device_id=server.pk, wanted={instance: keys})
    good, gone, undeclared, misspelt, malformed = (
        server_spec(server)["views"][instance][key] for key in keys
    )
    assert (good["value"], good["error"]) == ({"links": []}, "")
    assert gone == {"value": {"a": 1}, "at_s": 5, "error": "there is no query 'gone.query'"}
    assert undeclared == {"error": "the NF type does not declare this query"}
    assert "lnik" in misspelt["error"]
    assert malformed["error"]


def test_a_type_keeps_the_profile_of_its_code(fabric):
    server = fabric["dc-server-1"]
    report(server, guard=Passive)
    assert "guard" not in document_yaml(config_export())
    old_export = {"chains.nf_types": [nf_type_edited(nf_type("guard"))]}
    nf_type_create(fields=nf_type_parse(type_body("alias", implementation="guard")), actor=None)
    old_plan = plan_make(chain=chain_make(types=("guard",)))
    assert not nf_type("alias").profile["drops"]

    report(server, guard=Filter)
    apply(old_export)
    nf_type_update(slug="alias", fields={"profile": old_export["chains.nf_types"][0]["profile"]}, actor=None)
    assert nf_type("guard").profile["drops"] is nf_type("alias").profile["drops"] is True
    with pytest.raises(InvalidInputError, match="profile of guard has changed since this plan was made"):
        deployed(old_plan.chain, old_plan)
    moved = plan_without_servers(
        row=Deployment(chain=old_plan.chain, plan=old_plan, device_ids={"classifier": 0}),
        excluded=(),
        reason="",
    )
    deployed(moved.chain, moved)
    assert server_spec(server)["nfs"][0]["profile"]["drops"]


def test_pruning_keeps_a_discovered_type_that_is_no_longer_installed(fabric):
    report(fabric["dc-server-1"], guard=Passive)
    report(fabric["dc-server-1"])
    apply({"chains.nf_types": []}, prune=True)
    assert nf_type("guard").declaration
