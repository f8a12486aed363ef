"""The stages of an agent update, without agents. ``test_agent_updates.py`` has a real one."""

import itertools
import re
from datetime import timedelta

import pytest
from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.fleet import update_job
from nfvportal.portal.fleet.update_job import outdated_agents
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from nfvportal.portal.jobs import stages
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job

pytestmark = pytest.mark.django_db
URL = "/api/v1/inventory/devices/update-agents/"


def gateway(name, **fields):
    fields.setdefault("site", Site.objects.get_or_create(name=name)[0])
    device = Device.objects.create(
        name=name, kind="gateway", status="online", capabilities={"archive": "old"}, **fields
    )
    applied = {"revision": 1, "applied_revision": 1, "applied_ok": True}
    DesiredState.objects.create(device=device, role="wan.gateway", size_bytes=2, **applied)
    return device


def fail(pk, error):
    DesiredState.objects.filter(device=pk).update(applied_ok=False, applied_error=error)


@pytest.fixture
def update(monkeypatch):
    """Run the job. Each agent takes the update at once, and ``effect`` then gets its device."""

    def run(effect=lambda pk: None, **params):
        def agent_take(pk, _, sha256):
            Device.objects.filter(pk=pk).exclude(name="broken").update(capabilities={"archive": sha256})
            effect(pk)

        monkeypatch.setattr(update_job, "agent_tell", agent_take)
        job = Job.objects.create(kind="inventory.update_agents", params={"pause_s": 0, **params})
        run_job(str(job.pk))
        return Job.objects.get(pk=job.pk)

    monkeypatch.setattr(update_job, "BACK_WITHIN_S", 0.0)
    monkeypatch.setattr(stages, "POLL_S", 0.0)
    return run


@pytest.mark.parametrize(
    ("harm", "error"),
    [
        (lambda pk: fail(pk, "no nft"), "cannot apply its configuration: no nft"),
        (lambda pk: DesiredState.objects.filter(device=pk).update(applied_ok=None), "has not applied"),
        (lambda pk: Alarm.objects.create(kind="wan.lan_fault", lasts=True, device_id=pk), "New alarm"),
        (lambda pk: Device.objects.filter(pk=pk).update(status="offline"), "did not reconnect"),
    ],
)
def test_a_site_that_gets_worse_stops_the_later_stages(update, harm, error):
    for name in "abc":
        gateway(name)
    assert re.search(f"stage 1 of 2.*{error}", update(harm).error)
    assert outdated_agents().count() == 2


def test_an_alarm_that_asks_for_the_update_does_not_stop_it(update):
    def effect(pk):
        fields = {"lasts": True, "opened_at": timezone.now(), "device_id": pk}
        Alarm.objects.create(kind="inventory.agent_held", key=f"device:{pk}", **fields)

    for name in "ab":
        gateway(name)
    assert update(effect).result == {"updated": 2}


@pytest.mark.parametrize(("began_s", "state"), [(-1, "succeeded"), (60, "failed")])
def test_only_an_alarm_from_the_agents_restart_gets_time_to_close(update, monkeypatch, began_s, state):
    def effect(pk):
        now = timezone.now()
        began_at = now + timedelta(seconds=began_s)
        Alarm.objects.create(kind="wan.site_cut_off", device_id=pk, began_at=began_at, opened_at=now)

    def close_while_watched(_):
        if "watching" in Job.objects.get().message:
            Alarm.objects.update(closed_at=timezone.now())

    gateway("a")
    monkeypatch.setattr(update_job, "BACK_WITHIN_S", 60.0)
    monkeypatch.setattr(update_job.JobHandle, "checkpoint", close_while_watched)
    assert update(effect).state == state


def test_an_earlier_stage_is_still_watched(update):
    def effect(pk):
        order.append(pk)
        if len(order) == 2:
            Device.objects.filter(pk=order[0]).update(status="offline")

    order = []
    for name in "abc":
        gateway(name).desired_states.all().delete()
    assert re.search("stage 2 of 3.*has gone offline", update(effect, stage_size=1).error)
    assert outdated_agents().count() == 1


def test_an_agent_that_keeps_restarting_stops_it(update, monkeypatch):
    def restart(_):
        Device.objects.update(boot_id=next(numbers))

    numbers = itertools.count()
    gateway("a")
    monkeypatch.setattr(update_job.JobHandle, "checkpoint", restart)
    job = update(pause_s=60)
    assert "The agent of a keeps restarting" in job.error
    assert job.message == "stage 1 of 1: watching for 60 s after updating a"


def test_earlier_faults_do_not_stop_it_even_if_described_differently(update):
    for device in map(gateway, "ab"):
        fail(device.pk, "old wording")
        Alarm.objects.create(
            kind="wan.lan_fault", key=device.name, device_id=device.pk, opened_at=timezone.now()
        )
    assert update(lambda pk: fail(pk, "new wording")).result == {"updated": 2}


def test_a_bad_update_reaches_only_the_standby_of_two_gateways(update):
    firsts = [gateway(name) for name in "abc"]
    gateway("standby", site=firsts[0].site, standby_for=firsts[0])
    assert "standby cannot apply" in update(lambda pk: fail(pk, "no nft")).error
    assert set(outdated_agents()) == set(firsts)


def test_a_device_that_goes_offline_before_its_stage_is_skipped(update):
    for name in "ab":
        gateway(name)
    job = update(lambda pk: Device.objects.exclude(pk=pk).update(status="offline"))
    assert (job.result, job.message) == ({"updated": 1}, "1 updated; 1 offline, and not updated")


def test_one_device_that_cannot_update_does_not_keep_the_others_from_it(update):
    for name in ("broken", *"bcde"):
        gateway(name)
    for _ in range(30):  # an operator who tries again
        assert "broken" in update().error
        if outdated_agents().count() == 1:
            break
    assert [device.name for device in outdated_agents()] == ["broken"]


def test_rest_takes_the_size_and_pause_of_the_stages(admin_client):
    def post(body):
        return admin_client.post(URL, body, content_type="application/json")

    assert "stage_size" in post({"stage_size": 0}).text
    assert post({"stage_size": 2, "pause_s": 5}).status_code == 202
    assert Job.objects.get().params == {"stage_size": 2, "pause_s": 5}


def test_only_one_update_runs_at_a_time(admin_client):
    def start():
        response = admin_client.post(URL, "", content_type="application/json")
        assert response.status_code == 202
        return response.json()["id"]

    gateway("a")
    first = start()
    assert start() == first
    page = admin_client.get("/devices/").text
    assert first in page
    assert URL not in page

    Job.objects.update(state="failed")
    assert URL in admin_client.get("/devices/").text
    assert start() != first
