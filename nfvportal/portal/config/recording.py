"""Turns the rows that a transaction has written into change records and audit entries, from one comparison.

Services reach it through ``audit.journal``.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from itertools import islice
from pkgutil import resolve_name
from typing import Any, Final, NamedTuple

from django.db.models import CASCADE, SET_NULL, Model
from django.utils import timezone

from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.audit.services import audit_entry
from nfvportal.portal.base.bulk_sql import rows_insert
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import masks_replaced, snapshot
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.config.section import Data, Section, SystemActor, model_of, section_named, section_names
from nfvportal.portal.inventory.bulk import batches
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.notices.words import names_line

# Up to here, a number without a unit was probably meant as Mbit/s.
IMPLAUSIBLE_BPS: Final = 10_000


class _State(NamedTuple):
    """An object at one moment: its ``snapshot`` with the masks in it, and what the audit log shows of it."""

    data: Data
    masks: Collection[str] = ()
    subject: str = ""
    audited: Data | None = None


class _Difference(NamedTuple):
    section: Section
    pk: Any
    before: _State
    after: _State

    @property
    def action(self) -> str:
        return "delete" if not self.after.data else "update" if self.before.data else "create"


_ABSENT: Final = _State({})


class Recorder:
    """Compares objects as they were first seen with what the database has in the end, so savepoints do no harm.

    Attributes:
        change_set: the result. If it is set beforehand, the records are added to it.
        without_dependents: rows whose deletion takes no unwatched object along.
    """

    def __init__(self, actor: str, via: str, title: str) -> None:
        self.actor, self.via, self.title = actor, via, title
        self.change_set: ChangeSet | None = None
        self.records: list[ChangeRecord] = []
        self.warnings: list[str] = []
        self.device_ids: set[int] = set()
        self.without_dependents: set[Model] = set()
        self._at = timezone.now()
        self._section = cache(lambda name: section_named(name, SystemActor("")))
        # By section and primary key.
        self._before: defaultdict[str, dict[Any, _State]] = defaultdict(dict)
        self._sites: defaultdict[tuple[str, Any], set[int]] = defaultdict(set)

    @property
    def is_listed(self) -> bool:
        """Whether the changes belong in the list: not those that the portal or an agent makes by itself."""
        return bool(self.via or self.change_set or (self.actor and not self.actor.startswith("agent of ")))

    def watch(self, rows: Iterable[object], *, deletes: bool = False) -> None:
        """Note the stored state of rows of one model, which are about to be written."""
        stored = [row for row in rows if isinstance(row, Model) and row.pk is not None]
        for name in self._sections_of(type(stored[0])) if stored else ():
            if pks := {row.pk for row in stored} - self._before[name].keys():
                self.remember(name, self._section(name).rows().filter(pk__in=pks))
                self._before[name] |= dict.fromkeys(pks - self._before[name].keys(), _ABSENT)
        if deletes and (doomed := set(stored) - self.without_dependents):
            self.without_dependents |= doomed
            self._watch_dependents(type(stored[0]), [row.pk for row in doomed])

    def remember(self, name: str, rows: Iterable[Any]) -> None:
        """Do what ``watch`` does, for rows that have just been read with ``Section.rows``."""
        found = {
            row.pk: _state_of(self._section(name), row) for row in rows if row.pk not in self._before[name]
        }
        self._before[name] |= found
        self._note_sites(name, found.keys())

    def add(self, rows: Iterable[object]) -> None:
        """Note rows that have been written. Those that were not watched are new."""
        sections_of = cache(self._sections_of)
        for row in rows:
            if isinstance(row, Model) and row.pk is not None:
                for name in sections_of(type(row)):
                    self._before[name].setdefault(row.pk, _ABSENT)

    def revoked(self, device: Any) -> None:
        """Note that a device's token has been replaced."""
        place = {"section": "devices", "object_id": str(device.pk), "site_ids": [device.site_id]}
        self.records.append(ChangeRecord(**place, key=[device.name], action="revoke"))

    def finish(self, request_via: str) -> None:
        """Store the audit entries and the change set, if anything has changed."""
        names = filter(self._before.get, registry().config_sections)
        differences = [each for name in names for each in self._compared(self._section(name))]
        for batch in batches(differences):
            rows_insert([self._audit_entry(each) for each in batch if each.section.audit])
        if self.is_listed:
            self.records += map(self._record, differences)
        if self.records:
            self._change_set_store(request_via)

    def _change_set_store(self, request_via: str) -> None:
        via = (self.via or request_via or "job")[:100]
        row = self.change_set or ChangeSet(
            at=self._at, actor=self.actor[:150], via=via, title=self.title[:200]
        )
        row.device_ids = sorted(self.device_ids.union(row.device_ids))
        row.is_applied = not row.device_ids
        row.save(update_fields=["device_ids", "is_applied"] if row.pk else None)
        self.change_set = row
        for record in self.records:
            record.change_set = row
        for batch in batches(self.records):
            rows_insert(batch)
        self.warnings += _rate_warnings(self.records)
        if held := [device.name for device in held_devices(self.device_ids)]:
            self.warnings.append(f"This change waits for an update of the agent on {names_line(held)}.")
        for target in registry().config_sections.values():
            self.warnings += resolve_name(target).review(self.records)

    def _compared(self, section: Section) -> list[_Difference]:
        watched = self._before[section.name]
        now = {row.pk: _state_of(section, row) for row in section.rows().filter(pk__in=watched)}
        changed = [pk for pk, before in watched.items() if before.data != now.get(pk, _ABSENT).data]
        self._note_sites(section.name, now.keys() & changed)
        return [_Difference(section, pk, watched[pk], now.get(pk, _ABSENT)) for pk in changed]

    def _record(self, change: _Difference) -> ChangeRecord:
        name, before, after = change.section.name, change.before.data, change.after.data
        key = key_of(change.section, after or before)
        if change.action == "update":
            fields = [each for each in before | after if before.get(each) != after.get(each)]
            before, after = ({each: data.get(each) for each in fields} for data in (before, after))
        place = {
            "section": name,
            "object_id": str(change.pk),
            "site_ids": sorted(self._sites[name, change.pk]),
        }
        return ChangeRecord(**place, key=list(key), action=change.action, before=before, after=after)

    def _audit_entry(self, change: _Difference) -> AuditEntry:
        before, after = change.before, change.after
        values = after.audited
        if values and set(after.masks).difference(before.masks):
            values = values | {"has_new_secret": True}
        action = change.section.audit.format(change.action)
        return audit_entry(self.actor, action, after.subject or before.subject, before.audited, values)

    def _sections_of(self, model: type[Model]) -> list[str]:
        """The first one has the audit entries, so a process that only serves agents need not import the later ones."""
        return list(islice(section_names(model), None if self.is_listed else 1))

    def _note_sites(self, name: str, pks: Collection[Any]) -> None:
        for pk, site_id in self._section(name).sites_of(pks) if self.is_listed else ():
            self._sites[name, pk].add(site_id)

    def _watch_dependents(self, model: type[Model], pks: Collection[Any]) -> None:
        for other in dict.fromkeys(model_of(*each) for each in registry().config_sections.items()):
            for field in (*other._meta.fields, *other._meta.many_to_many):
                rule = getattr(field.remote_field, "on_delete", None)
                if field.related_model is model and rule in (CASCADE, SET_NULL, None):
                    self.watch(
                        other._base_manager.filter(**{f"{field.name}__in": pks}), deletes=rule is CASCADE
                    )


def _state_of(section: Section, row: Any) -> _State:
    secrets: Data = {}
    data = snapshot(section, row, secrets)
    audited = (masks_replaced(data) if secrets else data) | section.audit_values(row)
    return _State(data, tuple(secrets), section.audit_subject.format(row=row), audited)


def _rate_warnings(records: Iterable[ChangeRecord]) -> Iterator[str]:
    for record in records:
        for name, value in record.after.items():
            if name.endswith("_bps") and isinstance(value, int) and 0 < value <= IMPLAUSIBLE_BPS:
                yield f"{record.section} {record}: {name} is only {value} bit/s. For Mbit/s, write {value}M."
