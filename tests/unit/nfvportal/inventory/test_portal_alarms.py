"""The portal raises alarms about itself, and pushes back when it is behind."""

from datetime import timedelta
from types import SimpleNamespace

import pytest
from django.core.cache import cache
from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.fleet import portal_alarms, summaries
from nfvportal.portal.fleet.batching import BusyError
from nfvportal.portal.fleet.samples import DROPPED
from nfvportal.portal.fleet.sessions import Delivery
from nfvportal.portal.fleet.tasks import check_portal
from nfvportal.portal.inventory.models import QueuedSummary
from nfvportal.portal.runtime.health.shared_metrics import metrics_push

pytestmark = pytest.mark.django_db


def words_of(kind):
    check_portal()
    return "".join(Alarm.objects.filter(kind=kind, lasts=True).values_list("words", flat=True))


def test_a_disk_that_fills(monkeypatch, tmp_path):
    disk = SimpleNamespace(used=96e9, free=4e9)
    monkeypatch.setattr(portal_alarms, "FOLDERS", [tmp_path])
    monkeypatch.setattr(portal_alarms.shutil, "disk_usage", lambda _: disk)
    assert "is 96 % full, with 4.0 GB left" in words_of("health.disk_filling")
    disk.free = 20e9
    assert not words_of("health.disk_filling")


def test_dropped_samples():
    metrics_push()
    cache.delete(portal_alarms.DROPPED_BEFORE)
    assert not words_of("health.samples_dropped")
    DROPPED.inc()
    metrics_push()
    assert "dropping fast samples" in words_of("health.samples_dropped")


def test_a_backlog_raises_an_alarm_and_stays_on_the_devices(monkeypatch):
    def queue(*ids):
        frames = [{"id": each, "boot_id": "b", "role": "gone", "batches": [{"a": [1]}]} for each in ids]
        summaries.summaries_queue([Delivery(1, "gw", frames, 0)])

    monkeypatch.setattr(summaries, "INBOX_MAX", 2)
    queue(1, 2, 3)
    with pytest.raises(BusyError):
        queue(4)
    QueuedSummary.objects.update(created_at=timezone.now() - timedelta(minutes=3))
    assert "summaries have waited for 3 min" in words_of("health.backlog")
    assert summaries.summaries_store() == 3
    queue(3, 4)
    assert QueuedSummary.objects.count() == 1
    assert "summaries" not in words_of("health.backlog")
