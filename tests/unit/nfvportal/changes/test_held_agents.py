"""A device whose agent is too old keeps its last desired state, and the pages name the changes that wait."""

import pytest

from apps.chains.seeds import catalogue_seed
from apps.chains.services.deployment_requests import deployment_request, requests_advance
from apps.chains.services.deployments import plan_check, removal_begin
from apps.chains.services.losses import NOT_ATTACHED, attachments_check
from apps.wan.lan.portal.models import LanNetwork
from nfvportal import __version__
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.section import object_url
from nfvportal.portal.fleet.device_alarms import AGENT_HELD, device_alarms_sweep
from nfvportal.portal.fleet.sessions import devices_online
from nfvportal.portal.fleet.site_troubles import site_troubles
from nfvportal.portal.fleet.southbound.session import GoOnline
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.held import HELD, is_held
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.jobs.models import Job
from tests.support.chains import deployed, devices_answer, plan_of, runnable
from tests.support.configuration import apply
from tests.support.form_pages import FormPage

GATEWAY = "shop-gw"


def connect(version):
    device = Device.objects.get(name=GATEWAY)
    devices_online([(device.pk, "session", GoOnline(version, "boot", {}, GATEWAY))])
    devices_answer()
    device_alarms_sweep()
    return device


def state():
    marked_reconcile()
    return DesiredState.objects.get(device__name=GATEWAY, role="wan.gateway")


def has_alarm():
    return Alarm.objects.filter(kind=AGENT_HELD, lasts=True).exists()


@pytest.fixture
def gateway(admin):
    connect(__version__)
    return connect("0.12.0")


@pytest.mark.parametrize(
    ("version", "expected"), [("0.12.9", True), ("0.9.0", True), (__version__, False), ("", False)]
)
def test_versions_are_compared_as_numbers(version, expected):
    assert is_held(version) == expected


def test_a_change_waits_for_the_update_and_then_arrives(admin, gateway):
    before = state()
    assert (before.problem, has_alarm()) == ("", True)
    page = FormPage(admin, object_url("wan.networks", LanNetwork.objects.get(gateway=gateway).pk))
    assert "This change waits for an update of the agent on shop-gw." in page.send(lease_minutes=7).text
    page.confirm()
    assert (state().revision, state().spec) == (before.revision, before.spec)
    change = f"/config/changes/{ChangeSet.objects.latest('pk').pk}/"
    assert "shop-gw</a>: held" in admin.get(change).text
    assert "The agent is too old" in admin.get(gateway.get_absolute_url()).text
    assert f"failed {GATEWAY} wan.gateway" not in site_troubles([gateway.site_id], is_update=True)

    connect(__version__)
    assert (state().revision, state().problem, has_alarm()) == (before.revision + 1, "", False)
    assert "shop-gw</a>: held" not in admin.get(change).text


def test_a_role_can_be_withdrawn(gateway):
    roles = ["wan.gateway", "chains.classifier", "chains.server"]
    connect(__version__)
    apply({"devices": [{"name": GATEWAY, "roles": roles}]})
    connect("0.12.0")
    apply({"devices": [{"name": GATEWAY, "roles": ["wan.gateway"]}]})
    marked_reconcile()
    assert DesiredState.objects.get(device=gateway, role="chains.server").spec is None


def test_chains_are_neither_deployed_nor_removed_and_a_request_waits(admin):
    catalogue_seed()
    Device.objects.filter(name=GATEWAY).update(roles=["wan.gateway", "chains.classifier", "chains.server"])
    apply({"chains.attachment_points": [{"device": GATEWAY, "lan_interface": "lan0"}]})
    connect(__version__)
    live = deployed(runnable("live", ("firewall",), attachment=GATEWAY)).chain
    new = runnable("second", ("monitor",), attachment=GATEWAY)
    connect("0.12.0")
    for refused in (lambda: plan_check(plan_of(new)), lambda: removal_begin(chain=live, actor=None)):
        with pytest.raises(InvalidInputError, match="update the agent of shop-gw first"):
            refused()
    jobs = Job.objects.filter(kind="chains.deploy")
    deployment_request(chain=new, is_deployed=True, actor=None)
    requests_advance()
    assert not jobs.exists()
    connect(__version__)
    requests_advance()
    assert jobs.exists()


def test_a_chain_on_a_held_device_counts_as_attached_until_the_device_is_offline(admin):
    def sites():
        attachments_check()
        return list(Alarm.objects.filter(kind=NOT_ATTACHED, lasts=True).values_list("site_id", flat=True))

    catalogue_seed()
    Device.objects.filter(name=GATEWAY).update(roles=["wan.gateway", "chains.classifier", "chains.server"])
    apply({"chains.attachment_points": [{"device": GATEWAY}]})
    connect(__version__)
    deployed(runnable("live", ("firewall",), attachment=GATEWAY))
    gateway = connect("0.12.0")
    apply({"chains.attachment_points": [{"device": GATEWAY, "on_failure": "open"}]})
    marked_reconcile()
    assert gateway.desired_states.get(role="chains.classifier").problem == HELD
    assert sites() == []
    Device.objects.filter(name=GATEWAY).update(status="offline")
    assert sites() == [gateway.site_id]
