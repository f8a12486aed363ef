"""What the function of an app's ``SafeValues`` receives and yields."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data

# The actor and the way in of the upgrade's own change. No user can have this name, because of its space.
ACTOR: Final = "the upgrade"
VIA: Final = "upgrade"
_UNKNOWN: Final = object()


@dataclass(frozen=True, slots=True)
class SafeValue:
    """Values that protect an object better than its stored ones.

    Args:
        values: the fields to set, as in an ``Edit``.
        risk: for values that may cut off a network or an administrator: what is unprotected now, and what the change
            may cut off. They are not applied; an alarm with this message offers them.
    """

    values: Data
    risk: str = ""


def name_of(row: Any) -> str:
    """Return what the audit log and alarms call an object. Unlike its key, that needs no readable content."""
    return str(getattr(row, "name", row))


class History:
    """What users have done to one object."""

    def __init__(self, section: str, row: Any, audit_action: str = "") -> None:
        self._section, self._row, self._audit_action = section, row, audit_action

    def was_chosen(
        self,
        field: str,
        pick: Callable[[Any], Any] = lambda value: value,
        preselected: Any = _UNKNOWN,
        default: Any = _UNKNOWN,
    ) -> bool:
        """Whether a user has changed a value. A default or an accepted preselection is no choice.

        Args:
            pick: returns the part of the field's value that is meant. If it finds none, before or after an update,
                that update did not change it.
            preselected: what the page that adds such objects offered. Another value in a creation there is a choice.
            default: likewise for REST, CSV and files.
        """

        def read(data: Data | None) -> Any:
            try:
                return pick((data or {})[field])
            except (LookupError, StopIteration):
                return _UNKNOWN

        for before, after in self._updates:
            old, new = read(before), read(after)
            if _UNKNOWN not in (old, new) and old != new:
                return True
        if self._creation is None:
            return False
        offered = preselected if self._creation.change_set.via == "page" else default
        return offered is not _UNKNOWN and read(self._creation.after) not in (_UNKNOWN, offered)

    @cached_property
    def _records(self) -> list[ChangeRecord]:
        records = ChangeRecord.objects.filter(section=self._section, object_id=str(self._row.pk))
        return list(records.exclude(change_set__via=VIA).select_related("change_set"))

    @cached_property
    def _creation(self) -> ChangeRecord | None:
        return next((record for record in self._records if record.action == "create"), None)

    @cached_property
    def _updates(self) -> list[tuple[Data | None, Data | None]]:
        updates: list[tuple[Data | None, Data | None]] = [
            (record.before, record.after) for record in self._records if record.action == "update"
        ]
        # The audit log is older than the list of changes, and is kept for ever, but knows objects only by name.
        if self._creation is None and self._audit_action:
            entries = AuditEntry.objects.filter(action=self._audit_action, subject=name_of(self._row))
            updates += entries.exclude(actor__in=("", ACTOR)).values_list("before", "after")
        return updates
