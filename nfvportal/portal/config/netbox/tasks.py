"""Celery tasks of the NetBox import."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.portal.base.work import Work
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.netbox.schedule import schedule_sweep


@shared_task(name="netbox.sweep")
def sweep() -> int:
    """Start the imports that are due."""
    return schedule_sweep()


def sweep_work(_now: Expression) -> Work:
    """Sources with a schedule."""
    return [Source.objects.filter(interval_s__isnull=False)]
