"""Decides what a rule does with an event. Live runs and dry runs share this code, and differ in their history."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from nfvportal.common.inputs.nested import lookup
from nfvportal.plugins import EventType
from nfvportal.plugins.schema import Field, Fields
from nfvportal.portal.automation.arguments import filled_arguments
from nfvportal.portal.automation.conditions import are_met
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.words import event_sentence
from nfvportal.portal.interfaces.catalogue import action_named, event_named

HOUR: Final = timedelta(hours=1)
COMMON_FIELDS: Final[Fields] = {
    "subject": Field("string", "The object that the event concerns."),
    "device": Field("string", "The reporting device, if any."),
}


@dataclass(frozen=True, slots=True)
class History:
    """What came before a match.

    Args:
        counted: events of its group in the window, since the group's last run.
        last_run_at: when the event of that run was received.
        attempts: the rule's successful and failed runs in the last hour.
    """

    counted: int
    last_run_at: datetime | None
    attempts: int


def event_fields(event_type: EventType) -> Fields:
    """Return the fields that a rule can refer to."""
    return {**event_type.data, **COMMON_FIELDS}


def event_values(event: Event) -> dict[str, Any]:
    """Return the values of ``event_fields``."""
    return {**event.data, "subject": event.subject, "device": event.device_name}


def action_input(rule: Rule, event: Event) -> dict[str, Any]:
    """Return what a valid rule's action receives for an event."""
    inputs, fields = action_named(rule.action).input, event_fields(event_named(rule.event))
    return filled_arguments(rule.arguments, inputs, fields, event_values(event))


def match_of(rule: Rule, event: Event) -> Match | None:
    """Return an unsaved match without an outcome if the event meets the rule's conditions."""
    values = event_values(event)
    if not are_met(rule.conditions, values):
        return None
    return Match(
        rule_id=rule.pk,
        rule_name=rule.name,
        event_id=event.pk,
        event_message=event_sentence(event)[:500],
        occurred_at=min(event.at, event.created_at),
        received_at=event.created_at,
        group={name: lookup(values, name) for name in rule.group_by},
    )


def reason_to_skip(rule: Rule, match: Match, history: History) -> tuple[Outcome, str] | None:
    """Return the outcome and its explanation if the action must not run."""
    if rule.name in match.caused_by:
        return Outcome.LOOP, f"The rule's own action led to this event: {' → '.join(match.caused_by)}."[:500]
    if history.last_run_at and abs(match.received_at - history.last_run_at).total_seconds() < rule.cooldown_s:
        return Outcome.COOLDOWN, f"Less than {rule.cooldown_s} s since the last run."
    if history.counted + 1 < rule.min_events:
        return Outcome.COUNTED, f"Event {history.counted + 1} of {rule.min_events} within {rule.within_s} s."
    if history.attempts >= rule.max_runs_per_hour:
        return Outcome.RATE_LIMITED, f"The hourly limit of {rule.max_runs_per_hour} is reached."
    return None
