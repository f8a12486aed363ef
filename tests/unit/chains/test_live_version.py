"""Deployments in the list of changes, and what the pages say is live."""

import re
import uuid

import pytest
from django.utils import timezone

from apps.chains import overview
from apps.chains.formats.definition import definition_parse
from apps.chains.mapping import definition_of
from apps.chains.models import DeploymentRequest, LatencySample, NfType
from apps.chains.services import deployments
from apps.chains.services.chains import chain_update
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.config.changes.diffs import Differ
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import section_named
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.jobs.runner import run_job
from tests.support.chains import deployed, plan_of, runnable
from tests.support.people import session_client
from tests.unit.chains.mock_agents import Agents

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]
TELNET = {"default": "allow", "rules": [{"action": "deny", "services": "tcp:23"}]}


def edited(chain, params):
    definition = definition_of(chain)
    definition["nfs"][0]["params"] = params
    return chain_update(name=chain.name, definition=definition_parse(definition), actor=None)


def last_diff():
    diff = Differ()(ChangeRecord.objects.last())
    return diff.title, {line.label: (line.removed, line.added) for line in diff.lines}


def test_a_rollback_has_a_preview_and_a_record_and_the_pages_name_the_live_version():
    client, chain = session_client("operator"), runnable("edge", ("firewall",))
    deployed(chain)
    assert "has no previous plan" in client.get("/chains/edge/?part=preview&plan=previous").text
    deployed(edited(chain, TELNET))
    rule = "firewall, rules: action deny; services tcp:23"
    assert last_diff()[0] == "Deploy chain edge"
    assert last_diff()[1]["Network functions"] == ([], [rule])

    preview = client.get("/chains/edge/?part=preview&plan=previous").text
    assert "Roll back to version 1?" in preview
    assert "<del>rules: action deny; services tcp:23</del>" in preview
    deployed(chain, deployments.rollback_plan(chain))

    title, lines = last_diff()
    assert (title, lines["Live version"]) == ("Roll back chain edge", (["2"], ["1"]))
    assert lines["Network functions"] == ([rule], [])
    assert "Version 1 is live. The definition on this page is version 2" in client.get("/chains/edge/").text
    line = client.get("/chains/edge/?part=verdict").text
    assert (">rolled back<" in line, "ready to apply" in line) == (True, False)
    assert "v2 (v1 is live)" in client.get("/chains/").text
    change = ChangeRecord.objects.last().change_set.get_absolute_url()
    assert "revert/" not in client.get(change).text
    assert "Use Roll back" in client.get(f"{change}revert/").text


def test_a_record_holds_no_secret_and_an_automatic_move_has_none():
    chain = runnable("edge", ("vpn",))
    deployed(chain)
    assert definition_of(chain)["nfs"][0]["params"]["key"] not in str(ChangeRecord.objects.get().after)
    deployed(chain)
    assert ChangeRecord.objects.count() == 1


def test_a_deployment_that_an_edit_requested_has_no_second_record():
    chain, job_id = runnable(), uuid.uuid4()
    DeploymentRequest.objects.create(chain=chain, chain_version=1, is_deployed=True, job_id=job_id)
    row = deployments.deployment_begin(plan_id=plan_of(chain).pk, job_id=job_id, actor=None)
    deployments.deployment_activate(row)
    deployments.deployment_finish(row, {})
    assert not ChangeRecord.objects.exists()


@pytest.mark.django_db(transaction=True)
def test_undeploying_has_a_record(monkeypatch):
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    deployed(runnable("edge"))
    with Agents():
        run_job(str(jobs.job_start(kind="chains.remove", params={"chain": "edge"}, user=None).pk))
    assert last_diff()[0] == "Undeploy chain edge"


def test_every_page_gives_a_chain_with_an_alarm_the_same_status():
    client, chain = session_client("operator"), runnable("edge", ("monitor",))
    site = Device.objects.get(pk=deployed(chain).device_ids["classifier"]).site
    LatencySample.objects.create(chain=chain, at=timezone.now(), epoch=1, counters={}, rate_pps=5)
    alarm_report(
        kind="chains.signature_matched", key=f"chain:{chain.pk}/monitor", subject="edge", words="an attack"
    )
    for page in ("/chains/", "/chains/edge/", site.get_absolute_url()):
        assert ">live, 1 alarm<" in client.get(page).text, page
    assert overview.tile().status == "1 live, 1 with a warning"


def test_no_setting_of_a_built_in_function_is_shown_by_its_internal_name():
    section = section_named("chains.chains", None)
    assert NfType.objects.count() > 10
    for slug, schema in section._schemas.items():
        params = dict.fromkeys(schema.get("properties", ()), "x")
        nf = {"name": "nf", "type": slug, "params": params, "is_mptcp_aware": True, "pinned_server": "a"}
        titles = [line.partition(":")[0] for line in section.item_lines("nfs", [nf])]
        assert not [title for title in titles if re.search("_|^nf, is ", title)], slug
