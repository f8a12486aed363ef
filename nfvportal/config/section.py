"""The base class of configuration sections.

A section connects one list of a configuration document to the REST serializer and the services that the objects already
have. The engine creates one instance per run, so an instance may cache what it reads.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from typing import Any, ClassVar

from django.contrib.auth.models import AnonymousUser, User
from django.core.exceptions import ValidationError as ModelValidationError
from django.db.models import Model, QuerySet
from rest_framework import serializers

from nfvportal.lib.errors import InvalidInputError

Data = dict[str, Any]
Key = tuple[str, ...]
FieldPath = tuple[str | int, ...]
_RELATIONS = (serializers.RelatedField, serializers.ManyRelatedField, serializers.BaseSerializer)


class SystemActor(AnonymousUser):
    """An actor without an account, such as the command line or a scheduled import."""

    def __init__(self, name: str) -> None:
        self.username = name  # type: ignore[assignment]

    def __str__(self) -> str:
        return self.username


Actor = User | SystemActor


class Section:
    """One list of objects in a configuration document.

    A subclass sets ``serializer`` and implements ``rows``, ``save`` and ``delete``. All writes happen in one
    transaction that a diff rolls back, so services must defer side effects with ``transaction.on_commit``.

    Attributes:
        serializer: the REST serializer. Its writable fields are the fields of the section.
        key: the fields that identify an object.
        key_lookup: the ORM lookup of the first key field, if it is not the field's name.
        secrets: the fields that hold secrets; override ``is_secret`` for nested ones.
        bound_secrets: those of them that ``save`` gets only if the document gives their value again.
        takes_plain_secrets: whether a document may hold a secret itself, as earlier releases allowed.
        unordered: the list fields whose order has no meaning.
        excluded: writable fields of the serializer that are not configuration.
        covers: labels of other models that this section configures, such as the rows of a nested list.
    """

    serializer: ClassVar[type[serializers.Serializer[Any]]]
    key: ClassVar[tuple[str, ...]] = ("name",)
    key_lookup: ClassVar[str] = ""
    secrets: ClassVar[tuple[str, ...]] = ()
    bound_secrets: ClassVar[tuple[str, ...]] = ()
    takes_plain_secrets: ClassVar[bool] = False
    unordered: ClassVar[tuple[str, ...]] = ()
    excluded: ClassVar[tuple[str, ...]] = ()
    covers: ClassVar[tuple[str, ...]] = ()

    def __init__(self, name: str, actor: Actor) -> None:
        self.name, self.actor = name, actor
        self.warnings: list[str] = []  # shown with the result of the run

    def rows(self) -> QuerySet[Any]:
        """Return all objects, with everything selected or prefetched that ``represent`` reads."""
        raise NotImplementedError

    def save(self, row: Any | None, fields: Any) -> Model:
        """Create (``row`` is ``None``) or update an object from the result of ``validate``, with an audit entry.

        Raises:
            InvalidInputError: names the field, e.g. ``virtual_subnets[0].prefix``.
        """
        raise NotImplementedError

    def delete(self, row: Any) -> None:
        """Delete an object, with an audit entry.

        Raises:
            InvalidInputError: it cannot be deleted now.
        """
        raise NotImplementedError

    def represent(self, row: Any) -> Data:
        """Return an object as plain data, without a query. Secrets are in clear; the engine hides them."""
        data = self._serializer.to_representation(row)
        return {name: data[name] for name in self.fields if name in data}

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
    def fields(self) -> dict[str, Any]:
        """The serializer's writable fields in export order, by their standard names."""
        new_names = getattr(self.serializer, "new_names", {})
        return {
            new_names.get(name, name): field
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

    @cached_property
    def _serializer(self) -> serializers.Serializer[Any]:
        # Building a serializer's fields takes longer than validating an object, so one instance serves all objects.
        return self.serializer()
