"""Celery tasks of the event log."""

from typing import Any

from celery import Task, shared_task, signals, states
from django.db.models import Expression

from nfvportal.plugins.registry import registry
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.bulk_reactions import bulk_reactions_run, waiting_events
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import DISPATCH_TIMEOUT, REACTION_TIMEOUT, events_sweep, reaction_finish

REACTIONS = frozenset(task for tasks in registry().reactions.values() for task in tasks).union(
    registry().subscriptions
)


@shared_task(name="events.sweep")
def sweep() -> int:
    """Dispatch what a dead broker or process left behind."""
    return events_sweep()


def sweep_work(now: Expression) -> Work:
    """Events whose dispatch or reactions are overdue."""
    return [
        Event.objects.filter(dispatched_at=None, created_at__lt=now - DISPATCH_TIMEOUT),
        Event.objects.exclude(pending_tasks=[]).filter(dispatched_at__lt=now - REACTION_TIMEOUT),
    ]


@shared_task(name="events.react")
def react() -> int:
    """Run the bulk reactions."""
    return bulk_reactions_run()


def react_work(_now: Expression) -> Work:
    """Events that wait for a bulk reaction."""
    return [waiting_events()]


def _finish_reaction(task: Task, kwargs: dict[str, Any], state: str, **_: object) -> None:
    # A reaction that raised an error is finished too: it would fail again.
    if task.name in REACTIONS and "event_id" in kwargs and state in (states.SUCCESS, states.FAILURE):
        reaction_finish(event_id=kwargs["event_id"], task=task.name)


signals.task_postrun.connect(_finish_reaction)
