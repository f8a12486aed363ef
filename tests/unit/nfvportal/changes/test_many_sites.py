"""What a change of many sites stores, and maintenance by tag. ``tests/unit/scenarios`` has stages that fail."""

from datetime import UTC, datetime, timedelta

import pytest
from django.core.management import call_command
from django.db.models import F

from apps.wan.lan.portal.models import LanNetwork, LanSettings
from nfvportal.common import wire
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.changes import bulk, rollout
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Site
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from nfvportal.portal.notices.models import Silence
from nfvportal.portal.notices.recurrence import occurrences
from nfvportal.server.management.commands import restore
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.unit.nfvportal.changes.edit_pages import SHOP, revert_page
from tests.unit.wan.shop_lan import branch_add, device, lan_of


def roll_out(page, monkeypatch):
    def answer(*arguments):
        save(*arguments)
        devices_reconcile()
        DesiredState.objects.update(applied_revision=F("revision"), applied_ok=True)

    save = rollout._save
    monkeypatch.setattr(rollout, "_save", answer)
    monkeypatch.setattr(rollout, "SETTLE_S", 0)
    devices_reconcile()
    Device.objects.update(status="online")
    page.save(pause_s=0)
    run_job(str(Job.objects.get().pk))
    return Job.objects.get()


@pytest.mark.slow
def test_a_shared_policy_is_staged_as_a_copy_despite_an_earlier_alarm(admin, policy, monkeypatch):
    monkeypatch.setattr(bulk, "MAX_TRIED", 1)
    Alarm.objects.create(kind="wan.lan_fault", lasts=True, device_id=device().pk)
    page = (
        FormPage(admin, f"{SHOP}/policies/{policy.pk}/")
        .add_row("rules", "deny", "any", "sites")
        .save(copy_name="next")
    )
    assert len(lan_of().rules) == 1
    job = roll_out(FormPage(admin, page.location), monkeypatch)
    assert (job.error, len(lan_of().rules), len(lan_of("depot-gw").rules)) == ("", 2, 2)
    Job.objects.update(state="queued", finished_at=None)  # as after a crash
    run_job(str(job.pk))
    assert (Job.objects.get().state, ChangeSet.objects.first().records.count()) == ("succeeded", 2)
    revert_page(admin).save()
    assert policy.users.count() == 2


@pytest.mark.slow
def test_only_the_chosen_value_is_stored_and_skipped_sites_are_named(admin, monkeypatch):
    branch_add(admin, "depot", 12)
    LanNetwork.objects.filter(gateway__name="depot-gw").delete()
    Site.objects.create(name="empty")
    page = FormPage(admin, "/sites/change/?what=wan.lan_settings:dns&sites=depot&sites=empty")
    page = page.send(domain="corp", domain_mode="set")
    assert "Nothing changes at empty" in page.text
    roll_out(page, monkeypatch)
    stored = LanSettings.objects.get(gateway__name="depot-gw")
    assert (stored.domain, stored.counts_usage) == ("corp", True)


def test_a_restore_ends_the_rollout_of_all_sites_that_its_backup_has(admin, monkeypatch, tmp_path):
    branch_add(admin, "depot", 12)
    page = FormPage(admin, "/sites/change/?what=wan.lan_settings:dns&is_all=on")
    page.send(domain="corp", domain_mode="set").save(pause_s=0)
    assert Site.objects.get(name="depot").pk in dict(ChangeSet.objects.first().plan["sites"])
    monkeypatch.setattr(restore.connection, "close", lambda: None)
    monkeypatch.setattr(restore, "backup_read", lambda *given: restore.connection.cursor().execute(given[-1]))
    (tmp_path / "backup").touch()
    call_command("restore", tmp_path / "backup", "--replace")
    run_job(str(Job.objects.get().pk))
    assert Job.objects.get().state == "cancelled"
    assert not LanSettings.objects.filter(domain="corp").exists()


@pytest.mark.parametrize(
    ("repeats", "first", "expected"),
    [
        ("", "03-12", ["03-12 21"]),
        ("weekly", "03-26", ["03-26 21", "04-02 20", "04-09 20", "04-16 20", "04-23 20"]),
        ("monthly", "01-08", ["03-12 21", "04-09 20"]),
        ("monthly", "01-31", ["02-28 21", "03-28 21", "04-25 20"]),
    ],
)
def test_a_window_recurs_at_its_local_time(repeats, first, expected):
    start = datetime.fromisoformat(f"2030-{first}T21:00Z")
    period = datetime(2030, 3, 1, tzinfo=UTC), datetime(2030, 4, 28, tzinfo=UTC)
    found = occurrences(start, start + timedelta(hours=4), repeats, "Europe/Paris", *period)
    assert [f"{each:%m-%d %H}" for each, _ in found] == expected


def test_a_window_covers_the_sites_of_its_tag(db):
    times = {"starts_at": "2020-01-01T23:00Z", "ends_at": "2020-01-02T01:00Z", "repeats": "daily"}
    apply(
        {
            "sites": [{"name": "a", "tags": "North, shop"}, {"name": "b"}],
            "maintenance_windows": [{"reason": "r", "tag": "north", **times}],
        }
    )
    (window,) = Silence.objects.during(at := datetime(2030, 5, 5, tzinfo=UTC), at)
    assert [window.covers("wan.lan_fault", [site.pk]) for site in Site.objects.all()] == [
        True,
        False,
    ]
    assert Silence.objects.during(window.ends_at, window.ends_at) == []


def test_the_preview_warns_of_a_gateway_without_vlans(admin):
    Device.objects.update(capabilities={wire.KERNEL_SUPPORT: {"vlan": False}})
    page = FormPage(admin, "/sites/change/?what=wan.networks:network&named=lan&sites=shop")
    assert "A network with a VLAN cannot work on shop-gw" in page.send(vlan_mode="set", vlan=7).text
