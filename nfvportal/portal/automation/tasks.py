"""Celery tasks of automation rules."""

from celery import shared_task
from django.db.models import Expression

from nfvportal.portal.automation.models import Match
from nfvportal.portal.automation.placeholder_alarms import placeholder_alarms_update
from nfvportal.portal.automation.runner import event_process
from nfvportal.portal.automation.undoing import undos_run
from nfvportal.portal.base.work import Work
from nfvportal.portal.events.models import Event


@shared_task(name="automation.process_event")
def process_event(event_id: int) -> None:
    """Apply the rules to an event."""
    for event in Event.objects.filter(pk=event_id):
        event_process(event)


@shared_task(name="automation.undo")
def undo() -> None:
    """Run the undos that are due."""
    undos_run()


def undo_work(now: Expression) -> Work:
    """Undos that are due."""
    return [Match.objects.filter(undo_at__lte=now)]


@shared_task(name="automation.check_rules")
def check_rules() -> None:
    """Raise an alarm for each stored rule with an unknown placeholder."""
    placeholder_alarms_update()
