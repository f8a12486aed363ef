"""Compares the entries of one section with the stored objects, and saves those that differ."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from django.core.exceptions import ValidationError as ModelValidationError
from django.db import DataError, IntegrityError, transaction
from rest_framework.exceptions import ValidationError
from rest_framework.fields import get_error_detail

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import current_recorder
from nfvportal.portal.config.bundle import Entry
from nfvportal.portal.config.entries import is_unchanged, key_of, stored_data
from nfvportal.portal.config.outcome import Change, Outcome, Problem
from nfvportal.portal.config.references import Resolver, without_secrets
from nfvportal.portal.config.related import related_loaded
from nfvportal.portal.config.section import Data, Key, Section
from nfvportal.portal.web.rest.problems import field_errors

CHUNK: Final = 100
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


def chunks(items: Sequence[Any]) -> Iterator[Sequence[Any]]:
    """Yield consecutive slices."""
    return (items[start : start + CHUNK] for start in range(0, len(items), CHUNK))


@dataclass(frozen=True, slots=True)
class _Write:
    entry: Entry
    row: Any | None
    data: Data


class Saver:
    """Saves the entries of one section. ``pending`` holds those not saved yet, ``problems`` the reasons."""

    def __init__(
        self, section: Section, entries: dict[Key, Entry], resolver: Resolver, outcome: Outcome
    ) -> None:
        self.section, self.pending = section, dict(entries)
        self.problems: list[Problem] = []
        self._resolver, self._outcome = resolver, outcome

    def run(self, step: Callable[[], None]) -> None:
        """Try every pending entry once; call ``step`` after each part of the work."""
        self.problems = []
        writes = self._differing()
        step()
        if not writes:
            return
        with self.section.batch(len(writes)):
            # Updates come first: they may release a unique value that a new object takes.
            for chunk in chunks(sorted(writes, key=lambda write: write.row is None)):
                with related_loaded(self.section, (write.data for write in chunk)):
                    for write in chunk:
                        if write.row is not None:
                            self._update(write)
                    self._create([write for write in chunk if write.row is None])
                step()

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

    def _update(self, write: _Write) -> None:
        section, entry = self.section, write.entry
        assert write.row is not None
        rows = section.rows().filter(pk=write.row.pk)
        try:
            with transaction.atomic():
                # Omitted fields keep the values that they have now, not those at the start of the run.
                list(
                    rows.model._base_manager.select_for_update(no_key=True)
                    .filter(pk=write.row.pk)
                    .values("pk")
                )
                if (row := rows.first()) is None:
                    raise InvalidInputError("", "was deleted during this run")
                before = stored_data(section, row)
                current_recorder().remember(section.name, [row])
                section.save_from_file(row, section.validate(row, write.data))
                after = stored_data(section, rows.first() or row)
                transaction.set_rollback(before == after)
        except REJECTIONS as error:
            self._reject(entry, error)
            return
        names = [name for name in {**before, **after} if before.get(name) != after.get(name)]
        old, new = ({name: data.get(name) for name in names} for data in (before, after))
        shown = without_secrets(section, old), without_secrets(section, new, old)
        self._done(entry, Change(section.name, entry.key, "update", *shown) if names else None)

    def _create(self, writes: Sequence[_Write]) -> None:
        section, created = self.section, {}
        for write in writes:
            try:
                fields = section.validate(None, write.data)
                with transaction.atomic():
                    created[write.entry] = section.save_from_file(None, fields)
            except REJECTIONS as error:
                self._reject(write.entry, error)
        current_recorder().add(created.values())
        rows = {row.pk: row for row in section.rows().filter(pk__in=[row.pk for row in created.values()])}
        for entry, saved in created.items():
            if saved.pk in rows:
                after = without_secrets(section, stored_data(section, rows[saved.pk]))
                self._done(entry, Change(section.name, entry.key, "create", None, after))
            else:  # the entry describes the default, which needs no object
                self._done(entry, None)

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
