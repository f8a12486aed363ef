"""Starts the imports that are due, and keeps an alarm open while the latest one of a source has failed."""

from datetime import timedelta
from typing import Final

from django.db import transaction
from django.utils import timezone

from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.config.models import RunAction
from nfvportal.portal.config.netbox.imports import import_start
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.services import alarm_key
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.jobs.models import JobState

FAILED: Final = "netbox.import_failed"


def schedule_sweep() -> int:
    """Return how many imports were started. A source never has two scheduled imports at once."""
    sources = Source.objects.filter(interval_s__isnull=False).only("name")
    return sum(for_each(sources, _source_sweep, task="netbox.sweep"))


@transaction.atomic
def _source_sweep(listed: Source) -> bool:
    source = Source.objects.select_for_update(skip_locked=True).defer("token").filter(pk=listed.pk).first()
    if source is None or source.interval_s is None:
        return False
    if (job := source.job) is not None:
        if not job.is_finished:
            return False
        # Judged here and not in the job, which cannot report that its worker died.
        if job.state == JobState.FAILED:
            words = f"The scheduled import failed: {job.error}"
            alarm_report(kind=FAILED, key=alarm_key(source), subject=f"NetBox {source.name}", words=words)
        elif job.state == JobState.SUCCEEDED:
            alarm_clear(kind=FAILED, key=alarm_key(source))
    now = timezone.now()
    if source.scheduled_at and now < source.scheduled_at + timedelta(seconds=source.interval_s):
        return False
    source.job, source.scheduled_at = import_start(source=source, action=RunAction.APPLY, user=None).job, now
    source.save(update_fields=["job", "scheduled_at"])
    return True
