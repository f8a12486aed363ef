"""The actions of chains through their real jobs, and the shipped scaling rule. A thread plays the agents."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.chains.declarations import INSTANCES
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.mapping import definition_of, planned_chain
from apps.chains.models import ChangeHold, Deployment, LatencySample
from apps.chains.services.calibration import active_deployment
from apps.chains.services.chains import chain_update
from apps.chains.services.deployment_requests import deployment_request, requests_advance
from apps.chains.tasks import check_load
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.automation import deliver, shipped_rule_enable
from tests.support.chains import deployed, devices_answer, plan_of, runnable
from tests.support.interfaces import act, check_event, query, undo
from tests.unit.chains.measurements import measure
from tests.unit.chains.mock_agents import Agents


@pytest.fixture
def chain(fabric, monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    return runnable("web", ("monitor",))


def instances_after_job():
    job = Job.objects.get(finished_at=None)
    with Agents():
        run_job(str(job.pk))
    job.refresh_from_db()
    assert job.error == ""
    return query("chains.state", chain="web")["instances"]


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_apply_scale_roll_back_and_undo(chain):
    applied = act("chains.apply", chain="web")
    with pytest.raises(StateConflictError, match="in progress"):
        undo(applied)
    assert instances_after_job() == 1
    chain_update(name="web", definition={**definition_of(chain), "title": "draft"}, actor=None)
    assert not act("chains.set_instances", chain="web", instances=1).can_undo
    scaled = act("chains.set_instances", chain="web", instances=2)
    assert instances_after_job() == 2
    assert active_deployment("web").plan.chain_version == 1, "scaling does not deploy the draft"
    with pytest.raises(StateConflictError, match="changed again"):
        undo(applied)
    rolled_back = act("chains.roll_back", chain="web")
    assert instances_after_job() == 1
    for run, instances in ((rolled_back, 2), (scaled, 1), (applied, 0)):
        undo(run)
        assert instances_after_job() == instances


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
def test_shipped_rule_scales_out_and_in(fabric, monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    shipped_rule_enable("scale-with-load")
    live = deployed(runnable("web", nfs=[{"name": "slow", "type": "monitor", "service": {"mean_us": 200}}]))
    capacity_pps = 1e6 / planned_chain(live.plan).nfs[0].service.mean_us

    def outcomes_at(load):
        LatencySample.objects.all().delete()
        measure(active_deployment("web"), load * capacity_pps, seconds=7)
        check_load()
        check_load()
        return deliver()

    assert outcomes_at(0.5) == []
    assert outcomes_at(1.0) == ["succeeded"]
    assert instances_after_job() == 2
    assert outcomes_at(0.1) == ["succeeded"], "too soon to scale in"
    Deployment.objects.update(live_at=timezone.now() - timedelta(minutes=6))
    assert outcomes_at(0) == ["succeeded"] * 2
    assert instances_after_job() == 1
    check_event(Event.objects.filter(type="chains.scaling_recommended").first())


def test_requested_deployment_waits_for_the_last_hold(chain):
    first = act("chains.hold_changes", reason="a")
    act("chains.hold_changes", reason="b")
    deployment_request(chain=chain, is_deployed=True, actor=None)
    undo(first)
    requests_advance()
    with pytest.raises(StateConflictError, match="on hold: b"):
        act("chains.apply", chain="web")
    assert not Job.objects.exists()
    ChangeHold.objects.update(expires_at=timezone.now())
    devices_answer()
    requests_advance()
    assert Job.objects.get().kind == "chains.deploy"


def test_rejections(chain):
    assert INSTANCES.maximum == ROUTES_MAX
    with pytest.raises(StateConflictError, match="not deployed"):
        act("chains.set_instances", chain="web", instances=2)
    with pytest.raises(InvalidInputError, match="must be a plan of web"):
        act("chains.apply", chain="web", plan=plan_of(runnable("other")).pk)
