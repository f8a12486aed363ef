"""The base class of configuration sections.

A section connects one list of a configuration document to the REST serializer and the services that the objects already
have. Files, pages, CSV, REST and the admin all save and delete through it. Each run or request has its own instance,
which may therefore cache what it reads.
"""

import dataclasses
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache, cached_property
from pkgutil import resolve_name
from typing import Any, ClassVar, NamedTuple, TypeVar
from urllib.parse import urlencode

from django import forms
from django.contrib.auth.models import AnonymousUser, User
from django.core.exceptions import ValidationError as ModelValidationError
from django.db.models import Model, QuerySet
from rest_framework import serializers
from rest_framework.validators import UniqueValidator

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role, within_sites
from nfvportal.portal.audit.journal import current_recorder, journal
from nfvportal.portal.inventory.bulk import batches
from nfvportal.portal.web.pages.form_layout import Step
from nfvportal.portal.web.rest.related import related_loaded

Data = dict[str, Any]
Key = tuple[str, ...]
Item = TypeVar("Item")
FieldPath = tuple[str | int, ...]
_RELATIONS = (serializers.RelatedField, serializers.ManyRelatedField, serializers.BaseSerializer)


class SystemActor(AnonymousUser):
    """An actor without an account, such as the command line or a scheduled import."""

    def __init__(self, name: str) -> None:
        self.username = name  # type: ignore[assignment]

    def __str__(self) -> str:
        return self.username


Actor = User | SystemActor


@dataclass(frozen=True, slots=True)
class Edit:
    """A requested change of one object.

    Args:
        pk: ``None`` creates the object.
        values: the fields to set; ``None`` deletes it.
        seen: the values on which the request is based. If one that it would overwrite differs, that is a conflict.
        is_undo: a deletion that reverts the object's creation.
    """

    section: str
    pk: Any
    values: Data | None
    seen: Data = dataclasses.field(default_factory=dict)
    is_undo: bool = False


class Services(NamedTuple):
    """The functions that write a section's objects: ``save(row, fields, actor) -> row`` and ``delete(row, actor)``."""

    save: Callable[[Any, Any, Any], Any]
    delete: Callable[[Any, Any], None]


class Section:
    """One list of objects in a configuration document.

    A subclass sets ``serializer``, and either sets ``services`` or implements ``save`` and ``delete``. All writes
    happen in one transaction that a diff rolls back, so services must defer side effects with
    ``transaction.on_commit``.

    Attributes:
        serializer: the REST serializer. Its writable fields are the fields of the section.
        services: those that ``save`` and ``delete`` call. A new object arrives as an empty row.
        audit: the action of its audit entries, such as ``notices.recipient_{}`` for create, update or delete.
            Without it, the services write their own entries.
        audit_subject: the name of an object in those entries, as a format for a ``row`` of ``rows``.
        key: the fields that identify an object.
        key_lookup: the ORM lookup of the first key field, if it is not the field's name.
        secrets: the fields that hold secrets; override ``is_secret`` for nested ones.
        bound_secrets: those of them that ``save`` gets only if the document gives their value again.
        bound_to: the fields whose change needs those secrets again.
        takes_plain_secrets: whether a document may hold a secret itself, as earlier releases allowed.
        unordered: the list fields whose order has no meaning.
        excluded: writable fields of the serializer that are not configuration.
        covers: labels of other models that this section configures, such as the rows of a nested list.
        reads, writes: the least roles for its pages and its change records.
        site_paths: ORM lookups from an object to its sites.
        by_site: what site-restricted users may do at their sites: nothing, ``read`` or ``write``.
        bulk_path: the lookup of the one site that owns an object, if many may be changed at once.
        individual: the fields that such a change does not offer, because no two sites share their value.
        title: what one object is called, if not as its model.
        manual: its page in the manual.
        steps: the groups of fields in its form; by default, one with all.
        labels: of the fields whose model or name gives none that is good.
        fixed: the fields that a form offers only for a new object.
        unrecorded: fields that may hold a secret, and are masked in change records.
        learned: fields that devices fill in, which therefore do not keep a creation from being reverted.
        is_implied: saving another section's object may create one of these, without a change record. So an edit
            that creates one takes the one that is there, and a revert may delete it with its owner.
        device_field, port_fields: an object's device, and the fields that name ports of that device.
        swappable: a text column whose values two objects may exchange in one change, but never share.
        loses: what a deleted object does not get back when the deletion is reverted.
        editor: where an editor of its own adds an object. ``page_of`` then replaces the form too.
        form: the dotted name of a subclass of ``SectionForm``.
        effects: the dotted name of ``(records) -> functions that return a SitePanel``, for the preview of a change.
            It sees the changed database. The functions run after the rollback, so they may wait for devices.
        effect_fields: the fields that have such effects; by default, all.
        effect_sections: other sections whose changes have the same effects.
        address_fields: the fields that may hold addresses of a LAN network, at any depth.
        has_local_addresses: whether those are always of the object's own site.
    """

    serializer: ClassVar[type[serializers.Serializer[Any]]]
    services: ClassVar[Services]
    audit: ClassVar[str] = ""
    audit_subject: ClassVar[str] = "{row}"
    key: ClassVar[tuple[str, ...]] = ("name",)
    key_lookup: ClassVar[str] = ""
    secrets: ClassVar[tuple[str, ...]] = ()
    bound_secrets: ClassVar[tuple[str, ...]] = ()
    bound_to: ClassVar[tuple[str, ...]] = ()
    takes_plain_secrets: ClassVar[bool] = False
    unordered: ClassVar[tuple[str, ...]] = ()
    excluded: ClassVar[tuple[str, ...]] = ()
    covers: ClassVar[tuple[str, ...]] = ()
    reads: ClassVar[Role] = Role.ADMIN
    writes: ClassVar[Role] = Role.ADMIN
    site_paths: ClassVar[tuple[str, ...]] = ()
    by_site: ClassVar[str] = ""
    bulk_path: ClassVar[str] = ""
    individual: ClassVar[tuple[str, ...]] = ()
    title: ClassVar[str] = ""
    manual: ClassVar[str] = "changes.md"
    steps: ClassVar[Sequence[Step]] = ()
    labels: ClassVar[Mapping[str, str]] = {}
    fixed: ClassVar[tuple[str, ...]] = ()
    unrecorded: ClassVar[tuple[str, ...]] = ()
    learned: ClassVar[tuple[str, ...]] = ()
    is_implied: ClassVar[bool] = False
    device_field: ClassVar[str] = "device"
    port_fields: ClassVar[tuple[str, ...]] = ()
    swappable: ClassVar[str] = ""
    loses: ClassVar[str] = ""
    editor: ClassVar[str] = ""
    form: ClassVar[str] = ""
    effects: ClassVar[str] = ""
    effect_fields: ClassVar[tuple[str, ...]] = ()
    effect_sections: ClassVar[tuple[str, ...]] = ()
    address_fields: ClassVar[tuple[str, ...]] = ()
    has_local_addresses: ClassVar[bool] = False

    def __init__(self, name: str, actor: Actor) -> None:
        self.name, self.actor = name, actor
        self.warnings: list[str] = []  # shown with the result of the run

    def rows(self) -> QuerySet[Any]:
        """Return all objects, with everything selected or prefetched that ``represent`` reads.

        By default, those of a model serializer, with the rows that their editable fields refer to.
        """
        model = self.serializer.Meta.model  # type: ignore[attr-defined]
        related = [each.name for each in model._meta.fields if each.is_relation and each.editable]
        rows: QuerySet[Any] = model.objects.select_related(*related) if related else model.objects.all()
        return rows.prefetch_related(*(each.name for each in model._meta.many_to_many))

    def save(self, row: Any | None, fields: Any) -> Model:
        """Create (``row`` is ``None``) or update an object from the result of ``validate``.

        Raises:
            InvalidInputError: names the field, e.g. ``virtual_subnets[0].prefix``.
        """
        saved: Model = self.services.save(row or self.model(), fields, self.actor)
        return saved

    def write(
        self, changes: Sequence[tuple[Any | None, Data]], *, is_from_file: bool = False
    ) -> Sequence[Model]:
        """Validate and save pairs of a row and its data, as ``validate`` takes them, and note them in the journal.

        Raises:
            InvalidInputError, rest_framework.exceptions.ValidationError: ``batch_write`` finds the object at fault.
        """
        objects = [data for _, data in changes]
        with journal(self.actor) as recorder, related_loaded(self.fields, objects, self.related):
            recorder.watch(row for row, _ in changes)
            validated = ((row, self.validate(row, data)) for row, data in changes)
            if isinstance(self, BatchSection):
                self.drop_unique_validators(self.key)  # the caller has looked for the keys
                saved = self.save_all(list(validated))
            else:
                save = self.save_from_file if is_from_file else self.save
                saved = [save(row, fields) for row, fields in validated]
            recorder.add(saved)
        return saved

    def parts(self, updates: Sequence[Item]) -> Iterable[Sequence[Item]]:
        """Divide updates into those whose rows may be read together. Saving one object may change the next."""
        return batches(updates) if isinstance(self, BatchSection) else ([each] for each in updates)

    def rows_locked(self, pks: Collection[Any]) -> dict[str, Any]:
        """Lock objects for a change in the open journal, and return those that still exist by their ID as text."""
        locked = self.model._base_manager.select_for_update(no_key=True).filter(pk__in=pks)
        list(locked.order_by("pk").values("pk"))
        rows = {str(row.pk): row for row in self.rows().filter(pk__in=pks)}
        current_recorder().remember(self.name, rows.values())
        return rows

    def save_from_file(self, row: Any | None, fields: Any) -> Model:
        """Save the entry of a file. Override it to convert what an earlier release exported, and ``save`` refuses."""
        return self.save(row, fields)

    def delete(self, row: Any) -> None:
        """Delete an object.

        Raises:
            InvalidInputError: it cannot be deleted now.
        """
        self.services.delete(row, self.actor)

    def delete_all(self, rows: Sequence[Any], *, is_undo: bool = False) -> None:
        """Delete objects. An error need not tell which is at fault. ``is_undo``: it reverts their creation."""
        for row in rows:
            (self.undo_creation if is_undo else self.delete)(row)

    def undo_creation(self, row: Any) -> None:
        """Delete an object for a revert. Override it to end first what makes ``delete`` refuse."""
        self.delete(row)

    def reverted(self, row: Any, values: Data) -> Data:
        """Return the values of the edit that gives an object its former ``values`` back."""
        return values

    def represent(self, row: Any) -> Data:
        """Return an object as plain data, without a query. Secrets are in clear; the engine hides them."""
        data = self._serializer.to_representation(row)
        return {name: data[name] for name in self.fields if name in data}

    def audit_values(self, row: Any) -> Data:
        """Return what the audit log shows besides the fields of ``represent``, or in their place."""
        return {}

    def expand(self, row: Any | None, data: Data) -> Data:
        """Return an object of the document with its short forms written out; ``row`` is the stored one, if any.

        It runs before the comparison, after the earlier sections have been saved. Avoid queries when ``row`` exists.

        Raises:
            InvalidInputError: a short form is not valid.
        """
        return data

    def validate(self, row: Any | None, data: Data) -> Any:
        """Return what ``save`` needs. ``data`` has only the fields that the document gives, with secrets resolved.

        Raises:
            InvalidInputError, rest_framework.exceptions.ValidationError: a field is not valid.
        """
        serializer = self._serializer
        serializer.instance, serializer.partial, serializer.initial_data = row, row is not None, data
        return serializer.run_validation(data)

    def is_secret(self, path: FieldPath) -> bool:
        """Whether the value at a path within an object, such as ``("nfs", 0, "params", "key")``, is a secret."""
        return len(path) == 1 and path[0] in self.secrets

    @property
    def has_secrets(self) -> bool:
        """Whether ``is_secret`` can be true."""
        return bool(self.secrets) or type(self).is_secret is not Section.is_secret

    def may_keep_secret(self, path: FieldPath, data: Data, stored: Data) -> bool:
        """Whether a stored secret may stay although the object changes to ``data``; not if it would go elsewhere."""
        return True

    def is_exported(self, row: Any) -> bool:
        """Whether an export lists an object; an unchanged built-in one need not be listed."""
        return True

    def is_prunable(self, row: Any) -> bool:
        """Whether pruning may delete an object that the document does not list."""
        return True

    def normalise(self, name: str, value: Any) -> Any:
        """Return a document's value as ``represent`` would show it, without a query; if in doubt, the value itself.

        This only saves time: an object that seems to differ is saved, compared again, and rolled back if it is equal.
        """
        field = self.fields[name]
        if value is None or isinstance(field, _RELATIONS):
            return value
        try:
            return field.to_representation(field.to_internal_value(value))
        except (serializers.ValidationError, ModelValidationError, InvalidInputError):
            return value

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Enclose ``count`` saves or deletions of this section, for work that is needed only once for all of them."""
        yield

    def check(self) -> None:
        """Check the result of a run that changed this section, before it commits.

        Raises:
            InvalidInputError: the result is not acceptable.
        """

    def schema(self) -> Data | None:
        """Return the JSON Schema of one object; ``None`` derives it from ``fields``."""
        return None

    @cached_property
    def model(self) -> Any:
        """The class of its rows."""
        return self.rows().model

    @cached_property
    def fields(self) -> dict[str, Any]:
        """The serializer's writable fields in export order."""
        return {
            name: field
            for name, field in self._serializer.fields.items()
            if not field.read_only and name not in self.excluded
        }

    def rows_named(self, keys: Collection[Key]) -> Iterable[Any]:
        """Return at least the objects with these keys."""
        return self.rows().filter(**{f"{self.key_lookup or self.key[0]}__in": {key[0] for key in keys}})

    def related(self, field: Any, names: Collection[str]) -> Mapping[str, Model]:
        """Return the objects that a related field finds by these names, in one query. Others are looked up singly."""
        if not isinstance(field, serializers.SlugRelatedField) or (rows := field.get_queryset()) is None:
            return {}
        found = rows.filter(**{f"{field.slug_field}__in": names})
        return {str(field.to_representation(row)): row for row in found}

    @classmethod
    def may_read(cls, user: AnyUser) -> bool:
        """Whether a user may see its objects, at least at some sites."""
        return has_role(user, cls.reads, by_site=bool(cls.by_site))

    @classmethod
    def may_write(cls, user: AnyUser) -> bool:
        """Whether a user may change its objects, at least at some sites."""
        return has_role(user, cls.writes, by_site=cls.by_site == "write")

    def visible_rows(self) -> QuerySet[Any]:
        """Return the objects at the actor's sites."""
        return within_sites(self.rows(), self.actor, *self.site_paths)

    def sites_of(self, pks: Collection[Any]) -> list[tuple[Any, int]]:
        """Return pairs of an object's primary key and the ID of one of its sites."""
        if not (pks and self.site_paths):
            return []
        rows = self.model._base_manager.filter(pk__in=pks).order_by().values_list("pk", *self.site_paths)
        return [(pk, site) for pk, *sites in rows for site in sites if site is not None]

    @cached_property
    def noun(self) -> str:
        """What one object is called."""
        return self.title or str(self.model._meta.verbose_name)

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return the form fields that replace derived ones, for an object with these values."""
        return {}

    def item_lines(self, name: str, items: Sequence[Any]) -> list[str]:
        """Return the lines by which a diff compares the items of a field; by default, each item is one."""
        return []

    def page_of(self, row: Any) -> str:
        """Return the page that shows an object; empty for the section's list."""
        return str(row.get_absolute_url()) if hasattr(row, "get_absolute_url") else ""

    def dependents(self, row: Any) -> Iterable[str]:
        """Return a sentence for each thing that stays when an object is deleted, but stops working."""
        return ()

    def implicit(self, site_ids: Collection[int]) -> Iterable[tuple[int, Data]]:
        """Return site and values of the objects that are in force without a row, such as default settings."""
        return ()

    def readdressed(self, row: Any, values: Data) -> Data:
        """Return the values of the edit that gives an object the new addresses of a renumbered network."""
        return values

    def follow_rename(self, section: str, old: Data, name: str) -> Iterable[Edit]:
        """Return what must change here when a page gives an object of any section a new name.

        Raises:
            InvalidInputError: the rename would change what this section's objects mean.
        """
        return ()

    @classmethod
    def review(cls, records: Sequence[Any]) -> Iterable[str]:
        """Return warnings about a change set, of any sections, that is about to be committed."""
        return ()

    @cached_property
    def _serializer(self) -> serializers.Serializer[Any]:
        # Building a serializer's fields takes longer than validating an object, so one instance serves all objects.
        return self.serializer()


class BatchSection(Section):
    """A section whose service saves many objects at once. A subclass implements ``save_all`` and ``delete_all``."""

    def save_all(self, changes: Sequence[tuple[Any | None, Data]]) -> Sequence[Model]:
        """Do what ``save`` does for pairs of its arguments. An error need not tell which is at fault.

        The rows that it returns are ready for ``represent``.
        """
        raise NotImplementedError

    def save(self, row: Any | None, fields: Data) -> Model:
        """Save a batch of one."""
        return self.save_all([(row, fields)])[0]

    def delete(self, row: Any) -> None:
        """Delete a batch of one."""
        self.delete_all([row])

    def delete_all(self, rows: Sequence[Any], *, is_undo: bool = False) -> None:
        """Delete objects together."""
        raise NotImplementedError

    def drop_unique_validators(self, names: Iterable[str]) -> None:
        """Leave the uniqueness of some fields to the service, which needs no query per object for it."""
        for field in (self.fields[name] for name in names):
            field.validators = [each for each in field.validators if not isinstance(each, UniqueValidator)]


def section_named(name: str, actor: Any) -> Section:
    """Return a new instance of a section.

    Raises:
        InvalidInputError: no enabled app has it.
    """
    if name not in registry().config_sections:
        raise InvalidInputError(name, "is not a section of an enabled app")
    section: Section = resolve_name(registry().config_sections[name])(name, actor)
    return section


def section_names(model: type[Model]) -> Iterator[str]:
    """Yield the sections that have rows of a model. Each is imported only when its turn comes."""
    return (name for name, target in registry().config_sections.items() if model_of(name, target) is model)


@cache
def model_of(name: str, target: str) -> type[Model]:
    """Return the model of an item of the manifests' ``config_sections``."""
    model: type[Model] = resolve_name(target)(name, SystemActor("")).model
    return model


def object_url(section: str, pk: object = "add", **query: object) -> str:
    """Return the address of an object's form. The query fills in a new object, or selects one by its key."""
    return f"/config/objects/{section}/{pk}/" + (f"?{urlencode(query)}" if query else "")
