"""Celery tasks of ``slices``. Each is safe to run twice."""

from celery import shared_task

from apps.slices.services.assurance import slices_assure
from apps.slices.services.lifecycle import slices_advance


@shared_task(name="slices.advance")
def advance() -> None:
    """Confirm or roll back deployments, and open and close windows."""
    slices_advance()


@shared_task(name="slices.assure")
def assure() -> None:
    """Compare every slice with its objectives."""
    slices_assure()
