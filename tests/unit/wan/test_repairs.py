"""Repairs in the portal: a single one is only an event, a repeated one an alarm that closes automatically."""

import time
from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.pairs.portal.models import SitePair
from apps.wan.tasks import record_repair
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarms_sweep
from nfvportal.portal.events.services import event_publish

pytestmark = pytest.mark.django_db


def _report(device_id: int, repeated: object) -> None:
    data = {"what": "site rules", "repeated": repeated}
    event = event_publish(
        type="wan.state_repaired",
        at_s=time.time(),
        severity="warning",
        subject="",
        data=data,
        device_id=device_id,
    )
    assert event is not None
    assert "wan.record_repair" in event.pending_tasks
    record_repair(event.pk)


def test_only_a_repeated_repair_is_an_alarm_and_it_closes(
    pair: SitePair, monkeypatch: pytest.MonkeyPatch
) -> None:
    _report(pair.gateway_a_id, "")
    assert not Alarm.objects.exists()
    _report(pair.gateway_a_id, "site rules")
    alarm = Alarm.objects.get(opened_at__isnull=False, closed_at=None)
    assert (alarm.kind, alarm.subject) == ("wan.repeated_repair", "gw-a")
    assert "keeps restoring site rules" in alarm.words
    later = timezone.now() + timedelta(minutes=11)
    monkeypatch.setattr(timezone, "now", lambda: later)
    alarms_sweep()
    assert not Alarm.objects.filter(opened_at__isnull=False, closed_at=None).exists()
