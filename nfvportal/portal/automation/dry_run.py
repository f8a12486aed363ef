"""Replays past events against a rule, without running its action or storing anything."""

import json
from collections import Counter, defaultdict, deque
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any, Final

from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.schema import checked_fields
from nfvportal.portal.automation.decisions import HOUR, History, action_input, match_of, reason_to_skip
from nfvportal.portal.automation.models import Match, Outcome, Rule
from nfvportal.portal.automation.validation import check_placeholders, rule_validate
from nfvportal.portal.events.models import Event
from nfvportal.portal.interfaces.catalogue import action_named

DEFAULT_HOURS: Final = 24
MAX_HOURS: Final = 720
MAX_EVENTS: Final = 10_000
MAX_LISTED: Final = 100


@dataclass(frozen=True, slots=True)
class Prediction:
    """What a rule would have done with one event; ``input`` is what the action would have received."""

    match: Match
    input: dict[str, Any] | None = None


@dataclass(frozen=True, slots=True)
class DryRun:
    """``matches`` are the newest ones, with preference for those that would have run."""

    event_count: int
    is_truncated: bool
    outcomes: dict[str, int]
    matches: list[Prediction]


def dry_run(rule: Rule, hours: int) -> DryRun:
    """Return what a rule, which need not be saved, would have done. Raises ``InvalidInputError``."""
    rule_validate(rule)
    if not rule.pk:
        check_placeholders(rule)
    past = Event.objects.filter(type=rule.event, created_at__gte=timezone.now() - hours * HOUR)
    events = list(past.order_by("-id")[:MAX_EVENTS])
    replay = _Replay(rule)
    found = [replay.predict(match, event) for event in reversed(events) if (match := match_of(rule, event))]
    listed = sorted(found, key=lambda each: each.input is not None)[-MAX_LISTED:]
    return DryRun(
        event_count=len(events),
        is_truncated=len(events) == MAX_EVENTS,
        outcomes=Counter(each.match.outcome for each in found),
        matches=sorted(listed, key=lambda each: -each.match.event_id),
    )


class _Replay:
    """Keeps in memory the history that a live rule reads from the database."""

    def __init__(self, rule: Rule) -> None:
        self._rule, self._inputs = rule, action_named(rule.action).input
        self._counted: defaultdict[str, list[datetime]] = defaultdict(list)
        self._last_run_at: dict[str, datetime] = {}
        self._attempts: deque[datetime] = deque()

    def predict(self, match: Match, event: Event) -> Prediction:
        group = json.dumps(match.group, sort_keys=True)
        if skipped := reason_to_skip(self._rule, match, self._history(match, group)):
            match.outcome, match.detail = skipped
            if match.outcome == Outcome.COUNTED:
                self._counted[group].append(match.occurred_at)
            return Prediction(match)
        self._attempts.append(match.received_at)
        arguments = action_input(self._rule, event)
        try:
            arguments = checked_fields(self._inputs, arguments)
        except InvalidInputError as error:
            match.outcome, match.detail = Outcome.FAILED, str(error)
        else:
            match.outcome = Outcome.SUCCEEDED
            self._last_run_at[group], self._counted[group] = match.received_at, []
        return Prediction(match, arguments)

    def _history(self, match: Match, group: str) -> History:
        while self._attempts and self._attempts[0] <= match.received_at - HOUR:
            self._attempts.popleft()
        window = timedelta(seconds=self._rule.within_s)
        self._counted[group] = [at for at in self._counted[group] if at >= match.occurred_at - window]
        counted = sum(at <= match.occurred_at + window for at in self._counted[group])
        return History(counted, self._last_run_at.get(group), len(self._attempts))
