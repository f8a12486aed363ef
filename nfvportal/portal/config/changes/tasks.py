"""Celery tasks of the list of changes."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.portal.base.work import Work
from nfvportal.portal.config.changes.selectors import pending_devices
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import unsafe_values_check
from nfvportal.portal.jobs.each import failure_alarms

AT_ONCE = 200


@shared_task(name="changes.settle")
def settle() -> int:
    """Note which changes all devices have applied, so that a later failure is not blamed on them."""
    rows = (
        ChangeSet.objects.filter(is_applied=False)
        .exclude(job__isnull=False, job__finished_at=None)
        .defer("plan")
    )
    pending = pending_devices(newest := list(rows[:AT_ONCE]))
    rows.filter(pk__in=[row.pk for row in newest if not row.device_ids]).update(device_ids=[])
    return rows.filter(pk__in=[pk for pk, devices in pending.items() if not devices]).update(is_applied=True)


@shared_task(name="changes.check_unsafe_values")
def check_unsafe_values() -> None:
    """Close the alarms about values that an upgrade has kept, once their objects are fixed or deleted."""
    unsafe_values_check()


def check_unsafe_values_work(_now: Expression) -> Work:
    """Return what ``check_unsafe_values`` looks at."""
    return [undecided_alarms(), failure_alarms("changes.check_unsafe_values")]
