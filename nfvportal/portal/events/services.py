"""Writes of the event log: publish, dispatch to the reactions, keep within limits."""

import logging
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from pkgutil import resolve_name
from typing import Any

from django.db import DatabaseError, IntegrityError, transaction
from django.db.models import F, Func, Q, Value
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.plugins.manifest import EventSeverity
from nfvportal.plugins.registry import registry
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.selectors import event_data
from nfvportal.portal.web.live.publish import followed, publish

logger = logging.getLogger(__name__)
DISPATCH_TIMEOUT = timedelta(seconds=2)
# A message is lost if Valkey hands it to a worker at the moment when that worker's server fails.
REACTION_TIMEOUT = timedelta(seconds=20)
SWEEP_LIMIT = 500
# The task that runs all bulk reactions. It stands for them in an event's ``pending_tasks``.
BULK = "events.react"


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
    event = Event(
        type=type,
        at=event_moment(at_s),
        severity=severity,
        subject=subject,
        device_id=device_id,
        device_name=device_name,
        data=dict(data),
        source_key=source_key,
    )
    return next(iter(events_publish([event])), None)


def events_publish(events: Sequence[Event]) -> list[Event]:
    """Do ``event_publish`` for unsaved rows in one statement, and return those that were new."""
    fresh = list({event.source_key or at: event for at, event in enumerate(events)}.values())
    if not fresh:
        return []
    now, tasks = timezone.now(), {name: _tasks_for(name) for name in {event.type for event in fresh}}
    for event in fresh:
        event.subject, event.pending_tasks = event.subject[:200], list(tasks[event.type])
        event.dispatched_at = now if event.pending_tasks in ([], [BULK]) else None
    try:
        with transaction.atomic():
            Event.objects.bulk_create(fresh)
            transaction.on_commit(lambda: _announce(fresh), robust=True)
    except IntegrityError:
        stored = Event.objects.filter(source_key__in=[event.source_key for event in fresh])
        if not (known := set(stored.values_list("source_key", flat=True))):
            raise
        return events_publish([event for event in fresh if event.source_key not in known])
    return fresh


def _tasks_for(event_type: str) -> list[str]:
    """Return the reactions to a type of event, and the subscriptions that want it now."""
    reactions = registry().reactions.get(event_type, ())
    tasks = list(dict.fromkeys(BULK if task in registry().bulk_reactions else task for task in reactions))
    if event_type in registry().events:  # not the devices' frequent state reports
        tasks += [task for task, wants in registry().subscriptions.items() if _is_wanted(wants, event_type)]
    return tasks


def _is_wanted(function: str, event_type: str) -> bool:
    try:
        return bool(resolve_name(function)(event_type))
    except DatabaseError:
        raise
    except Exception:  # an app's bug must not keep the event from being stored
        logger.exception("%s failed, so its task gets the event %s", function, event_type)
        return True


def events_sweep() -> int:
    """Dispatch events whose dispatch or reactions were lost with a broker or a process; return how many.

    A backlog is not sent twice: the sweep waits in the same queue as the reactions, and expires there.
    """
    count = 0
    now = timezone.now()
    unsent = Q(dispatched_at=None, created_at__lt=now - DISPATCH_TIMEOUT)
    unfinished = ~Q(pending_tasks=[]) & ~Q(pending_tasks=[BULK]) & Q(dispatched_at__lt=now - REACTION_TIMEOUT)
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
    if event.dispatched_at is not None or event.pending_tasks:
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
    for task in set(event.pending_tasks).difference(tasks, [BULK]):  # its app has been disabled
        reaction_finish(event_id=event.pk, task=task)
    return True


def reaction_finish(*, event_id: int, task: str) -> None:
    """Record that a reaction to an event has run, so that the sweep does not send it again."""
    Event.objects.filter(pk=event_id).update(
        pending_tasks=Func(F("pending_tasks"), Value(task), function="array_remove")
    )


def bulk_reactions_wake() -> None:
    """Start the bulk reactions now; their schedule makes up for a lost message."""
    try:
        app.send_task(BULK, queue="notices", retry=False)
    except Exception as error:  # the broker's client raises errors of several libraries
        logger.warning("reactions to events are deferred until the broker is reachable: %s", error)


def _announce(events: Sequence[Event]) -> None:
    if any(BULK in event.pending_tasks for event in events):
        bulk_reactions_wake()
    for event in events:
        if event.dispatched_at is None:
            event_dispatch(event)
    for event in events if len(events) == 1 or followed(["events"]) else ():
        publish("events", event.type, dict(event_data(event)), event.at.timestamp())


def event_moment(at_s: float) -> datetime:
    """Return ``at_s`` as a moment; a device's clock may say anything, our log holds only what a date can be."""
    try:
        return datetime.fromtimestamp(at_s, UTC)
    except (ValueError, OverflowError, OSError):
        return timezone.now()
