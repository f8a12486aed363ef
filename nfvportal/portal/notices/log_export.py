"""Sends the audit log and the events, including those of alarms, to the log server. The database is the queue."""

import socket
import time
from typing import Final

from django.db.models import QuerySet
from django.utils import timezone

from nfvportal.agent import syslog_client
from nfvportal.common.export import syslog
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.cursor import events_after, pruned_count
from nfvportal.portal.events.models import Event, Severity
from nfvportal.portal.notices.log_servers import NOT_DELIVERED, alarm_key
from nfvportal.portal.notices.models import LogServer

AT_ONCE, WITHIN_S = 2000, 4.0
SENDER: Final = "portal"


def syslog_servers() -> QuerySet[LogServer]:
    """Return the server that takes them, if there is one."""
    return LogServer.objects.exclude(protocol=LogServer.IPFIX)


def logs_export() -> None:
    """Send what is new, for a limited time. Only one process may do so at once."""
    until_s = time.monotonic() + WITHIN_S
    while (row := syslog_servers().first()) and _send_next(row) and time.monotonic() < until_s:
        pass


def _send_next(row: LogServer) -> bool:
    """Return whether more is waiting."""
    lost_count = pruned_count(row.event_cursor)
    entries = events_after(row.audit_cursor, AuditEntry.objects.all(), AT_ONCE, stored_at="at")
    events = events_after(row.event_cursor, Event.objects.all(), AT_ONCE)
    messages = [*map(_audit_message, entries.events), *map(_event_message, events.events)]
    if lost_count:
        messages.append(syslog.message_of(SENDER, "lost", time.time(), {"count": lost_count}, syslog.WARNING))
    if not messages:
        return False
    stored, receiver = LogServer.objects.filter(pk=row.pk), row.receiver
    try:
        syslog_client.deliver(
            socket.create_connection((receiver.host, receiver.port), syslog_client.TIMEOUT_S),
            receiver,
            messages,
        )
    except OSError as error:
        stored.update(error=error.strerror or str(error))
        words = f"The portal cannot send its logs to {row.host}: {error}. They wait until it can."
        if stored.exists():
            alarm_report(kind=NOT_DELIVERED, key=alarm_key(row), subject=row.name, words=words)
        return False
    cursors = {"audit_cursor": entries.cursor, "event_cursor": events.cursor}
    stored.update(**cursors, delivered_at=timezone.now(), error="", lost_count=row.lost_count + lost_count)
    alarm_clear(kind=NOT_DELIVERED, key=alarm_key(row))
    return entries.has_more or events.has_more


def _audit_message(entry: AuditEntry) -> bytes:
    fields = {
        name: getattr(entry, name)
        for name in ("id", "actor", "action", "subject", "address", "before", "after")
    }
    return syslog.message_of(SENDER, "audit", entry.at.timestamp(), fields, syslog.NOTICE)


def _event_message(event: Event) -> bytes:
    fields = {name: getattr(event, name) for name in ("id", "type", "severity", "subject", "data")}
    kind = "alarm" if event.type.startswith("alarms.") else "event"
    severity = syslog.INFO if event.severity == Severity.INFO else syslog.WARNING
    return syslog.message_of(
        SENDER, kind, event.at.timestamp(), fields | {"device": event.device_name}, severity
    )
