"""The list of changes, and reverts."""

import pytest
from django.contrib.auth.models import User
from django.db.models import F

from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.config.changes import revert
from nfvportal.portal.config.changes.tasks import settle
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.services import config_diff, config_export
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import action_run
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.inventory.site_removal import site_remove
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.configuration import apply
from tests.unit.nfvportal.changes.edit_pages import revert_page
from tests.unit.wan.shop_lan import CAMERA, add, change, device, state_report

pytestmark = pytest.mark.slow
API = "/api/v1/config/changes/"


def test_every_way_in_is_listed_with_only_its_changed_fields(admin):
    change(admin, f"site-pairs/{SitePair.objects.get().pk}", traffic_classes=["voice"])
    Device.objects.update(status="online")
    state_report(links=[{"name": "shop-wan2", "state": "up", "direction": "", "since_s": 1}])
    action_run(
        "wan.move_class", {"link": "shop-wan2", "traffic_class": "voice"}, Caller(None, via="rule calls")
    )
    config_diff({"sites": [{"name": "never"}]}, actor="ci")
    apply({"sites": [{"name": "shop", "title": "<b>"}, {"name": "other"}]})
    rows = admin.get(f"{API}?site=shop").json()["results"]
    assert [row["via"] for row in rows] == ["file", "rule calls", "REST", "page"]
    assert [[each["after"] for each in row["records"]] for row in rows[:3]] == [
        [{"title": "<b>"}],
        [{"class_avoids": ["voice=shop-wan1"]}],
        [{"traffic_classes": ["voice"]}],
    ]
    for query, count in {
        "site=other": 1,
        "user=ci": 1,
        "since=2099-01-01T00:00": 0,
        "site=nowhere": 0,
    }.items():
        assert len(admin.get(f"/config/changes/?{query}").context["changes"]) == count
    assert "<ins>&lt;b&gt;</ins>" in admin.get("/config/changes/").text


def test_a_change_is_applied_only_once_its_devices_report_that(admin):
    def state():
        return admin.get(API).json()["results"][0]["state"]

    for status, expected in (("online", "applying"), ("unknown", "offline")):
        Device.objects.update(status=status)
        assert state() == expected
    devices_reconcile()
    assert (settle(), state()) == (0, "offline")
    DesiredState.objects.update(applied_revision=F("revision"), applied_ok=False)
    assert state() == "failed"
    DesiredState.objects.update(applied_ok=True)
    assert (state(), settle()) == ("applied", 1)
    DesiredState.objects.update(applied_ok=False)
    assert state() == "applied"


def test_a_revert_stops_at_a_later_edit_of_the_same_field_or_a_later_dependent(admin):
    added, path = ChangeSet.objects.first(), f"site-pairs/{SitePair.objects.get().pk}"
    change(admin, path, hold_max_s=5)
    first = ChangeSet.objects.first()
    change(admin, path, hold_max_s=6)
    assert "Site pair shop: Maximum hold-down: has been changed since" in revert_page(admin, first).errors
    revert_page(admin).save()
    change(admin, path, probe_multiplier=9)
    assert admin.post(f"{API}{first.pk}/revert/", {}, "application/json").status_code == 200
    assert SitePair.objects.values_list("hold_max_s", "probe_multiplier").get() == (60, 9)
    change(admin, path, probe_multiplier=3)
    add(admin, "port-forwards", **CAMERA)
    assert "shop-gw:camera: was added later" in revert_page(admin, added).errors


def test_a_removed_site_returns_in_a_job(admin, policy, monkeypatch):
    monkeypatch.setattr(revert, "MAX_INLINE", 3)
    add(admin, "port-forwards", via="headquarters", **CAMERA)
    before = config_export()
    site_remove(site=device().site, actor=User.objects.get(), check=lambda _: None)
    count = len(admin.get("/config/changes/?site=Shop").context["changes"])
    page = revert_page(admin)
    assert "shop-gw returns without its enrolment" in page.text
    run_job(page.confirm().location.split("/")[2])
    assert config_export() == before, Job.objects.get().error
    assert (count, len(admin.get(f"{API}?site=shop").json()["results"])) == (4, 5)


def test_a_sites_removal_names_the_rules_for_it(admin, policy):
    page = admin.get(f"/sites/{Device.objects.get(name='hq-gw').site_id}/remove/").text
    assert "shops will apply to all sites: deny network:lan to site:hq tcp:23" in page


def test_a_gateway_with_nothing_to_apply_has_not_applied_anything(admin):
    apply({"devices": [{"name": "new", "site": "shop", "kind": "gateway", "roles": ["wan.gateway"]}]})
    ChangeSet.objects.update(device_ids=[device("new").pk])
    for step in (devices_reconcile, settle):
        step()
        assert admin.get(API).json()["results"][0]["state"] == "saved"
