"""Celery tasks of ``slices``. Each is safe to run twice."""

from celery import shared_task

from apps.slices.services.lifecycle import slices_advance


@shared_task(name="slices.advance")
def advance() -> None:
    """Confirm or roll back deployments, and open and close windows."""
    slices_advance()
