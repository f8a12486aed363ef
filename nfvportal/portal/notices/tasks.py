"""Celery tasks of notices."""

import threading

from celery import shared_task
from django.db.models import Exists, Expression, Q

from nfvportal.plugins.queues import SENDING_THREADS
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.base.work import Work
from nfvportal.portal.notices.checks import stored_rows_check
from nfvportal.portal.notices.decisions import LOOKED_BACK, notices_write
from nfvportal.portal.notices.log_export import logs_export, syslog_servers
from nfvportal.portal.notices.models import Notice, Recipient
from nfvportal.portal.notices.services import notice_send, notices_dispatch

_sending = threading.BoundedSemaphore(SENDING_THREADS)


@shared_task(name="notices.sweep")
def sweep() -> int:
    """Decide who is told what, then have it sent."""
    try:
        notices_write()
    finally:  # what waits already is sent in any case
        count = notices_dispatch()
    return count


@shared_task(name="notices.check")
def check() -> None:
    """Raise an alarm for each stored window or recipient that cannot be used."""
    stored_rows_check()


def sweep_work(now: Expression) -> Work:
    """Notifications that are due, and active recipients while an incident is recent or may be opening."""
    incidents = Incident.objects.filter(Q(closed_at=None) | Q(closed_at__gt=now - LOOKED_BACK))
    opened = Alarm.objects.filter(closed_at=None, opened_at__isnull=False)
    due = Alarm.objects.filter(due_at__lte=now)
    return [
        Notice.objects.filter(retry_at__lte=now),
        Recipient.objects.filter(Exists(opened) | Exists(due) | Exists(incidents), is_active=True),
    ]


@shared_task(name="notices.send")
def send(notice_id: int) -> bool:
    """Send one notice. While too many receivers are slow, it waits for the next sweep."""
    if not _sending.acquire(timeout=0.2):
        return False
    try:
        return notice_send(notice_id)
    finally:
        _sending.release()


@shared_task(name="notices.export_logs")
def export_logs() -> None:
    """Send new audit entries and events to the log server."""
    logs_export()


def export_logs_work(now: Expression) -> Work:
    """The log server."""
    del now
    return [syslog_servers()]
