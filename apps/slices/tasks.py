"""Celery tasks of ``slices``. Each is safe to run twice."""

from celery import shared_task
from django.db.models import Expression, FloatField, Func

from apps.slices.models import Slice
from apps.slices.services.assurance import slices_assure
from apps.slices.services.lifecycle import backing_off, slices_advance, slices_wake
from nfvportal.portal.base.work import Work


@shared_task(name="slices.advance")
def advance() -> None:
    """Confirm or roll back deployments, and open and close windows."""
    slices_advance()


def advance_work(now: Expression) -> Work:
    """Slices whose next step is due."""
    now_s = Func(now, template="date_part('epoch', %(expressions)s)", output_field=FloatField())
    return [Slice.objects.filter(due_s__lte=now_s)]


@shared_task(name="slices.wake")
def wake() -> None:
    """Retry pending slices after a change of the configuration or the network."""
    slices_wake()


def wake_work(_now: Expression) -> Work:
    """Pending slices that wait longer than usual."""
    return [backing_off()]


@shared_task(name="slices.assure")
def assure() -> None:
    """Compare every slice with its objectives."""
    slices_assure()


def assure_work(_now: Expression) -> Work:
    """All slices."""
    return [Slice.objects.all()]
