"""A server lists its NF types some seconds after it gets its role. A plan before that would be infeasible."""

from types import SimpleNamespace

import pytest
from django.utils import timezone

from apps.chains.services import plan_job
from apps.chains.services.deployment_requests import deployment_request, requests_advance
from apps.chains.services.setting_alarms import NOT_DEPLOYED, settings_check
from nfvportal import __version__
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.jobs.models import Job
from tests.support.chains import box_make, chain_make, deployed, devices_answer, servers_report

pytestmark = pytest.mark.usefixtures("fabric")


def chain_on_new_server(nf_type):
    box_make("box")
    Device.objects.update(agent_version=__version__)
    return chain_make("web", (nf_type,), attachment="box", rate_pps=100)


@pytest.mark.parametrize(("nf_type", "waits"), [("suricata_ips", True), ("monitor", False)])
def test_a_requested_deployment_waits_if_the_list_can_help(nf_type, waits):
    deployment_request(chain=chain_on_new_server(nf_type), is_deployed=True, actor=None)
    devices_answer()
    requests_advance()
    assert Job.objects.exists() != waits
    servers_report("monitor")
    requests_advance()
    assert Job.objects.get().kind == "chains.deploy"


def test_a_plan_waits_for_the_list():
    chain_on_new_server("suricata_ips")
    job = SimpleNamespace(id="0" * 32, user=None, params={"chain": "web"}, progress=lambda *_: None)
    job.checkpoint = lambda: servers_report("suricata_ips")
    assert plan_job.run(job)["is_feasible"]


def test_a_failed_request_has_an_alarm_at_its_site_until_the_chain_runs():
    def alarms():
        settings_check()
        return list(Alarm.objects.filter(kind=NOT_DEPLOYED, lasts=True).values_list("site_id", flat=True))

    chain = chain_on_new_server("monitor")
    deployment_request(chain=chain, is_deployed=True, actor=None)
    devices_answer()
    requests_advance()
    assert alarms() == []
    assert Job.objects.update(state="failed", error="box: no memory", finished_at=timezone.now())
    assert alarms() == [Device.objects.get(name="box").site_id]
    deployed(chain)
    assert alarms() == []
