"""Applies the safe values that apps declare, and keeps the alarms of those that need a decision."""

import logging
from collections.abc import Iterator
from typing import Final

from django.db import transaction
from django.utils.text import capfirst

from nfvportal import __version__
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.config.changes.diffs import Differ
from nfvportal.portal.config.changes.edits import edits_apply
from nfvportal.portal.config.changes.forms import problem_text
from nfvportal.portal.config.models import AppliedSafeValues, ChangeSet
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import SystemActor, section_named
from nfvportal.portal.config.upgrade.selectors import ALARM, Candidate, candidate_of, undecided_alarms
from nfvportal.portal.config.upgrade.values import ACTOR, VIA, name_of
from nfvportal.portal.jobs.each import for_each

logger = logging.getLogger(__name__)
_ACTOR: Final = SystemActor(ACTOR)
_FAILED: Final = "The upgrade could not give it the safe values"


def safe_values_apply() -> list[str]:
    """Apply the safe values that this database has not had yet, as one change; return lines that report it."""
    applied = set(AppliedSafeValues.objects.values_list("name", flat=True))
    kept: list[str] = []
    with journal(_ACTOR, via=VIA, title=f"Safe values of release {__version__}") as recorder:
        for name, declared in registry().safe_values.items():
            if name in applied:
                continue
            AppliedSafeValues.objects.create(name=name)
            section = section_named(declared.section, _ACTOR)
            for row in section.rows():
                candidate = Candidate(name, section, row.pk)
                if message := _secure(candidate):
                    subject = f"{capfirst(section.noun)} {name_of(row)}"
                    _alarm_open(candidate, subject, message)
                    kept.append(f"{subject} needs a decision, see its alarm: {message}")
    return [*_change_lines(recorder.change_set), *kept]


def _secure(candidate: Candidate) -> str:
    """Apply an object's values that have no risk; return why it still lacks some, if it does."""
    try:
        with transaction.atomic():
            if not (lacking := candidate.lacking()):
                return ""
            if edits := [edit for value, edit in lacking if not value.risk]:
                edits_apply(edits, _ACTOR, waits=True)
                lacking = candidate.lacking()
    except ConfigError as error:
        return f"{_FAILED}: {'; '.join(map(problem_text, error.problems))}"
    except Exception as error:  # whatever is wrong with one object, the portal must start
        logger.warning("%s failed for the object %s", candidate.name, candidate.pk, exc_info=True)
        return f"{_FAILED}: {error}"
    return " ".join(value.risk for value, _ in lacking if value.risk)


def _alarm_open(candidate: Candidate, subject: str, message: str) -> None:
    site_id = next((site_id for _, site_id in candidate.section.sites_of([candidate.pk])), None)
    alarm_report(kind=ALARM, key=candidate.alarm_key, subject=subject, words=message, site_id=site_id)


def _change_lines(change_set: ChangeSet | None) -> Iterator[str]:
    if change_set is None:
        return
    yield f"Stored objects got safe values in {change_set}. To revert it, open {change_set.get_absolute_url()}"
    for diff in map(Differ(), change_set.records.all()):
        yield f"  {diff.title}"
        for line in diff.lines:
            old, new = ("; ".join(texts) or "(none)" for texts in (line.removed, line.added))
            yield f"    {line.label}: {old} -> {new}"


def unsafe_value_keep(*, alarm: Alarm, user: AnyUser) -> None:
    """Close an alarm for good, because a user wants the stored values."""
    with transaction.atomic():
        alarm_clear(kind=ALARM, key=alarm.key)
        audit_record(
            actor=user,
            action="config.unsafe_value_keep",
            subject=alarm.subject,
            before=None,
            after={"risk": alarm.words},
        )


def unsafe_values_check() -> None:
    """Close the alarms of the objects that have since been fixed or deleted."""

    def check(alarm: Alarm) -> None:
        candidate = candidate_of(alarm.key, _ACTOR)
        if candidate and not candidate.lacking():
            alarm_clear(kind=ALARM, key=alarm.key)

    for_each(undecided_alarms(), check, task="changes.check_unsafe_values", name=lambda alarm: alarm.subject)
