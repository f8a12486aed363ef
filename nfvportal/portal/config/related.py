"""Lets a serializer find the objects that many entries refer to with one query per field."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, Final

from rest_framework import serializers

from nfvportal.portal.config.section import Data, Section

MISSING: Final = "there is no "


@contextmanager
def related_loaded(section: Section, objects: Iterable[Data]) -> Iterator[None]:
    """Serve the section's related fields from memory for the names in these objects."""
    names: dict[Any, set[str]] = defaultdict(set)
    for data in objects:
        for field, name in _references(section.fields, data):
            names[field].add(name)
    for field, wanted in names.items():
        kind = field.get_queryset().model._meta.verbose_name
        field.error_messages["does_not_exist"] = f"{MISSING}{kind} {{value}}"
        field.to_internal_value = partial(_find, section.related(field, wanted), field.to_internal_value)
    try:
        yield
    finally:
        for field in names:
            del field.to_internal_value


def _find(loaded: Mapping[str, Any], query: Callable[[Any], Any], name: Any) -> Any:
    return loaded[name] if isinstance(name, str) and name in loaded else query(name)


def _references(field: Any, value: Any) -> Iterator[tuple[Any, str]]:
    fields = field.fields if isinstance(field, serializers.Serializer) else field
    if isinstance(value, dict) and isinstance(fields, Mapping):
        for name in value.keys() & fields.keys():
            yield from _references(fields[name], value[name])
    elif isinstance(value, list):
        for item in value:
            yield from _references(
                getattr(field, "child", None) or getattr(field, "child_relation", None), item
            )
    elif isinstance(field, serializers.RelatedField) and isinstance(value, str) and value.isprintable():
        yield field, value
