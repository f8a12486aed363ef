"""Writes of the event log: publish, dispatch to the reactions, keep within limits."""

import logging
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pkgutil import resolve_name
from typing import Any

from django.db import IntegrityError, transaction
from django.db.models import F, Func, Q, Value
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.events.models import Event
from nfvportal.events.selectors import event_data
from nfvportal.live.publish import publish
from nfvportal.plugins.manifest import EventSeverity
from nfvportal.plugins.registry import registry

logger = logging.getLogger(__name__)
DISPATCH_TIMEOUT = timedelta(seconds=2)
# A message is lost if Valkey hands it to a worker at the moment when that worker's server fails.
REACTION_TIMEOUT = timedelta(seconds=20)
SWEEP_LIMIT = 500


def event_publish(
    *,
    type: str,
    at_s: float,
    severity: EventSeverity,
    subject: str,
    data: Mapping[str, Any],
    device_id: int | None = None,
    device_name: str = "",
    source_key: str | None = None,
) -> Event | None:
    """Store an event; after commit tell browsers and start its reactions.

    Args:
        at_s: when it happened.
        device_id: the device that reports it, or that it is about; ``device_name`` is what it was called then.
        source_key: the event's name at its source; told twice, it is stored once.

    Returns:
        The event, or ``None`` when ``source_key`` is already stored.
    """
    now = timezone.now()
    tasks = _tasks_for(type)
    event = Event(
        type=type,
        at=_moment(at_s, now),
        severity=severity,
        subject=subject[:200],
        device_id=device_id,
        device_name=device_name,
        data=dict(data),
        source_key=source_key,
        dispatched_at=None if tasks else now,
        pending_tasks=tasks,
    )
    try:
        with transaction.atomic():
            event.save(force_insert=True)
            transaction.on_commit(lambda: _announce(event), robust=True)
    except IntegrityError:
        if source_key is None or not Event.objects.filter(source_key=source_key).exists():
            raise
        return None
    return event


def _tasks_for(event_type: str) -> list[str]:
    """Return the reactions to a type of event, and the subscriptions that want it now."""
    tasks = list(registry().reactions.get(event_type, ()))
    if event_type in registry().events:  # not the devices' frequent state reports
        tasks += [task for task, wants in registry().subscriptions.items() if resolve_name(wants)(event_type)]
    return tasks


def events_sweep() -> int:
    """Dispatch events whose dispatch or reactions were lost with a broker or a process; return how many.

    A backlog is not sent twice: the sweep waits in the same queue as the reactions, and expires there.
    """
    count = 0
    now = timezone.now()
    unsent = Q(dispatched_at=None, created_at__lt=now - DISPATCH_TIMEOUT)
    unfinished = ~Q(pending_tasks=[]) & Q(dispatched_at__lt=now - REACTION_TIMEOUT)
    with transaction.atomic():
        left = (
            Event.objects.select_for_update(skip_locked=True)
            .filter(unsent | unfinished)
            .order_by("id")[:SWEEP_LIMIT]
        )
        for event in left:
            if not event_dispatch(event):
                break  # the broker is away: the rest would fail alike
            count += 1
    return count


def event_dispatch(event: Event) -> bool:
    """Hand the event to its reactions and remember that; ``False`` when the broker is away."""
    tasks = registry().reactions.get(event.type, ())
    if event.dispatched_at is not None:
        tasks = tuple(task for task in tasks if task in event.pending_tasks)
    tasks += tuple(task for task in registry().subscriptions if task in event.pending_tasks)
    try:
        for task in tasks:
            app.send_task(task, kwargs={"event_id": event.pk}, queue="control", retry=False)
    except Exception as error:  # the broker's client raises errors of several libraries
        logger.warning(
            "tasks for event %d (%s) are deferred until the broker is reachable: %s",
            event.pk,
            event.type,
            error,
        )
        return False
    Event.objects.filter(pk=event.pk).update(dispatched_at=timezone.now())
    for task in set(event.pending_tasks).difference(tasks):  # its app has been disabled
        reaction_finish(event_id=event.pk, task=task)
    return True


def reaction_finish(*, event_id: int, task: str) -> None:
    """Record that a reaction to an event has run, so that the sweep does not send it again."""
    Event.objects.filter(pk=event_id).update(
        pending_tasks=Func(F("pending_tasks"), Value(task), function="array_remove")
    )


def _announce(event: Event) -> None:
    if event.dispatched_at is None:
        event_dispatch(event)
    publish("events", event.type, dict(event_data(event)), event.at.timestamp())


def _moment(at_s: float, now: datetime) -> datetime:
    """Return ``at_s`` as a moment; a device's clock may say anything, our log holds only what a date can be."""
    try:
        return datetime.fromtimestamp(at_s, UTC)
    except (ValueError, OverflowError, OSError):
        return now
