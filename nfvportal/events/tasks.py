"""Celery tasks of the event log."""

from typing import Any

from celery import Task, shared_task, signals, states

from nfvportal.events.bulk_reactions import bulk_reactions_run
from nfvportal.events.services import events_sweep, reaction_finish
from nfvportal.plugins.registry import registry

REACTIONS = frozenset(task for tasks in registry().reactions.values() for task in tasks).union(
    registry().subscriptions
)


@shared_task(name="events.sweep")
def sweep() -> int:
    """Dispatch what a dead broker or process left behind."""
    return events_sweep()


@shared_task(name="events.react")
def react() -> int:
    """Run the bulk reactions."""
    return bulk_reactions_run()


def _finish_reaction(task: Task, kwargs: dict[str, Any], state: str, **_: object) -> None:
    # A reaction that raised an error is finished too: it would fail again.
    if task.name in REACTIONS and "event_id" in kwargs and state in (states.SUCCESS, states.FAILURE):
        reaction_finish(event_id=kwargs["event_id"], task=task.name)


signals.task_postrun.connect(_finish_reaction)
