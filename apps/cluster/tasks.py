"""Celery tasks of ``cluster``: safe to run twice."""

from collections.abc import Mapping, Sequence
from typing import Any

from celery import shared_task
from django.db.models import Expression

from apps.cluster.models import Cluster
from apps.cluster.services.p4_switches import p4_reports_store
from apps.cluster.services.protections import requested_protections_apply
from apps.cluster.services.readings import clusters_read, reports_take
from apps.cluster.services.server_reports import server_reports_store
from apps.cluster.services.switch_reports import switch_reports_store
from nfvportal.portal.base.work import Work
from nfvportal.portal.web.live.publish import publish


@shared_task(name="cluster.read")
def read() -> None:
    """Ask all clusters how they are, and protect those that waited for their members."""
    clusters_read()
    requested_protections_apply()


def read_work(_now: Expression) -> Work:
    """All clusters."""
    return [Cluster.objects.all()]


@shared_task(name="cluster.ingest_member_samples")
def ingest_member_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """What an agent beside a member knows."""
    reports_take(device_id=device_id, columns=columns)


@shared_task(name="cluster.ingest_switch_samples")
def ingest_switch_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Store the state of fallback routing on a switch."""
    switch_reports_store(device_id=device_id, columns=columns)


@shared_task(name="cluster.refresh_faults")
def refresh_faults(event_id: int) -> None:
    """Have open pages show which links of the lab are cut."""
    del event_id
    publish("clusters", "changed", {})


@shared_task(name="cluster.ingest_server_samples")
def ingest_server_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Record the status of deployed members."""
    server_reports_store(device_id=device_id, columns=columns)


@shared_task(name="cluster.ingest_p4_samples")
def ingest_p4_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Record the status and counters of a P4 switch."""
    p4_reports_store(device_id=device_id, columns=columns)
