"""Celery tasks of block lists."""

from celery import shared_task
from django.db.models import Expression, Value
from django.utils import timezone

from nfvportal.portal.base.work import Work
from nfvportal.portal.lists.updates import due_lists, due_update_start


@shared_task(name="lists.sweep")
def sweep() -> None:
    """Start an update that is due."""
    due_update_start(Value(timezone.now()))


def sweep_work(now: Expression) -> Work:
    """Lists whose update is due."""
    return [due_lists(now)]
