"""NF types and chains in configuration files, and the deployments that they request."""

import pytest

from apps.chains.mapping import definition_of
from apps.chains.models import Chain, Deployment, DeploymentRequest, NfType
from apps.chains.services.chains import chain_update
from apps.chains.tasks import reconcile
from nfvportal.portal.config.services import config_diff
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import chain_body, deployed, devices_answer, runnable, type_body
from tests.support.configuration import apply, assert_no_change, example, exported, rejected
from tests.unit.chains.mock_agents import Agents

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("catalogue")]
TYPES, CHAINS = "chains.nf_types", "chains.chains"


@pytest.fixture(autouse=True)
def _no_worker(monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)


def chain(name="edge", **fields):
    return {CHAINS: [{"name": name, **fields}]}


def monitor(name, **fields):
    return chain_body(name, ("monitor",), **fields)


def jobs_run():
    """Run the queued jobs and those that they start, and return what happened."""
    done = []
    while queued := list(Job.objects.filter(state="queued")):
        (job,) = queued
        run_job(str(job.id))
        job.refresh_from_db()
        done.append((job.kind, job.params["chain"], job.state))
    reconcile()
    return done


def test_only_edited_builtin_types_are_exported_and_never_pruned():
    shipped = NfType.objects.get(slug="nat").title
    assert exported(TYPES) == []
    assert_no_change({TYPES: [{"slug": "nat", "title": shipped}]})
    assert apply({TYPES: [{"slug": "nat", "title": "CGNAT"}, type_body()]}) == [
        f"create {TYPES} waf",
        f"update {TYPES} nat",
    ]
    assert apply({TYPES: []}, prune=True) == [f"delete {TYPES} waf"]
    assert [each["title"] for each in exported(TYPES)] == ["CGNAT"]
    assert apply({TYPES: [{"slug": "nat", "title": shipped}]}) == [f"update {TYPES} nat"]
    assert exported(TYPES) == []


def test_a_type_is_pruned_only_with_the_chains_that_use_it():
    apply({TYPES: [type_body()], CHAINS: [chain_body("web", ("waf",))]})
    assert "waf is used by web" in rejected({TYPES: []}, prune=True)
    assert apply({TYPES: [], CHAINS: []}, prune=True) == [f"delete {CHAINS} web", f"delete {TYPES} waf"]


def test_a_change_is_one_new_version():
    document = example("chains")
    apply(document)
    assert_no_change(document, prune=True)
    assert apply(chain(rate_pps=500)) == [f"update {CHAINS} edge"]
    row = Chain.objects.get()
    assert (row.version, row.updated_by, row.definition["attachment"]) == (2, "ci", "edge-box")


def test_a_key_is_kept_until_its_variable_has_another_value():
    runnable("vpn", ("vpn",))
    document = {CHAINS: exported(CHAINS)}
    assert_no_change(document)
    document["secrets"] = {
        document[CHAINS][0]["nfs"][0]["params"]["key"]["env"]: "a new key of 26 characters"
    }
    assert "new key" not in str(config_diff(document, actor="ci").data())
    assert apply(document) == [f"update {CHAINS} vpn"]
    assert definition_of(Chain.objects.get())["nfs"][0]["params"]["key"] == "a new key of 26 characters"


@pytest.mark.slow
def test_a_chain_that_cannot_run_cannot_be_requested():
    model = {TYPES: [type_body()], CHAINS: [chain_body("web", ("waf",), deployed=True)]}
    assert rejected(model).startswith("nfs[0].type: waf is a model only")
    assert rejected({CHAINS: [chain_body("web", ("nat",), deployed=True)]}).startswith("nfs[0].params.")


def test_deployment_waits_for_the_devices():
    assert "once the classifier and the servers" in config_diff(example("chains"), actor="ci").warnings[0]
    assert not DeploymentRequest.objects.exists()
    apply(example("chains"))
    box = Device.objects.get()
    box.interfaces.create(name="fabric")
    Device.objects.create(name="edge-server", site=box.site, roles=["chains.server"])
    for name in ("edge-box", "edge-server"):
        reconcile()
        assert not Job.objects.exists()
        Device.objects.filter(name=name).update(status="online")
    reconcile()
    assert not Job.objects.exists(), "the attachment point has not compiled its packet code yet"
    devices_answer()
    reconcile()
    reconcile()
    assert Job.objects.get().params == {"chain": "edge", "version": 1}


def test_an_edit_in_the_portal_is_not_deployed_by_an_earlier_request(fabric):
    apply({CHAINS: [monitor("edge", deployed=True)]})
    chain_update(name="edge", definition={**definition_of(Chain.objects.get()), "title": "draft"}, actor=None)
    reconcile()
    assert (Job.objects.count(), exported(CHAINS)[0]["deployed"]) == (0, False)


def test_without_deployed_the_devices_keep_the_live_version(fabric):
    deployed(runnable("edge", ("monitor",)))
    apply(chain(rate_pps=500))
    reconcile()
    assert not Job.objects.exists()
    outcome = config_diff({CHAINS: exported(CHAINS)}, actor="ci")
    assert outcome.changes == []
    assert outcome.warnings == [f"{CHAINS}: version 2 of edge is not live; plan and apply it on its page"]


def test_a_failed_deployment_is_a_difference_again(fabric):
    document = {CHAINS: [monitor("edge", rate_pps=1e9, deployed=True)]}
    devices_answer()
    apply(document)
    reconcile()
    assert jobs_run() == [("chains.deploy", "edge", "failed")]
    assert "infeasible" in Job.objects.get().error
    (change,) = config_diff(document, actor="ci").changes
    assert (change.before, change.after) == ({"deployed": False}, {"deployed": True})


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_chains_are_deployed_in_turn_changed_undeployed_and_pruned(fabric):
    def live():
        rows = Deployment.objects.filter(status="live")
        return dict(rows.values_list("chain__name", "plan__chain_version"))

    document = {CHAINS: [monitor(name, deployed=True) for name in ("a", "b")]}
    devices_answer()
    with Agents():
        apply(document)
        assert jobs_run() == [("chains.deploy", "a", "succeeded"), ("chains.deploy", "b", "succeeded")]
        assert apply(document) == []
        apply(chain("a", rate_pps=500, deployed=True))
        assert jobs_run() == [("chains.deploy", "a", "succeeded")]
        assert live() == {"a": 2, "b": 1}
        with pytest.raises(ValueError, match="apply `deployed: false` first"):
            apply(chain("a"), prune=True)
        apply(chain("b", deployed="no"))
        assert jobs_run() == [("chains.remove", "b", "succeeded")]
    assert apply(chain("a"), prune=True) == [f"delete {CHAINS} b"]
    assert live() == {"a": 2}
    assert not DeploymentRequest.objects.exists()
