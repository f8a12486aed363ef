"""Celery tasks of ``mptcp``: primary keys in, service out, safe to run twice."""

from collections.abc import Mapping, Sequence
from typing import Any

from celery import shared_task
from django.db.models import Expression

from apps.mptcp import engine
from apps.mptcp.models import AssociationDomain, Subscription, Verdict
from apps.mptcp.services import (
    announcements,
    captures,
    connections,
    live_association,
    network_blocks,
    samples,
    verdicts,
    webhooks,
)
from nfvportal.datapath.plane.jit.builds import is_ready, stamp_path
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.models import Event


@shared_task(name="mptcp.ingest_samples")
def ingest_samples(device_id: int, columns: Mapping[str, Sequence[Any]]) -> None:
    """Packets that a sensor or collector saw."""
    samples.sensor_samples_ingest(device_id=device_id, columns=columns)


@shared_task(name="mptcp.associate")
def associate(domain_id: int) -> None:
    """Work off what came for a domain."""
    if live_association.domain_associate(domain_id=domain_id):
        samples.associate_later(domain_id)


@shared_task(name="mptcp.sweep")
def sweep() -> None:
    """Let time pass for domains whose sensors are silent; take up what a killed worker left."""
    # Asked here, the loops are compiled soon after the first start, not when the first capture comes.
    if is_ready(engine.KERNEL_SET):
        samples.domains_sweep()


def sweep_work(_now: Expression) -> Work:
    """All domains, and kernels that are not compiled yet."""
    stamp = stamp_path(engine.KERNEL_SET)
    return [AssociationDomain.objects.all(), lambda: not stamp.exists()]


@shared_task(name="mptcp.deliver")
def deliver() -> None:
    """Tell subscribers what happened."""
    webhooks.changes_deliver()


def deliver_work(_now: Expression) -> Work:
    """Active subscriptions."""
    return [Subscription.objects.filter(is_active=True)]


@shared_task(name="mptcp.expire")
def expire() -> None:
    """End expired block rules, and reconcile the others with what sensors know."""
    verdicts.verdicts_expire()
    network_blocks.network_blocks_extend()


def expire_work(_now: Expression) -> Work:
    """Block rules that have not ended."""
    return [Verdict.objects.filter(ended_at=None)]


@shared_task(name="mptcp.retention")
def retention() -> None:
    """Remove what is past its time."""
    captures.captures_retain()
    connections.connections_retain()


@shared_task(name="mptcp.announce_alarm")
def announce_alarm(event_id: int) -> None:
    """A shared alarm opened or closed."""
    announcements.announce_alarm(Event.objects.get(pk=event_id).data["alarm"])
