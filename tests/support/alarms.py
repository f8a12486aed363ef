"""Alarms as tests need them: open from the start."""

from typing import Any

from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm


def alarm_make(key: str = "link:1", kind: str = "wan.link_down", **fields: Any) -> Alarm:
    """Return a stored alarm that is open."""
    now = timezone.now()
    told = {"subject": "dsl", "words": "dsl is down. Ask the provider.", "count": 1, "lasts": True}
    times = {"began_at": now, "opened_at": now}
    return Alarm.objects.create(kind=kind, key=key, **{**told, **times, **fields})
