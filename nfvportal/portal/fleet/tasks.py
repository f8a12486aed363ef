"""Celery tasks of the inventory."""

from collections.abc import Sequence

from celery import shared_task
from django.core.cache import cache
from django.db.models import Expression

from nfvportal.celery import app
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.bulk_reactions import is_storm
from nfvportal.portal.fleet.device_alarms import device_alarms_sweep
from nfvportal.portal.fleet.portal_alarms import portal_alarms_check
from nfvportal.portal.fleet.samples import Batch, samples_ingest
from nfvportal.portal.fleet.sessions import ADMITTING, devices_sweep
from nfvportal.portal.fleet.summaries import summaries_store
from nfvportal.portal.fleet.takeovers import standby_alarms_sweep
from nfvportal.portal.inventory.desired_states import (
    BATCH_FROM,
    devices_reconcile,
    has_backlog,
    marked_reconcile,
)
from nfvportal.portal.inventory.models import Device, DeviceMark, QueuedSummary
from nfvportal.portal.jobs.turns import next_turn

# Less than the period of the sweep, which continues with the rest.
RECONCILE_BUDGET_S = 1.5
DEVICES_PER_RUN = 200
# How many devices have not been computed since a large portal started, perhaps with another version.
OUTDATED = "inventory:outdated_count"
SHARES_AFTER_START = 4


@shared_task(name="inventory.sweep_offline")
def sweep_offline() -> int:
    """Mark devices offline that fell silent without a goodbye, and update the alarms of devices."""
    try:
        return devices_sweep()
    finally:
        device_alarms_sweep()


@shared_task(name="inventory.check_standbys")
def check_standbys() -> None:
    """Warn of standbys that do not run their inherited roles."""
    standby_alarms_sweep()


@shared_task(name="inventory.reconcile")
def reconcile(device_ids: list[int] | None = None) -> int:
    """Compute the desired states of devices that somebody marked: these, or all."""
    count = marked_reconcile(device_ids, budget_s=RECONCILE_BUDGET_S)
    if count >= BATCH_FROM and has_backlog():  # without the pause until the next scheduled run
        app.send_task("inventory.reconcile", queue="control", retry=False, expires=RECONCILE_BUDGET_S)
    return count


def reconcile_work(_now: Expression) -> Work:
    """Marked devices."""
    return [DeviceMark.objects.all()]


@shared_task(name="inventory.reconcile_all")
def reconcile_all() -> int:
    """Compute the desired states of every device; of a large inventory, the next share, or several after a start."""
    if is_storm() or ADMITTING in cache or has_backlog():
        return 0
    ids = list(Device.objects.order_by().values_list("pk", flat=True))
    outdated_count = cache.get(OUTDATED, 0)
    count = 0
    for _ in range(SHARES_AFTER_START if outdated_count > 0 else 1):
        count += devices_reconcile(next_turn("inventory.reconcile_all", ids, DEVICES_PER_RUN))
    if outdated_count > 0:
        cache.set(OUTDATED, outdated_count - count, timeout=None)
    return count


@shared_task(name="inventory.ingest")
def ingest(batches: Sequence[Batch]) -> None:
    """Take what devices measured."""
    samples_ingest(batches)


@shared_task(name="inventory.store_summaries")
def store_summaries() -> int:
    """Move the agents' summaries into history."""
    return summaries_store()


def store_summaries_work(_now: Expression) -> Work:
    """Queued summaries."""
    return [QueuedSummary.objects.all()]


@shared_task(name="inventory.check_portal")
def check_portal() -> None:
    """Update the alarms about the portal itself."""
    portal_alarms_check()
