"""Celery tasks. The portal imports this module by its name."""

from collections.abc import Mapping, Sequence
from typing import Any

from celery import shared_task

from nfvportal_diskwatch.services import usage_record


@shared_task(name="diskwatch.ingest")
def ingest(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Receive the samples of ``diskwatch.probe``."""
    usage_record(device_id, dict(zip(columns["path"], map(float, columns["used_percent"]), strict=True)))
