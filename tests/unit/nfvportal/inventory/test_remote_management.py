"""Offline and rollback alarms, the uplink in use, and reported addresses."""

import time
from datetime import timedelta

import pytest
from django.core.cache import cache
from django.utils import timezone

from nfvportal.common import wire
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.fleet.device_alarms import RUNNING_SINCE
from nfvportal.portal.fleet.reported_interfaces import interface_reports_store
from nfvportal.portal.fleet.tasks import sweep_offline
from nfvportal.portal.inventory.desired_states import desired_state_applied
from nfvportal.portal.inventory.enrolment import device_enrol, enrolment_open
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, Site
from nfvportal.portal.inventory.services import fields_save
from tests.support.people import session_client

ROLE = "wan.gateway"


@pytest.fixture
def device(db):
    cache.delete(RUNNING_SINCE)
    return Device.objects.create(
        name="gw", site=Site.objects.create(name="lyon"), kind="gateway", roles=[ROLE]
    )


def alarms_after(**fields):
    Device.objects.update(**fields)
    sweep_offline()
    return [alarm.kind for alarm in Alarm.objects.all() if alarm.is_open]


def test_offline_alarm(device):
    long_ago, alarm = timezone.now() - timedelta(hours=1), ["inventory.device_offline"]
    assert alarms_after(status="offline", status_since=long_ago) == [], "the portal has just started"
    cache.set(RUNNING_SINCE, time.time() - 100)
    assert alarms_after(status="unknown") == []
    assert alarms_after(status="offline", status_since=timezone.now()) == []
    assert alarms_after(status_since=long_ago, roles=[]) == []
    assert alarms_after(roles=[ROLE]) == alarm
    assert alarms_after(status="online") == []
    assert alarms_after(status="offline") == alarm
    cache.delete(RUNNING_SINCE)
    assert alarms_after() == alarm, "a restart does not close it"
    device.delete()
    assert alarms_after() == []


def test_a_rollback_is_shown_and_can_be_retried(device):
    admin, retry = session_client("admin"), f"/api/v1/inventory/devices/{device.pk}/retry-change/"
    DesiredState.objects.create(device=device, role=ROLE, revision=2, spec={"pairs": []}, size_bytes=9)
    assert "no rolled-back change" in admin.post(retry).text
    desired_state_applied(device_id=device.pk, role=ROLE, revision=2, ok=False, error=wire.ROLLED_BACK)
    assert "is offline" in admin.post(retry).text
    uplink = {"interface": "wan2", "address": "192.168.2.2", "is_fallback": True}
    assert alarms_after(status="online", capabilities={"uplink": uplink}) == ["inventory.change_rolled_back"]
    page = admin.get(device.get_absolute_url()).text
    assert all(text in page for text in (">rolled back<", retry, "<strong>wan2</strong>", ">fallback<"))
    assert admin.post(retry).status_code == 204
    desired_state_applied(device_id=device.pk, role=ROLE, revision=2, ok=True, error=None)
    assert alarms_after() == []


def test_roles_that_lack_packages_share_one_alarm_with_the_command(device):
    def report_error(error):
        for role in roles:
            desired_state_applied(device_id=device.pk, role=role, revision=1, ok=not error, error=error)
        return alarms_after(status="online")

    roles = ("chains.classifier", "chains.server")
    for role in roles:
        DesiredState.objects.create(device=device, role=role, spec={}, size_bytes=2)
    assert report_error("numba is not installed. The agent is installing numba") == []
    advice = "To install numba, run on the device: sudo nfvportal-agent install-packages"
    assert report_error(f"{'A long error. ' * 100}{advice}") == ["inventory.packages_missing"]
    assert Alarm.objects.get().words == f"gw cannot run chains.classifier, chains.server. {advice}"
    assert report_error(None) == []


def report(device, **addresses):
    columns = {"name": list(addresses), "mac": [""] * len(addresses), "addresses": list(addresses.values())}
    interface_reports_store([(device.pk, columns)])
    return dict(device.interfaces.values_list("name", "addresses"))


def test_only_learned_addresses_are_updated(device):
    first, second, public = ["10.0.0.2/24"], ["10.0.1.2/24"], ["203.0.113.2/32"]
    device.interfaces.create(name="wan2", addresses=first)
    assert report(device, wan1=first, wan2=first) == {"wan2": first}
    seen = [{"name": name, "mac": "", "addresses": first} for name in ("wan1", "wan2")]
    device_enrol(code=enrolment_open(device=device, actor=None), interfaces=seen)
    for transient in ([], first + second, ["nonsense"], 7):
        assert report(device, wan1=transient)["wan1"] == first
    DeviceMark.objects.all().delete()
    assert report(device, wan1=second, wan2=second) == {"wan1": second, "wan2": first}
    assert DeviceMark.objects.filter(device_id=device.pk).exists()
    assert report(device, wan1=first, lte=first, **{"x" * 16: first}) == dict.fromkeys(
        ("wan1", "wan2", "lte"), first
    )
    for entered, expected in ((public, public), ([], second)):
        fields_save(entity=device.interfaces.get(name="wan1"), fields={"addresses": entered}, actor=None)
        assert report(device, wan1=second)["wan1"] == expected
