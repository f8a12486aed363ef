"""Checks the objects of a section without the database: field names, keys and duplicates."""

from collections.abc import Mapping, Sequence
from typing import Any

from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import Document
from nfvportal.portal.config.bundle import Entry, printable, unknown_name
from nfvportal.portal.config.outcome import Problem
from nfvportal.portal.config.section import Data, FieldPath, Key, Section

_TEXT_FIELDS = (serializers.CharField, serializers.RelatedField)


def key_of(section: Section, data: Data) -> Key:
    """Return the key of an object as ``Section.represent`` shows it."""
    return tuple("" if data.get(name) is None else str(data[name]) for name in section.key)


def entries_check(section: Section, entries: Sequence[Entry]) -> tuple[dict[Key, Entry], list[Problem]]:
    """Return copies of the valid entries by key, and the problems of the others."""
    valid: dict[Key, Entry] = {}
    seen: dict[Key, Entry] = {}
    problems: list[Problem] = []
    for given in entries:
        entry = Entry(given.section, given.index, dict(given.data), given.document)
        if entry.document is not None:
            entry.data = _as_typed(entry.document, (entry.section, entry.index), section.fields, entry.data)
        found = []
        try:
            entry.key = tuple(_key_part(section, entry.data, name) for name in section.key)
        except InvalidInputError as error:
            found.append(entry.problem(error.field, error.limit))
        else:
            if (first := seen.setdefault(entry.key, entry)) is not entry:
                found.append(entry.problem("", f"is defined twice; the first is at {first.place}"))
        found += [
            entry.problem(printable(name), unknown_name("field", name, section.fields))
            for name in entry.data
            if name not in section.fields
        ]
        problems += found
        if not found:
            valid[entry.key] = entry
    return valid, problems


def _key_part(section: Section, data: Data, name: str) -> str:
    value = data.get(name)
    if value is None or value == "":
        if section.fields[name].allow_null:
            return ""
        raise InvalidInputError(name, "is required")
    if isinstance(value, list | dict) or any(
        char == "\x00" or "\ud800" <= char <= "\udfff" for char in str(value)
    ):
        raise InvalidInputError(name, "must be text")
    return str(section.normalise(name, value))


def _as_typed(document: Document, path: FieldPath, field: Any, value: Any) -> Any:
    """Restore the spelling of numbers where it matters: the name ``1.10``, or the ambiguous rate ``50.000``."""
    if isinstance(value, dict):
        fields = field.fields if isinstance(field, serializers.Serializer) else field
        if isinstance(fields, Mapping):
            return {
                name: _as_typed(document, (*path, name), fields[name], item) if name in fields else item
                for name, item in value.items()
            }
    elif isinstance(value, list):
        if (child := getattr(field, "child", None) or getattr(field, "child_relation", None)) is not None:
            return [_as_typed(document, (*path, index), child, item) for index, item in enumerate(value)]
    elif isinstance(value, int | float):
        is_whole = isinstance(field, serializers.IntegerField)
        if isinstance(field, _TEXT_FIELDS) or (is_whole and isinstance(value, float)):
            return document.written(path)
    return value


def is_unchanged(section: Section, stored: Data, data: Data) -> bool:
    """Whether every field that the document gives has the stored value."""
    return all(
        name in stored and _is_same(section, name, stored[name], value) for name, value in data.items()
    )


def _is_same(section: Section, name: str, stored: Any, value: Any) -> bool:
    if value == stored and isinstance(value, bool) == isinstance(stored, bool):
        return True
    if isinstance(value, bool) or name not in section.fields:
        return False
    value = section.normalise(name, value)
    return bool(
        stored == (sorted(value, key=str) if name in section.unordered and isinstance(value, list) else value)
    )


def stored_data(section: Section, row: Any) -> Data:
    """Return a stored object in its canonical form, with its secrets in clear."""
    data = section.represent(row)
    return {**data, **{name: sorted(data[name], key=str) for name in section.unordered if data.get(name)}}
