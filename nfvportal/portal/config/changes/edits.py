"""Applies a user's edits: all or none, with that user's rights, and without overwriting another user's.

Only the edited rows are locked, so that a page does not queue behind an import.
"""

import hashlib
import json
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from pkgutil import resolve_name
from typing import Any, Final

from django.core.exceptions import PermissionDenied
from django.db import IntegrityError, OperationalError, connection, transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import SitePanel
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.base.bulk_sql import is_lock_conflict
from nfvportal.portal.base.django_apps import disabled_app_conflict
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import masks_replaced, snapshot
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.config.outcome import ConfigError, Problem, key_name
from nfvportal.portal.config.saving import REJECTIONS, causes_of
from nfvportal.portal.config.section import Data, Edit, FieldPath, Key, Section, SystemActor, section_named
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.bulk import batch_write, bulk_changes
from nfvportal.portal.web.rest.related import missing_reword

BUSY: Final = "An import or another user is changing the same objects or routes right now. Try again shortly."
LOCK_WAIT_MS: Final = 3000


@dataclass(slots=True)
class Applied:
    """What edits have changed, or would change. ``rows`` are the saved objects, by the position of their edit."""

    records: list[ChangeRecord]
    warnings: list[str] = field(default_factory=list)
    rows: dict[int, Any] = field(default_factory=dict)
    change_set: ChangeSet | None = None
    effects: list[Callable[[], SitePanel]] = field(default_factory=list)
    is_saved: bool = False

    @property
    def digest(self) -> str:
        """A hash with which a user confirms exactly these changes."""
        changes = ([each.section, each.key, each.before, masks_replaced(each.after)] for each in self.records)
        text = "".join(sorted(json.dumps(each, sort_keys=True) for each in changes))
        return hashlib.sha256(text.encode()).hexdigest()[:16]


def edits_apply(
    edits: Sequence[Edit],
    user: AnyUser,
    *,
    title: str = "",
    accept: Callable[[Applied], bool] = lambda _: True,
    change_set: ChangeSet | None = None,
    waits: bool = False,
) -> Applied:
    """Apply edits as one change set.

    Args:
        accept: called before the commit. If it returns false, all is rolled back and the result is a preview.
        change_set: an earlier one to add to.
        waits: wait for locks without a limit, as a job may.

    Raises:
        ConfigError: invalid input, or a conflict.
        PermissionDenied: the user may not change one of the objects.
    """
    try:
        with transaction.atomic():
            with connection.cursor() as cursor:
                cursor.execute("SET LOCAL lock_timeout = %s", [0 if waits else LOCK_WAIT_MS])
            with journal(user, title=title) as recorder, bulk_changes():
                recorder.change_set = change_set
                run = _Run(edits, user, recorder)
                run.execute()
            warnings = list(dict.fromkeys([*run.warnings(), *recorder.warnings]))
            applied = Applied(recorder.records, warnings, run.saved, recorder.change_set)
            applied.is_saved = accept(applied)
            if not applied.is_saved:
                applied.effects = [
                    each for name in effect_names(applied) for each in resolve_name(name)(applied.records)
                ]
                transaction.set_rollback(True)
    except OperationalError as error:
        if not is_lock_conflict(error):
            raise
        raise ConfigError([Problem(message=BUSY)]) from error
    except IntegrityError as error:
        raise ConfigError([Problem(message=disabled_app_conflict(error) or BUSY)]) from error
    except ConfigError:
        raise
    except InvalidInputError as error:
        raise ConfigError([Problem(field=error.field, message=error.limit)]) from error
    return applied


def effect_names(applied: Applied) -> list[str]:
    """Return the ``Section.effects`` of the changed sections."""
    changed = {record.section for record in applied.records}
    kinds = map(resolve_name, registry().config_sections.values())
    names = {kind.effects for kind in kinds if changed.intersection(kind.effect_sections)}
    for record in applied.records:
        kind = resolve_name(registry().config_sections[record.section])
        if not kind.effect_fields or any(
            record.before.get(name) != record.after.get(name) for name in kind.effect_fields
        ):
            names.add(kind.effects)
    return sorted(names - {""})


class _Run:
    """Like a file's run, it tries what has failed again for as long as something else succeeds."""

    def __init__(self, edits: Sequence[Edit], user: AnyUser, recorder: Any) -> None:
        self._recorder = recorder
        self._sections = {name: section_named(name, user) for name in {edit.section for edit in edits}}
        for section in self._sections.values():
            if not (isinstance(user, SystemActor) or section.may_write(user)):
                raise PermissionDenied(f"you may not change a {section.noun}")
            missing_reword(section.fields)
        order = {name: at for at, name in enumerate(registry().config_sections, 1)}
        self._pending = dict(
            sorted(
                enumerate(edits),
                key=lambda each: order[each[1].section] * (-1 if each[1].values is None else 1),
            )
        )
        self._names: dict[int, str] = {}
        self.saved: dict[int, Any] = {}

    def warnings(self) -> list[str]:
        """Return those of the sections."""
        return [text for section in self._sections.values() for text in section.warnings]

    def execute(self) -> None:
        """Write all edits, or raise ``ConfigError``."""
        with ExitStack() as stack:
            for name in sorted(self._sections):
                stack.enter_context(self._sections[name].batch(len(self._pending)))
            if problems := [problem for group in self._groups() for problem in self._lock(*group)]:
                raise ConfigError(problems)
            if (problems := self._write_all()) and (not self._set_aside() or self._write_all()):
                raise ConfigError(problems)
        for section in self._sections.values():
            section.check()

    def _groups(self) -> list[tuple[Section, list[int]]]:
        """Return the positions of the pending deletions and of the other edits, by section."""
        groups = groupby(
            self._pending, lambda at: (self._pending[at].section, self._pending[at].values is None)
        )
        return [(self._sections[name], list(positions)) for (name, _), positions in groups]

    def _lock(self, section: Section, positions: Sequence[int]) -> Iterator[Problem]:
        """Lock the objects of a group, and yield their conflicts."""
        pks = [pk for at in positions if (pk := self._pending[at].pk) is not None]
        rows = section.rows_locked(_visible(section, pks))
        self._recorder.watch(rows.values(), deletes=self._pending[positions[0]].values is None)
        for at in positions:
            edit, row = self._pending[at], rows.get(str(self._pending[at].pk))
            now = snapshot(section, row) if row else {}
            self._names[at] = key_name(key_of(section, now or edit.values or edit.seen))
            if row is not None:
                yield from (self._problem(at, *cause) for cause in _conflicts(edit, now))
            elif edit.pk is not None:
                yield self._problem(at, "", "has been deleted")

    def _write_all(self) -> list[Problem]:
        problems: list[Problem] = []

        def reject(at: int, error: Exception) -> None:
            causes = [("", str(error))] if isinstance(error, StateConflictError) else causes_of(error)
            problems.extend(self._problem(at, *cause) for cause in causes)

        while True:
            count = len(self._pending)
            problems.clear()
            for section, positions in self._groups():
                write = self._delete if self._pending[positions[0]].values is None else self._save
                for part in section.parts(positions):
                    for at in batch_write(
                        part, partial(write, section), reject, (*REJECTIONS, StateConflictError)
                    ):
                        del self._pending[at]
            if len(self._pending) in (0, count):
                # A reference to an object that was itself rejected is no further problem.
                follow_ups = {
                    f"there is no {self._sections[each.section].noun} {each.name}" for each in problems
                }
                return [each for each in problems if each.message not in follow_ups] or problems

    def _delete(self, section: Section, positions: Sequence[int]) -> Sequence[int]:
        edits = [self._pending[at] for at in positions]
        if rows := list(section.rows().filter(pk__in=[edit.pk for edit in edits])):
            if not all(map(section.is_prunable, rows)):
                raise InvalidInputError("", section.warnings[-1] if section.warnings else "cannot be deleted")
            section.delete_all(rows, is_undo=edits[0].is_undo)
        return positions

    def _save(self, section: Section, positions: Sequence[int]) -> Sequence[int]:
        edits = [self._pending[at] for at in positions]
        rows = {str(row.pk): row for row in section.rows().filter(pk__in=[edit.pk for edit in edits])}
        changes = [_change(section, rows.get(str(edit.pk)), edit.values or {}) for edit in edits]
        _keys_check(section, changes)
        saved = section.write(changes)
        pks = {row.pk for row in saved}
        if section.by_site == "write" and _visible(section, pks) != pks:
            raise InvalidInputError("", "must be at one of the sites that your account is restricted to")
        self.saved.update(zip(positions, saved, strict=True))
        return positions

    def _set_aside(self) -> bool:
        """Free the values that pending objects may be about to exchange; return whether there are any."""
        found = [
            (section, edit.pk)
            for edit in self._pending.values()
            if edit.pk and (section := self._sections[edit.section]).swappable in (edit.values or ())
        ]
        for section, pk in found:
            section.rows().filter(pk=pk).update(**{section.swappable: f"swap{pk}"})
        return len(found) > 1

    def _problem(self, at: int, field: str, message: str) -> Problem:
        return Problem(section=self._pending[at].section, name=self._names[at], field=field, message=message)


def _visible(section: Section, pks: Collection[Any]) -> set[Any]:
    return set(section.visible_rows().filter(pk__in=pks).values_list("pk", flat=True))


def _conflicts(edit: Edit, now: Data) -> Iterator[tuple[str, str]]:
    wanted = edit.values or {}
    advice = ". Revert the later change first, or edit the object" if edit.is_undo else ""
    for name, seen in edit.seen.items():
        if (name in wanted or edit.values is None) and now.get(name) not in (seen, wanted.get(name, seen)):
            yield name, f"has been changed since{advice}"


def _change(section: Section, row: Any, values: Data) -> tuple[Any, Data]:
    """Return an edit as ``Section.write`` takes it."""
    if row is None and section.is_implied:
        row = row_by_key(section, key_of(section, values))
    return row, section.expand(row, _in_clear(section, row, values) if row else values)


def _keys_check(section: Section, changes: Sequence[tuple[Any, Data]]) -> None:
    """Refuse a key that another object has. Two edits of one object fail here, and so are written one by one."""
    keys = [
        key_of(section, {name: section.normalise(name, data.get(name)) for name in section.key})
        for _, data in changes
    ]
    owners = _rows_by_key(section, keys)
    identities = {row or key for (row, _), key in zip(changes, keys, strict=True)}
    for (row, data), key in zip(changes, keys, strict=True):
        if owners.get(key, row) != row or len(identities) < len(changes):
            section.validate(row, data)  # an invalid field says more
            raise InvalidInputError(section.key[-1], f"is already used by another {section.noun}")


def _rows_by_key(section: Section, keys: Collection[Key]) -> dict[Key, Any]:
    rows = section.rows_named([key for key in keys if all(part.isprintable() for part in key)])
    return {key_of(section, section.represent(row)): row for row in rows}


def row_by_key(section: Section, key: Sequence[str]) -> Any:
    """Return the object with a key, if there is one."""
    return _rows_by_key(section, [tuple(key)]).get(tuple(key))


def _in_clear(section: Section, row: Any, values: Data) -> Data:
    """Return an update with the object's key, and with the stored secret for each mask."""
    secrets: Data = {}
    stored = snapshot(section, row, secrets)

    def secret(path: FieldPath, mask: str) -> Any:
        if not keeps_secret(section, stored, values, path, mask):
            raise InvalidInputError(str(path[0]), "has a secret that must be entered again")
        return secrets[mask]

    return masks_replaced({name: stored[name] for name in section.key} | values, secret)


def keeps_secret(section: Section, stored: Data, values: Data, path: FieldPath, mask: str) -> bool:
    """Whether a mask in an update stands for a secret that the object still has in the same place and use."""
    places: dict[FieldPath, str] = {}
    masks_replaced(stored, places.setdefault)
    return places.get(path) == mask and section.may_keep_secret(path, stored | values, stored)
