"""Resolves the name by which a rule refers to a value of an event, such as ``link`` or ``details.domain``."""

import re
from dataclasses import replace
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.schema import Field, Fields

PATH: Final = r"\w+(?:\.[\w-]{1,64})*"
# A value inside an object that declares no fields. Its type is known only when an event arrives.
UNTYPED: Final = Field("string", "A value inside an object.")


def field_at(fields: Fields, name: str) -> Field | None:
    """Return the declaration of a field, possibly ``UNTYPED``; ``None`` if the event cannot have it."""
    first, *steps = name.split(".")
    if steps and not re.fullmatch(PATH, name):
        return None
    field = fields.get(first)
    for step in steps:
        if field is None:
            break
        if field.is_list:
            field = replace(field, is_list=False) if step.isdecimal() else None
        elif field.type == "object" and not field.fields:
            return UNTYPED
        else:
            field = field.fields.get(step)
    return field


def checked_field(fields: Fields, name: str, path: str) -> Field:
    """Return what ``field_at`` does, or raise ``InvalidInputError`` for the rule's field ``path``."""
    if (field := field_at(fields, name)) is None:
        raise InvalidInputError(path, f"must be one of {field_names(fields)}")
    return field


def field_names(fields: Fields) -> str:
    """Return the names that a rule can use, for an error message."""
    return ", ".join(
        f"{name}{'.0' if field.is_list else ''}.NAME" if field.type == "object" else name
        for name, field in fields.items()
    )
