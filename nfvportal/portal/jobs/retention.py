"""Carries out the retention rules of the manifests."""

from collections.abc import Collection
from datetime import timedelta
from typing import Any, Final

from django.apps import apps
from django.core.management import call_command
from django.db.models import Count, QuerySet
from django.utils import timezone

from nfvportal.plugins import Retention
from nfvportal.plugins.registry import registry
from nfvportal.portal.jobs.each import for_each

DELETE_BATCH: Final = 5_000
RETENTION = registry().retention


def tables_retain() -> int:
    """Delete what no table needs to keep; return how many rows."""
    call_command("clearsessions")
    return sum(
        for_each(RETENTION, lambda label: table_retain(label, RETENTION[label]), task="jobs.retention")
    )


def table_retain(label: str, keep: Retention) -> int:
    """Delete from one table, in small batches, what is past its limits; return how many rows."""
    rows: QuerySet[Any] = apps.get_model(label)._default_manager.filter(**keep.only).order_by()
    deleted = 0
    if keep.days:
        deleted += rows_delete(rows.filter(**{f"{keep.at}__lt": timezone.now() - timedelta(days=keep.days)}))
    if keep.rows_per:
        columns = [keep.per, keep.kind] if keep.kind else [keep.per]
        many = rows.values(*columns).annotate(count=Count("pk")).filter(count__gt=keep.rows_per)
        for group in many.values_list(*columns):
            owned = rows.filter(**dict(zip(columns, group, strict=True)))
            deleted += rows_delete(_beyond(owned, keep.order, keep.rows_per))
    if keep.rows and keep.kind:
        counts = dict(rows.values_list(keep.kind).annotate(count=Count("pk")))
        share = _fair_share(counts.values(), keep.rows)
        for kind in (kind for kind, count in counts.items() if count > share):
            deleted += rows_delete(_beyond(rows.filter(**{keep.kind: kind}), keep.order, share))
    elif keep.rows:
        deleted += rows_delete(_beyond(rows, keep.order, keep.rows))
    return deleted


def _fair_share(counts: Collection[int], total: int) -> int:
    """Return the highest limit per kind that keeps the sum within ``total``.

    >>> _fair_share([5, 100, 200], 65), _fair_share([5, 10], 65)
    (30, 65)
    """
    left = total
    for index, count in enumerate(sorted(counts)):
        share = left // (len(counts) - index)
        if count > share:
            return share
        left -= count
    return total


def _beyond(rows: QuerySet[Any], order: str, count: int) -> QuerySet[Any]:
    """Return all but the newest rows."""
    newest = rows.order_by(f"-{order}").values_list(order, flat=True)[count : count + 1].first()
    return rows.none() if newest is None else rows.filter(**{f"{order}__lte": newest})


def rows_delete(doomed: QuerySet[Any], batch_count: int = DELETE_BATCH) -> int:
    """Delete rows in small batches, so that nobody waits for long; return how many."""
    deleted = 0
    while batch := list(doomed.order_by("pk").values_list("pk", flat=True)[:batch_count]):
        doomed.model._default_manager.filter(pk__in=batch).delete()
        deleted += len(batch)
    return deleted
