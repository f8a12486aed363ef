"""Asks the apps which safe values an object lacks."""

from dataclasses import dataclass
from pkgutil import resolve_name
from typing import Any, Final

from django.db.models import QuerySet

from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.section import Edit, Section, section_named
from nfvportal.portal.config.upgrade.values import History, SafeValue

ALARM: Final = "config.unsafe_value"


@dataclass(frozen=True, slots=True)
class Candidate:
    """One stored object, for the ``safe_values`` of a manifest with this ``name``."""

    name: str
    section: Section
    pk: Any

    @property
    def alarm_key(self) -> str:
        """The key of its alarm."""
        return f"values:{self.name}/object:{self.pk}"

    def lacking(self) -> list[tuple[SafeValue, Edit]]:
        """Return the safe values that the object lacks now, each with its edit."""
        if (row := self.section.rows().filter(pk=self.pk).first()) is None:
            return []
        declared, stored = registry().safe_values[self.name], snapshot(self.section, row)
        history = History(self.section.name, row, declared.audit_action)
        return [
            (value, Edit(self.section.name, row.pk, value.values, stored))
            for value in resolve_name(declared.function)(row, stored, history)
        ]


def candidate_of(key: str, actor: Any) -> Candidate | None:
    """Return the object of an alarm's key; ``None`` if its app is disabled."""
    name, pk = (part.partition(":")[2] for part in key.split("/"))
    declared = registry().safe_values.get(name)
    return Candidate(name, section_named(declared.section, actor), pk) if declared else None


def undecided_alarms() -> QuerySet[Alarm]:
    """Return the alarms of the objects that have kept a value, and wait for a user's decision."""
    return Alarm.objects.filter(kind=ALARM, lasts=True)
