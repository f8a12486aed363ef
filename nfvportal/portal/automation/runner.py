"""Applies the enabled rules to an event.

Workers get events at least once and in any order. Each rule is locked while it decides, and its match commits together
with the action, so limits hold across workers and an action runs once per event.
"""

from datetime import timedelta
from typing import Final

from django.db import transaction
from django.db.models import Q

from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.automation.decisions import HOUR, History, action_input, match_of, reason_to_skip
from nfvportal.portal.automation.failures import failure_message
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.automation.undoing import undo_schedule, undos_trigger
from nfvportal.portal.automation.validation import rule_problem
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import action_run, announce_change

# An event counts as the effect of an action for this long; a deployment times out sooner.
EFFECT_WINDOW: Final = timedelta(minutes=5)
ALARM: Final = "automation.rule_failed"


def event_process(event: Event) -> None:
    """Undo the runs that wait for this event, then run the rules that it triggers, in order of name."""
    undos_trigger(event)
    rules = Rule.objects.filter(is_enabled=True, event=event.type)
    for pk, name in rules.values_list("pk", "name"):
        try:
            with transaction.atomic():
                if rule := rules.select_for_update(no_key=True).filter(pk=pk).first():
                    _apply(rule, event)
        except Exception as error:  # a stored rule that cannot be evaluated must not stop the others
            words = f"The rule was skipped for an event: {failure_message(error)}"
            alarm_report(kind=ALARM, key=f"automation_rule:{pk}", subject=name, words=words)


def _apply(rule: Rule, event: Event) -> None:
    match = match_of(rule, event)
    if match is None or rule.matches.filter(event_id=event.pk).exists():
        return
    match.caused_by = _causes(event)
    match.outcome, match.detail = reason_to_skip(rule, match, _history(rule, match)) or _run(
        rule, match, event
    )
    undo_schedule(rule, match)
    match.save(force_insert=True)
    key = f"automation_rule:{rule.pk}"
    if match.outcome == Outcome.SUCCEEDED:
        alarm_clear(kind=ALARM, key=key)
    elif match.outcome in (Outcome.FAILED, Outcome.RATE_LIMITED, Outcome.LOOP):
        alarm_report(
            kind=ALARM, key=key, subject=rule.name, words=f"{rule.action} did not run: {match.detail}"
        )
    announce_change()


def _run(rule: Rule, match: Match, event: Event) -> tuple[Outcome, str]:
    if problem := rule_problem(rule):
        return Outcome.FAILED, problem[:500]
    arguments = action_input(rule, event)
    caller = Caller(
        rule.owner, via=f"rule {rule.name}", reporter_id=event.device_id if event.source_key else None
    )
    try:
        match.run = action_run(rule.action, arguments, caller)
    except Exception as error:  # an app's bug must not stop the other rules
        return Outcome.FAILED, failure_message(error)
    return Outcome.SUCCEEDED, ""


def _history(rule: Rule, match: Match) -> History:
    window = timedelta(seconds=rule.within_s)
    oldest = min(match.occurred_at - window, match.received_at - timedelta(seconds=rule.cooldown_s))
    group = rule.matches.filter(group=match.group, received_at__gte=oldest)
    last_run = group.filter(outcome=Outcome.SUCCEEDED).order_by("-received_at").first()
    counted = group.filter(
        outcome=Outcome.COUNTED,
        pk__gt=last_run.pk if last_run else 0,
        occurred_at__range=(match.occurred_at - window, match.occurred_at + window),
    )
    attempts = rule.matches.filter(
        outcome__in=(Outcome.SUCCEEDED, Outcome.FAILED), received_at__gt=match.received_at - HOUR
    )
    return History(
        counted=counted.count() if rule.min_events > 1 else 0,
        last_run_at=last_run.received_at if last_run else None,
        attempts=attempts.count(),
    )


def _causes(event: Event) -> list[str]:
    """Return the names of the rules whose actions, or their undos, led to an event; the earliest first."""
    actions = [name for name, action in registry().actions.items() if event.type in action.causes]
    since = event.created_at - EFFECT_WINDOW
    matches = Match.objects.filter(
        Q(run__created_at__gt=since) | Q(run__undone_at__gt=since),
        run__action__in=actions,
        run__subject=event.subject,
        event_id__lt=event.pk,
    )
    chains = matches.order_by("pk").values_list("caused_by", "rule_name")
    return list(dict.fromkeys(name for earlier, last in chains for name in (*earlier, last)))
