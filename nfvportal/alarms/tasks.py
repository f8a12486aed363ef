"""Celery tasks of alarms."""

from celery import shared_task

from nfvportal.alarms.incidents import incidents_sweep
from nfvportal.alarms.services import alarms_retain, alarms_sweep
from nfvportal.bulk_sql import try_lock

SWEEP_LOCK = 0x6E667661  # "nfva": slow sweeps must not pile up


@shared_task(name="alarms.sweep")
def sweep() -> int:
    """Open and close alarms whose time has come, then say which of them have one cause."""
    with try_lock(SWEEP_LOCK) as is_mine:
        if not is_mine:
            return 0
        count = alarms_sweep()
        incidents_sweep()
        return count


@shared_task(name="alarms.retention")
def retention() -> int:
    """Delete closed alarms that are older than we keep them."""
    return alarms_retain()
