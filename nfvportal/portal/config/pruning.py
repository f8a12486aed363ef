"""Deletes the objects of one section that a document does not list."""

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from typing import Any, Final

from nfvportal.portal.audit.journal import current_recorder
from nfvportal.portal.config.entries import key_of, stored_data
from nfvportal.portal.config.outcome import Change, Outcome, Problem, key_name
from nfvportal.portal.config.references import without_secrets
from nfvportal.portal.config.saving import REJECTIONS, causes_of
from nfvportal.portal.config.section import Data, Key, Section
from nfvportal.portal.inventory.bulk import batch_write, batches

# Deleting more objects than this needs confirmation if they are also more than half of their section.
MASS_DELETION: Final = 20
_NAMED_USERS: Final = 3


class Pruner:
    """``pending`` holds the objects not deleted yet by primary key, ``problems`` the reasons.

    Args:
        listed: the keys in the document.
        only: the keys that may be deleted; ``None`` for all.
        sections: all sections. An object that one of theirs refers to is not deleted, because the database would
            delete or change that one too, although the document lists it or omits its section.
    """

    def __init__(
        self,
        section: Section,
        listed: Collection[Key],
        only: Collection[Key] | None,
        sections: Sequence[Section],
        outcome: Outcome,
    ) -> None:
        self.section, self._sections, self._outcome = section, sections, outcome
        self.problems: list[Problem] = []
        self.pending: dict[Any, Data] = {}
        # Of an implied section: those whose owners the other sections may yet add or prune.
        self._undecided: list[Any] = []
        for row in section.rows() if only is None else section.rows_named(only):
            data = stored_data(section, row)
            key = key_of(section, data)
            if key in listed or (only is not None and key not in only):
                continue
            if section.is_prunable(row):
                self.pending[row.pk] = data
            if section.is_implied:
                self._undecided.append(row.pk)
        # No document needs to list these, so they go with what they refer to.
        model = section.rows().model
        self._unlisted = {
            row
            for other in sections
            for field in (other.rows().model._meta.fields if other.is_implied and self.pending else ())
            if field.related_model is model
            for row in other.rows().filter(**{f"{field.name}__in": self.pending})
            if not other.is_exported(row)
        }

    def mass_deletion(self) -> str:
        """Return a warning if most of a large section would be deleted, as happens when a file is left out."""
        count = len(self.pending)
        if count > MASS_DELETION and 2 * count > (total := self.section.rows().count()):
            return (
                f"pruning deletes {count} of {total} objects; check that no file is missing, then use force"
            )
        return ""

    def run(self, step: Callable[[], None]) -> None:
        """Try every pending deletion once; call ``step`` after each part of the work."""
        self.problems = []
        if self._undecided:
            free = filter(self.section.is_prunable, self.section.rows().filter(pk__in=self._undecided))
            self.pending, self._undecided = {row.pk: stored_data(self.section, row) for row in free}, []
        if not self.pending:
            return
        with self.section.batch(len(self.pending)):
            for chunk in batches(list(self.pending)):
                users = self._users(chunk)
                for pk, names in users.items():
                    more = f" and {len(names) - _NAMED_USERS} more" if len(names) > _NAMED_USERS else ""
                    used = ", ".join(sorted(names)[:_NAMED_USERS]) + more
                    self._reject(pk, f"it is used by {used}; change or prune these too")
                rows = list(self.section.rows().filter(pk__in=set(chunk) - users.keys()))
                current_recorder().remember(self.section.name, rows)
                current_recorder().without_dependents.update(rows)
                for part in self.section.parts([pk for pk in chunk if pk not in users]):
                    for pk in batch_write(part, self._delete, self._refused, REJECTIONS):
                        self._done(pk)
                step()

    def _delete(self, pks: Sequence[Any]) -> Sequence[Any]:
        if rows := list(self.section.rows().filter(pk__in=pks)):
            self.section.delete_all(rows)
        return pks

    def _refused(self, pk: Any, error: Exception) -> None:
        self._reject(pk, "; ".join(message for _, message in causes_of(error)))

    def _done(self, pk: Any) -> None:
        data, section = self.pending.pop(pk), self.section
        before = without_secrets(section, data)
        self._outcome.changes.append(Change(section.name, key_of(section, data), "delete", before, None))

    def _users(self, pks: Sequence[Any]) -> dict[Any, set[str]]:
        """Return the names of the configured objects that refer to each of these. One query per relation."""
        model, users = self.section.rows().model, defaultdict(set)
        for other in self._sections:
            rows = other.rows()
            for field in (*rows.model._meta.fields, *rows.model._meta.many_to_many):
                if field.related_model is not model:
                    continue
                pairs = list(
                    rows.prefetch_related(None)
                    .filter(**{f"{field.name}__in": pks})
                    .values_list(field.name, "pk")
                )
                found = set(rows.filter(pk__in=[user for _, user in pairs])) - self._unlisted
                names = {row.pk: key_name(key_of(other, other.represent(row))) for row in found}
                for pk, user in pairs:
                    if pk in pks and user in names:
                        users[pk].add(f"{other.name} {names[user]}")
        return users

    def _reject(self, pk: Any, cause: str) -> None:
        name = key_name(key_of(self.section, self.pending[pk]))
        self.problems.append(
            Problem(section=self.section.name, name=name, message=f"cannot be pruned: {cause}")
        )
