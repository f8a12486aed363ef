"""Celery tasks of the NetBox import."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.netbox.models import Source
from nfvportal.netbox.schedule import schedule_sweep
from nfvportal.workers.work import Work


@shared_task(name="netbox.sweep")
def sweep() -> int:
    """Start the imports that are due."""
    return schedule_sweep()


def sweep_work(_now: Expression) -> Work:
    """Sources with a schedule."""
    return [Source.objects.filter(interval_s__isnull=False)]
