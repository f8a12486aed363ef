"""Staged rollout: one chain at twenty sites, each with its own values, stopping at the first failure."""

import time

import pytest
from django.contrib.auth.models import User

from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import AttachmentPoint, Chain, Deployment
from apps.chains.services import apply_job, losses
from apps.chains.services.chains import chain_update
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import agent_event, box_make, chain_make, devices_answer
from tests.support.devices import desired_spec
from tests.support.people import session_client

pytestmark = pytest.mark.usefixtures("catalogue")


@pytest.fixture(autouse=True)
def agents(monkeypatch):
    """Whenever a job would wait, all devices apply their specs and report their epochs."""

    def answer(_):
        devices_answer()
        for spec in DesiredState.objects.filter(role="chains.classifier").values_list("spec", flat=True):
            for path, epoch in spec["active"].items():
                agent_event("chains.epoch_active", path=int(path), epoch=epoch)

    monkeypatch.setattr(apply_job, "time", type("Clock", (), {"sleep": answer, "monotonic": time.monotonic}))


def sites(count):
    """Return a chain at the first of some sites."""
    for number in range(1, count + 1):
        box_make(
            f"box-{number:02}", variables={"lan": f"10.{number}.0.0/24", "public": f"203.0.113.{number}"}
        )
    nat = {"inside": "10.1.0.0/24", "public": "203.0.113.1"}
    firewall = {"default": "deny", "rules": [{"action": "allow", "src": "10.1.0.0/24"}]}
    nfs = [
        {"name": name, "type": name, "params": params}
        for name, params in (("firewall", firewall), ("nat", nat))
    ]
    return chain_make("edge", nfs=nfs, attachment="box-01", match={"src": "10.1.0.0/24"})


def operator():
    return session_client("operator", name=f"operator-{User.objects.count()}")


def ask(**body):
    body = {"devices": ["box-*"], "pause_s": 0, **body}
    return operator().post("/api/v1/chains/chains/edge/rollout/", body, content_type="application/json")


def rolled_out(**body):
    answer = ask(**body)
    assert answer.status_code == 202, answer.text
    run_job(answer.json()["id"])
    return Job.objects.get(pk=answer.json()["id"])


def live():
    return sorted(Deployment.objects.filter(status="live").values_list("chain__name", flat=True))


@pytest.mark.slow
@pytest.mark.long
def test_twenty_sites_get_one_chain():
    sites(20)
    job = rolled_out()
    assert job.result == {"deployed": 20, "unchanged": 0, "stages": 5}, job.error
    assert len(live()) == 20
    params = {nf["type"]: nf["params"] for nf in desired_spec("box-17", "chains.server")["nfs"]}
    assert params["nat"] == {"inside": "10.17.0.0/24", "public": "203.0.113.17"}
    assert params["firewall"]["rules"][0]["src"] == "10.17.0.0/24"
    assert [rule["match"] for rule in desired_spec("box-17", "chains.classifier")["rules"]] == [
        {"src": "10.17.0.0/24"}
    ]
    assert rolled_out().result == {"deployed": 0, "unchanged": 20, "stages": 0}
    assert "edge-box-17" in operator().get("/chains/edge/rollout/").text


@pytest.mark.slow
def test_it_stops_at_the_first_failure_and_continues_when_run_again():
    chain = sites(5)
    Device.objects.filter(name="box-03").update(status="offline")
    job = rolled_out(stage_size=2)
    assert (job.state, live()) == ("failed", ["edge"])
    assert "stopped in stage 2 of 3" in job.error
    assert "box-03" in job.error
    assert not Deployment.objects.filter(status="applying").exists()
    Device.objects.update(status="online")
    assert rolled_out().result == {"deployed": 4, "unchanged": 1, "stages": 2}
    chain_update(
        name="edge", definition=definition_parse({**definition_of(chain), "priority": 1}), actor=None
    )
    assert rolled_out(devices=["box-05"]).result["deployed"] == 1
    assert [definition_of(row)["priority"] for row in Chain.objects.all()] == [1, 0, 0, 0, 1]


def test_lost_traffic_in_a_stage_stops_it():
    chain = sites(2)
    alarm_report(kind=losses.PACKETS_LOST, key=f"chain:{chain.pk}", subject="edge", words="Nothing returns.")
    job = rolled_out()
    assert "box-01: Nothing returns." in job.error
    assert live() == ["edge"]


@pytest.mark.parametrize(
    ("variables", "devices", "error"),
    [
        ({"lan": "10.2.0.0/24"}, "box-*", "box-02: the variable public is not set"),
        ({"lan": "10.2.0.0/24", "public": "10.2.0.1"}, "box-*", "box-02: nfs[1].params.public: must be"),
        ({}, "branch-*", "branch-* matches no attachment point"),
        ({"lan": "10.2.0.0/24", "public": "203.0.113.2"}, "box-02", "edge-box-02 belongs to another chain"),
    ],
)
def test_nothing_starts_if_one_site_would_be_invalid(variables, devices, error):
    sites(2)
    chain_make("edge-box-02")
    AttachmentPoint.objects.filter(device__name="box-02").update(variables=variables)
    answer = ask(devices=[devices])
    assert (answer.status_code, error in answer.text) == (400, True), answer.text
    form = {"devices": devices, "stage_size": 5, "pause_s": 0}
    assert error in operator().post("/chains/edge/rollout/", form).text
    assert not Job.objects.exists()


def test_one_rollout_at_a_time():
    sites(2)
    form = {"devices": "box-01, box-02", "stage_size": 5, "pause_s": 0}
    preview = operator().post("/chains/edge/rollout/", form | {"_confirmed": "another preview"})
    assert "Deploy the chain at box-02" in preview.text
    assert "203.0.113.2" in preview.text
    assert not Job.objects.exists()
    form["_confirmed"] = preview.context["digest"]
    assert operator().post("/chains/edge/rollout/", form).url == f"/jobs/{Job.objects.get().pk}/"
    assert "is in progress" in ask().text
