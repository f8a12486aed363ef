"""Compares the entries of one section with the stored objects, and saves those that differ."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django.core.exceptions import ValidationError as ModelValidationError
from django.db import DataError, IntegrityError, transaction
from rest_framework.exceptions import ValidationError
from rest_framework.fields import get_error_detail

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.bundle import Entry
from nfvportal.portal.config.entries import is_unchanged, key_of, stored_data
from nfvportal.portal.config.outcome import Change, Outcome, Problem
from nfvportal.portal.config.references import Resolver, without_secrets
from nfvportal.portal.config.section import BatchSection, Data, Key, Section
from nfvportal.portal.inventory.bulk import batch_write, batches
from nfvportal.portal.web.rest.problems import field_errors
from nfvportal.portal.web.rest.related import missing_reword

REJECTIONS: Final = (InvalidInputError, ValidationError, ModelValidationError, IntegrityError, DataError)


def causes_of(error: Exception) -> list[tuple[str, str]]:
    """Return the fields and messages of one of ``REJECTIONS``."""
    if isinstance(error, InvalidInputError):
        return [(error.field, error.limit)]
    if isinstance(error, IntegrityError):
        return [("", "conflicts with another object")]
    if isinstance(error, ModelValidationError):
        error = ValidationError(get_error_detail(error))
    if isinstance(error, ValidationError):
        return [
            (found["field"].removesuffix("__all__"), found["limit"])
            for found in field_errors("", error.detail)
        ]
    return [("", "has a value that the database cannot store")]


@dataclass(frozen=True, slots=True)
class _Write:
    entry: Entry
    row: Any | None
    data: Data


_Result = tuple[Entry, Change | None]


class Saver:
    """Saves the entries of one section. ``pending`` holds those not saved yet, ``problems`` the reasons."""

    def __init__(
        self, section: Section, entries: dict[Key, Entry], resolver: Resolver, outcome: Outcome
    ) -> None:
        self.section, self.pending = section, dict(entries)
        self.problems: list[Problem] = []
        self._resolver, self._outcome = resolver, outcome
        missing_reword(section.fields)

    def run(self, step: Callable[[], None]) -> None:
        """Try every pending entry once; call ``step`` after each part of the work."""
        self.problems = []
        writes = self._differing()
        step()
        if not writes:
            return
        with self.section.batch(len(writes)):
            # Updates come first: they may release a unique value that a new object takes.
            for batch in batches(sorted(writes, key=lambda write: write.row is None)):
                for part in self.section.parts([write for write in batch if write.row is not None]):
                    self._write(part, self._update)
                self._write([write for write in batch if write.row is None], self._create)
                step()

    def _write(self, writes: Sequence[_Write], save: Callable[[Sequence[_Write]], list[_Result]]) -> None:
        results = batch_write(writes, save, lambda write, error: self._reject(write.entry, error), REJECTIONS)
        for entry, change in results:
            self._done(entry, change)

    def _differing(self) -> list[_Write]:
        """Return the entries that may differ from their stored objects, and count the others as unchanged."""
        if not self.pending:
            return []
        section, writes = self.section, []
        found = ((row, stored_data(section, row)) for row in section.rows_named(self.pending.keys()))
        known = {key_of(section, data): (row, data) for row, data in found}
        for entry in list(self.pending.values()):
            row, stored = known.get(entry.key, (None, None))
            try:
                data = section.expand(row, self._resolver.resolved(section, entry, stored))
            except REJECTIONS as error:
                self._reject(entry, error)
                continue
            if stored is not None and is_unchanged(section, stored, data):
                self._done(entry, None)
            else:
                writes.append(_Write(entry, row, data))
        return writes

    def _update(self, writes: Sequence[_Write]) -> list[_Result]:
        section, pks = self.section, [str(write.row.pk) for write in writes if write.row]
        with transaction.atomic():
            # Omitted fields keep the values that they have now, not those at the start of the run.
            current = section.rows_locked(pks)
            if len(current) < len(pks):
                raise InvalidInputError("", "was deleted during this run")
            before = [stored_data(section, current[pk]) for pk in pks]
            section.write(
                [(current[pk], write.data) for pk, write in zip(pks, writes, strict=True)], is_from_file=True
            )
            current |= {str(row.pk): row for row in section.rows().filter(pk__in=pks)}
            results = [
                (write.entry, self._difference(write.entry, old, stored_data(section, current[pk])))
                for write, pk, old in zip(writes, pks, before, strict=True)
            ]
            # An object that only seemed to differ must leave no trace, so the others are saved again without it.
            unchanged = [result for result in results if result[1] is None]
            transaction.set_rollback(bool(unchanged))
        if not unchanged:
            return results
        differing = [write for write, (_, change) in zip(writes, results, strict=True) if change]
        return [*unchanged, *(self._update(differing) if differing else ())]

    def _difference(self, entry: Entry, before: Data, after: Data) -> Change | None:
        names = [name for name in {**before, **after} if before.get(name) != after.get(name)]
        old, new = ({name: data.get(name) for name in names} for data in (before, after))
        shown = without_secrets(self.section, old), without_secrets(self.section, new, old)
        return Change(self.section.name, entry.key, "update", *shown) if names else None

    def _create(self, writes: Sequence[_Write]) -> list[_Result]:
        section, results = self.section, list[_Result]()
        created = section.write([(None, write.data) for write in writes], is_from_file=True)
        stored = section.rows().filter(pk__in=[row.pk for row in created])
        rows = {row.pk: row for row in (created if isinstance(section, BatchSection) else stored)}
        for write, saved in zip(writes, created, strict=True):
            if saved.pk in rows:
                after = without_secrets(section, stored_data(section, rows[saved.pk]))
                results.append((write.entry, Change(section.name, write.entry.key, "create", None, after)))
            else:  # the entry describes the default, which needs no object
                results.append((write.entry, None))
        return results

    def _done(self, entry: Entry, change: Change | None) -> None:
        del self.pending[entry.key]
        if change is None:
            self._outcome.unchanged += 1
        else:
            self._outcome.changes.append(change)

    def _reject(self, entry: Entry, error: Exception) -> None:
        self.problems += [
            entry.problem(field, self._resolver.scrubbed(text)) for field, text in causes_of(error)
        ]
