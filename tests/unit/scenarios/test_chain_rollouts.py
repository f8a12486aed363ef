"""Staged rollout: one chain at twenty sites, each with its own values, stopping at the first failure."""

import pytest

from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import AttachmentPoint, Chain, Deployment
from apps.chains.seeds import catalogue_seed
from apps.chains.services import losses
from apps.chains.services.chains import chain_update
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.jobs.models import Job
from tests.support.chains import box_make, chain_make

pytestmark = pytest.mark.slow

ROLLOUT, PAGE = "chains/chains/edge/rollout", "/chains/edge/rollout/"


def sites(bed, count):
    """Return a chain at the first of some sites."""
    catalogue_seed()
    for number in range(1, count + 1):
        box_make(
            f"box-{number:02}", variables={"lan": f"10.{number}.0.0/24", "public": f"203.0.113.{number}"}
        )
        bed.enrol(f"box-{number:02}")
    nat = {"inside": "10.1.0.0/24", "public": "203.0.113.1"}
    firewall = {"default": "deny", "rules": [{"action": "allow", "src": "10.1.0.0/24"}]}
    nfs = [
        {"name": name, "type": name, "params": params}
        for name, params in (("firewall", firewall), ("nat", nat))
    ]
    return chain_make("edge", nfs=nfs, attachment="box-01", match={"src": "10.1.0.0/24"})


def rolled_out(operator, **body):
    job_id = operator.start_job(ROLLOUT, {"devices": ["box-*"], "pause_s": 0, **body})
    operator.wait_ended(f"jobs/{job_id}")
    return Job.objects.get(pk=job_id)


def live():
    return sorted(Deployment.objects.filter(status="live").values_list("chain__name", flat=True))


@pytest.mark.long
def test_twenty_sites_get_one_chain(bed, operator):
    sites(bed, 20)
    job = rolled_out(operator)
    assert job.result == {"deployed": 20, "unchanged": 0, "stages": 5}, job.error
    assert len(live()) == 20
    specs = bed.agents["box-17"].specs
    params = {nf["type"]: nf["params"] for nf in specs["chains.server"]["nfs"]}
    assert params["nat"] == {"inside": "10.17.0.0/24", "public": "203.0.113.17"}
    assert params["firewall"]["rules"][0]["src"] == "10.17.0.0/24"
    assert [rule["match"] for rule in specs["chains.classifier"]["rules"]] == [{"src": "10.17.0.0/24"}]
    assert rolled_out(operator).result == {"deployed": 0, "unchanged": 20, "stages": 0}
    assert "edge-box-17" in operator.page(PAGE)


def test_it_stops_at_the_first_failure_and_continues_when_run_again(bed, operator):
    chain = sites(bed, 5)
    bed.agents["box-03"].disconnect()
    bed.advance(120, step_s=60)
    job = rolled_out(operator, stage_size=2)
    assert (job.state, live()) == ("failed", ["edge"])
    assert "stopped in stage 2 of 3" in job.error
    assert "box-03" in job.error
    assert not Deployment.objects.filter(status="applying").exists()
    bed.agents["box-03"].connect()
    bed.advance(120, step_s=60)
    assert rolled_out(operator).result == {"deployed": 4, "unchanged": 1, "stages": 2}
    chain_update(
        name="edge", definition=definition_parse({**definition_of(chain), "priority": 1}), actor=None
    )
    assert rolled_out(operator, devices=["box-05"]).result["deployed"] == 1
    assert [definition_of(row)["priority"] for row in Chain.objects.all()] == [1, 0, 0, 0, 1]


def test_lost_traffic_in_a_stage_stops_it(bed, operator):
    chain = sites(bed, 2)
    alarm_report(kind=losses.PACKETS_LOST, key=f"chain:{chain.pk}", subject="edge", words="Nothing returns.")
    job = rolled_out(operator)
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
def test_nothing_starts_if_one_site_would_be_invalid(bed, operator, variables, devices, error):
    sites(bed, 2)
    chain_make("edge-box-02")
    AttachmentPoint.objects.filter(device__name="box-02").update(variables=variables)
    assert error in str(operator.post(ROLLOUT, {"devices": [devices]}, status=400))
    form = {"devices": devices, "stage_size": 5, "pause_s": 0}
    assert error in operator.browser.client.post(PAGE, form).text
    assert not Job.objects.exists()


def test_one_rollout_at_a_time(bed, operator):
    sites(bed, 2)
    form = {"devices": "box-01, box-02", "stage_size": 5, "pause_s": 0}
    preview = operator.browser.client.post(PAGE, form | {"_confirmed": "another preview"})
    assert "Deploy the chain at box-02" in preview.text
    assert "203.0.113.2" in preview.text
    assert not Job.objects.exists()
    form["_confirmed"] = preview.context["digest"]
    assert operator.browser.client.post(PAGE, form).url == f"/jobs/{Job.objects.get().pk}/"
    assert "is in progress" in str(operator.post(ROLLOUT, {"devices": ["box-*"]}, status=400))
