"""Celery tasks of alarms."""

from celery import shared_task
from django.db.models import Exists, Expression, OuterRef, Q

from nfvportal.portal.alarms.incidents import QUIET, incidents_sweep
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.alarms.services import alarms_retain, alarms_sweep
from nfvportal.portal.base.work import Work


@shared_task(name="alarms.sweep")
def sweep() -> int:
    """Open and close alarms whose time has come, then say which of them have one cause."""
    try:
        return alarms_sweep()
    finally:  # alarms without a delay are open already, and need their incidents in any case
        incidents_sweep()


def sweep_work(now: Expression) -> Work:
    """Alarms that are due or lack an open incident, and incidents that have become quiet."""
    alarms = Alarm.objects.filter(kind__in=KINDS)
    opened = alarms.filter(closed_at=None, opened_at__isnull=False)
    recent = alarms.filter(Q(closed_at=None) | Q(closed_at__gt=now - QUIET), incident=OuterRef("pk"))
    return [
        Alarm.objects.filter(due_at__lte=now),
        opened.filter(Q(incident=None) | Q(incident__closed_at__isnull=False)),
        Incident.objects.filter(~Exists(recent), closed_at=None),
    ]


@shared_task(name="alarms.retention")
def retention() -> int:
    """Delete closed alarms that are older than we keep them."""
    return alarms_retain()
