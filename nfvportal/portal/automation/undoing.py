"""Undoes the actions of rules after a time or at an event.

The undo was authorised together with the action, so the portal runs it even if the rule or its owner is gone.
"""

from datetime import timedelta
from typing import Final

from django.db import transaction
from django.utils import timezone

from nfvportal.common.inputs.nested import lookup
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.automation.decisions import event_values
from nfvportal.portal.automation.failures import failure_message
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import action_undo, announce_change

RETRY_AFTER: Final = timedelta(seconds=30)
MAX_ATTEMPTS: Final = 10
BATCH_SIZE: Final = 100
ALARM: Final = "automation.undo_failed"


def undo_schedule(rule: Rule, match: Match) -> None:
    """Set when a new match is undone. The caller holds the rule's lock and saves the match."""
    if match.run is None or not match.run.can_undo:
        return
    if rule.undo_after_s:
        match.undo_at = timezone.now() + timedelta(seconds=rule.undo_after_s)
    if rule.undo_event:
        match.undo_event = rule.undo_event
        # Another worker may have processed the undo event first.
        later = Event.objects.filter(type=rule.undo_event, pk__gt=match.event_id)
        if any(_is_in_group(event, match) for event in later):
            match.undo_at = timezone.now()


def undos_trigger(event: Event) -> None:
    """Undo the runs that wait for an event."""
    with transaction.atomic():
        # Wait for workers that are about to commit such a run.
        list(Rule.objects.filter(undo_event=event.type).select_for_update(no_key=True))
    waiting = Match.objects.filter(undo_event=event.type, event_id__lt=event.pk)
    due = [match.pk for match in waiting if _is_undone_by(event, match)]
    if waiting.filter(pk__in=due).update(undo_at=timezone.now()):
        undos_run()


def undos_run() -> None:
    """Run the undos that are due, newest first."""
    due = Match.objects.filter(undo_at__lte=timezone.now()).order_by("-pk")
    for pk in due.values_list("pk", flat=True)[:BATCH_SIZE]:
        with transaction.atomic():
            if match := due.select_for_update(skip_locked=True).filter(pk=pk).first():
                _undo(match)


def _undo(match: Match) -> None:
    match.undo_at, match.undo_event, match.detail = None, "", ""
    key = f"automation_match:{match.pk}"
    try:
        if match.run_id is not None:
            action_undo(match.run_id, Caller.system(f"rule {match.rule_name}"))
    except Exception as error:  # an app's bug must not stop the other undos
        match.undo_failures += 1
        match.detail = (
            f"Undo attempt {match.undo_failures} of {MAX_ATTEMPTS} failed: {failure_message(error)}"
        )
        if match.undo_failures < MAX_ATTEMPTS:
            match.undo_at = timezone.now() + RETRY_AFTER
        alarm_report(kind=ALARM, key=key, subject=match.rule_name, words=match.detail)
        announce_change()
    else:
        alarm_clear(kind=ALARM, key=key)
    match.save(update_fields=["undo_at", "undo_event", "undo_failures", "detail"])


def _is_undone_by(event: Event, match: Match) -> bool:
    try:
        return _is_in_group(event, match)
    except Exception as error:  # one stored match must not stop the other undos, or the rules
        words = f"The undo was skipped for an event: {failure_message(error)}"
        alarm_report(kind=ALARM, key=f"automation_match:{match.pk}", subject=match.rule_name, words=words)
        return False


def _is_in_group(event: Event, match: Match) -> bool:
    values = event_values(event)
    return all(lookup(values, name) == value for name, value in match.group.items())
