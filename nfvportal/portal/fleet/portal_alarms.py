"""Alarms about the portal itself: dropped samples, a backlog, and a disk that fills."""

import shutil
import socket
from collections.abc import Iterator
from datetime import timedelta
from typing import Final

from django.core.cache import cache
from django.db.models import Min
from django.utils import timezone

from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import QueuedSummary
from nfvportal.portal.runtime.health.heartbeats import waiting_counts
from nfvportal.portal.runtime.health.selectors import FREE_MIN, WAITING_MAX
from nfvportal.portal.runtime.health.shared_metrics import shared_total
from nfvportal.portal.web.rest.outages import FOLDERS

LATE_AFTER: Final = timedelta(minutes=1)
DROPPED_BEFORE: Final = "inventory:dropped_before"
ADVICE: Final = "Check that all workers run, and compare the server with the sizing table in the manual."


def portal_alarms_check() -> None:
    """Report or clear each alarm. The disk is that of the server that runs this."""
    server = socket.gethostname()
    _update("health.disk_filling", f"server:{server}", server, _disk_problem())
    late = "; ".join(_backlogs())
    _update("health.backlog", "portal:backlog", "Portal", late and f"The portal is behind: {late}. {ADVICE}")
    total = shared_total("nfvportal_agent_sample_batches_dropped")
    if total > cache.get(DROPPED_BEFORE, total):
        words = f"The portal is dropping fast samples, so live values and raw history have gaps. {ADVICE}"
        _update("health.samples_dropped", "portal:samples", "Portal", words)
    cache.set(DROPPED_BEFORE, total, 600)


def _update(kind: str, key: str, subject: str, words: str) -> None:
    if words:
        alarm_report(kind=kind, key=key, subject=subject, words=words)
    else:
        alarm_clear(kind=kind, key=key)


def _disk_problem() -> str:
    for folder in FOLDERS:
        try:
            disk = shutil.disk_usage(folder)
        except FileNotFoundError:
            continue
        except OSError as error:
            return f"The disk that holds {folder} cannot be checked: {error.strerror}."
        usable = disk.used + disk.free  # as df counts: without the blocks reserved for root
        if disk.free < FREE_MIN * usable:
            return (
                f"The disk that holds {folder} is {100 * disk.used / usable:.0f} % full, with {disk.free / 1e9:.1f} GB "
                "left. Free some space: with a full disk, the portal cannot record or send alarms."
            )
    return ""


def _backlogs() -> Iterator[str]:
    for name, rows in (
        ("events", Event.objects.exclude(pending_tasks=[])),
        ("summaries", QueuedSummary.objects),
    ):
        oldest = rows.aggregate(at=Min("created_at"))["at"]
        if oldest and (age := timezone.now() - oldest) > LATE_AFTER:
            yield f"{name} have waited for {age.total_seconds() // 60:.0f} min"
    for queue, count in waiting_counts().items():
        if count > WAITING_MAX and queue != "jobs":  # long jobs occupy that worker by design
            yield f"{count:,} tasks wait in the queue {queue}"
