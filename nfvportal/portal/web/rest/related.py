"""Lets a serializer find the objects that many entries refer to with one query per field."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from django.db.models import Model
from rest_framework import serializers

MISSING: Final = "there is no "


@contextmanager
def related_loaded(
    fields: Mapping[str, Any], objects: Iterable[Any], load: Callable[[Any, set[str]], Mapping[str, Model]]
) -> Iterator[None]:
    """Serve related fields from memory for the names in these objects. ``load`` finds those of one field."""
    names: dict[Any, set[str]] = defaultdict(set)
    for data in objects:
        for field, name in _references(fields, data):
            names[field].add(name)
    for field, wanted in names.items():
        field.to_internal_value = partial(_find, load(field, wanted), field.to_internal_value)
    try:
        yield
    finally:
        for field in names:
            del field.to_internal_value


def missing_reword(fields: Mapping[str, Any]) -> None:
    """Make the errors of related fields name the kind of object that is missing."""
    for field in fields.values():
        item = _item_of(field) or field
        if isinstance(item, serializers.Serializer):
            missing_reword(item.fields)
        elif isinstance(item, serializers.RelatedField) and (rows := item.get_queryset()) is not None:
            item.error_messages["does_not_exist"] = f"{MISSING}{rows.model._meta.verbose_name} {{value}}"


def _item_of(field: Any) -> Any:
    return getattr(field, "child", None) or getattr(field, "child_relation", None)


def _find(loaded: Mapping[str, Any], query: Callable[[Any], Any], name: Any) -> Any:
    return loaded[name] if isinstance(name, str) and name in loaded else query(name)


def _references(field: Any, value: Any) -> Iterator[tuple[Any, str]]:
    fields = field.fields if isinstance(field, serializers.Serializer) else field
    if isinstance(value, dict) and isinstance(fields, Mapping):
        for name in value.keys() & fields.keys():
            yield from _references(fields[name], value[name])
    elif isinstance(value, list):
        for item in value:
            yield from _references(_item_of(field), item)
    elif isinstance(field, serializers.RelatedField) and isinstance(value, str) and value.isprintable():
        yield field, value
