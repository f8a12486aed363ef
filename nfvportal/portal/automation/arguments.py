"""The arguments of a rule's action, in which ``{name}`` or ``{name.key}`` refers to a field of the event.

A reference on its own keeps the field's type; within text it is replaced once, and nothing is evaluated.
"""

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from nfvportal.common.checks import fields_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.nested import lookup
from nfvportal.plugins.schema import Field, Fields, checked_value
from nfvportal.plugins.typed_input import typed_value
from nfvportal.portal.automation.event_paths import PATH, UNTYPED, field_at, field_names

REFERENCE: Final = re.compile(rf"\{{({PATH})\}}")
# Also attempts at a reference, such as { link } and {details['domain']}; but not JSON, or a{2,3} in a pattern.
_PLACEHOLDER: Final = re.compile(r"""\{ *([^\W\d][\w.\[\]'"-]*) *\}""")


def _can_fill(target: Field, source: Field) -> bool:
    """Whether a field of an event can be the value of an input."""
    convertible = {("integer", "number"), ("address", "string"), ("string", "address")}
    fits = source.type == target.type or (source.type, target.type) in convertible
    return source is UNTYPED or _is_text(target) or (fits and source.is_list == target.is_list)


def checked_arguments(
    arguments: object, inputs: Fields, event: Fields, path: str = "arguments"
) -> dict[str, Any]:
    """Return arguments in their stored form. Raises ``InvalidInputError`` unless they fit the action's inputs."""
    given = fields_of(path, arguments, optional=inputs)
    checked = {name: _checked(given.get(name), inputs[name], event, f"{path}.{name}") for name in inputs}
    return {name: checked[name] for name in given}


def _checked(value: Any, target: Field, event: Fields, path: str) -> Any:
    names = REFERENCE.findall(value) if isinstance(value, str) else []
    is_reference = bool(names and REFERENCE.fullmatch(value))
    for name in names:
        # Stored rules may have an unknown dotted name in their text; ``unknown_placeholders`` reports it.
        if field_at(event, name) is None and ("." not in name or not _is_text(target)):
            raise _no_such_field(path, name, event)
    if is_reference:
        if (source := field_at(event, names[0])) and not _can_fill(target, source):
            raise InvalidInputError(
                path, f"must have the type {target.type_name}, but {value} is {source.type_name}"
            )
        return value
    if isinstance(value, dict) and list(value.values()) == [None] and field_at(event, name := min(value)):
        raise InvalidInputError(path, f'needs quotes in YAML: "{{{name}}}"')
    if target.is_list and isinstance(value, list) and len(value) <= target.max_items:
        return [_checked(item, _item_of(target), event, f"{path}[{at}]") for at, item in enumerate(value)]
    if target.fields and not target.is_list and value is not None:
        return checked_arguments(value, target.fields, event, path)
    value = typed_value(target, value, path)
    checked_value(target, value, path)
    return value


def unknown_placeholders(value: Any, event: Fields, path: str = "arguments") -> Iterator[InvalidInputError]:
    """Yield an error for each placeholder that the action would receive as literal text."""
    if isinstance(value, dict):
        for name, item in value.items():
            yield from unknown_placeholders(item, event, f"{path}.{name}")
    elif isinstance(value, list):
        for index, item in enumerate(value):
            yield from unknown_placeholders(item, event, f"{path}[{index}]")
    elif isinstance(value, str):
        for found in _PLACEHOLDER.finditer(value):
            if field_at(event, found[1]) is None:
                yield _no_such_field(path, found[1], event)
            elif not REFERENCE.fullmatch(found[0]):
                yield InvalidInputError(path, f"write {{{found[1]}}}, with single braces and no spaces")


def _no_such_field(path: str, name: str, event: Fields) -> InvalidInputError:
    return InvalidInputError(path, f"the event has no field {name[:64]}; its fields are {field_names(event)}")


def filled_arguments(
    arguments: Mapping[str, Any], inputs: Fields, event: Fields, values: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the action's input for an event with these values. The caller validates it."""
    return {name: _filled(value, inputs.get(name), event, values) for name, value in arguments.items()}


def _filled(value: Any, target: Field | None, event: Fields, values: Mapping[str, Any]) -> Any:
    """``target`` is ``None`` inside an object that declares no fields."""
    if isinstance(value, list):
        return [_filled(item, target and _item_of(target), event, values) for item in value]
    if isinstance(value, dict):
        return filled_arguments(value, target.fields if target else {}, event, values)
    if not isinstance(value, str):
        return value
    if (whole := REFERENCE.fullmatch(value)) and field_at(event, whole[1]):
        found = lookup(values, whole[1])
        return _text(found) if target and _is_text(target) and found is not None else found
    text = REFERENCE.sub(
        lambda each: _text(lookup(values, each[1])) if field_at(event, each[1]) else each[0], value
    )
    # A long value in a message must not make the action fail.
    return text[: target.max_length] if target else text


def _item_of(target: Field) -> Field:
    return replace(target, is_list=False, is_optional=False, default=None)


def _is_text(target: Field) -> bool:
    return target.type == "string" and not target.is_list and not target.choices


def _text(value: object) -> str:
    if value is None:
        return ""
    return value if isinstance(value, str) else json.dumps(value)
