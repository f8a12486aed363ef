"""Turns the rows that a transaction has written into a change set. Services reach it through ``audit.journal``."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from functools import cache
from pkgutil import resolve_name
from typing import Any, Final

from django.db.models import CASCADE, SET_NULL, Model
from django.utils import timezone

from nfvportal.plugins.registry import registry
from nfvportal.portal.base.bulk_sql import rows_insert
from nfvportal.portal.config.entries import key_of
from nfvportal.portal.config.masks import snapshot
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.config.section import Data, Section, SystemActor, section_named
from nfvportal.portal.inventory.bulk import batches
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.notices.words import names_line

# Up to here, a number without a unit was probably meant as Mbit/s.
IMPLAUSIBLE_BPS: Final = 10_000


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
        # By section and primary key. An object that did not exist has no fields.
        self._before: defaultdict[str, dict[Any, Data]] = defaultdict(dict)
        self._sites: defaultdict[tuple[str, Any], set[int]] = defaultdict(set)

    def watch(self, rows: Iterable[object], *, deletes: bool = False) -> None:
        """Note the stored state of rows of one model, which are about to be written."""
        stored = [row for row in rows if isinstance(row, Model) and row.pk is not None]
        for name in _sections_of(type(stored[0])) if stored else ():
            if pks := {row.pk for row in stored} - self._before[name].keys():
                self.remember(name, self._section(name).rows().filter(pk__in=pks))
                self._before[name] |= {pk: {} for pk in pks - self._before[name].keys()}
        if deletes and (doomed := set(stored) - self.without_dependents):
            self.without_dependents |= doomed
            self._watch_dependents(type(stored[0]), [row.pk for row in doomed])

    def remember(self, name: str, rows: Iterable[Any]) -> None:
        """Do what ``watch`` does, for rows that have just been read with ``Section.rows``."""
        found = {
            row.pk: snapshot(self._section(name), row) for row in rows if row.pk not in self._before[name]
        }
        self._before[name] |= found
        self._note_sites(name, found.keys())

    def add(self, rows: Iterable[object]) -> None:
        """Note rows that have been written. Those that were not watched are new."""
        sections_of = cache(_sections_of)
        for row in rows:
            if isinstance(row, Model) and row.pk is not None:
                for name in sections_of(type(row)):
                    self._before[name].setdefault(row.pk, {})

    def revoked(self, device: Any) -> None:
        """Note that a device's token has been replaced."""
        place = {"section": "devices", "object_id": str(device.pk), "site_ids": [device.site_id]}
        self.records.append(ChangeRecord(**place, key=[device.name], action="revoke"))

    def finish(self, request_via: str) -> None:
        """Store the change set, if anything has changed."""
        for name in registry().config_sections:
            if self._before.get(name):
                self.records += self._compared(self._section(name))
        if not self.records:
            return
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

    def _compared(self, section: Section) -> Iterator[ChangeRecord]:
        name, watched = section.name, self._before[section.name]
        now = {row.pk: snapshot(section, row) for row in section.rows().filter(pk__in=watched)}
        changed = [pk for pk, before in watched.items() if before != now.get(pk, {})]
        self._note_sites(name, now.keys() & changed)
        for pk in changed:
            before, after = watched[pk], now.get(pk, {})
            action, key = (
                "delete" if not after else "update" if before else "create",
                key_of(section, after or before),
            )
            if action == "update":
                fields = [each for each in before | after if before.get(each) != after.get(each)]
                before, after = ({each: data.get(each) for each in fields} for data in (before, after))
            place = {"section": name, "object_id": str(pk), "site_ids": sorted(self._sites[name, pk])}
            yield ChangeRecord(**place, key=list(key), action=action, before=before, after=after)

    def _note_sites(self, name: str, pks: Collection[Any]) -> None:
        for pk, site_id in self._section(name).sites_of(pks):
            self._sites[name, pk].add(site_id)

    def _watch_dependents(self, model: type[Model], pks: Collection[Any]) -> None:
        for other in dict.fromkeys(_model_of(*each) for each in registry().config_sections.items()):
            for field in (*other._meta.fields, *other._meta.many_to_many):
                rule = getattr(field.remote_field, "on_delete", None)
                if field.related_model is model and rule in (CASCADE, SET_NULL, None):
                    self.watch(
                        other._base_manager.filter(**{f"{field.name}__in": pks}), deletes=rule is CASCADE
                    )


@cache
def _model_of(name: str, target: str) -> type[Model]:
    model: type[Model] = resolve_name(target)(name, SystemActor("")).rows().model
    return model


def _sections_of(model: type[Model]) -> list[str]:
    return [name for name, target in registry().config_sections.items() if _model_of(name, target) is model]


def _rate_warnings(records: Iterable[ChangeRecord]) -> Iterator[str]:
    for record in records:
        for name, value in record.after.items():
            if name.endswith("_bps") and isinstance(value, int) and 0 < value <= IMPLAUSIBLE_BPS:
                yield f"{record.section} {record}: {name} is only {value} bit/s. For Mbit/s, write {value}M."
