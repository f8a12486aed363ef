"""The arguments of a rule's action, in which ``{name}`` refers to a field of the event.

A reference on its own keeps the field's type; within text it is replaced once, and nothing is evaluated.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from nfvportal.lib.checks import fields_of
from nfvportal.lib.errors import InvalidInputError
from nfvportal.plugins.schema import Field, Fields, checked_value

REFERENCE: Final = re.compile(r"\{(\w+)\}")


def _can_fill(target: Field, source: Field) -> bool:
    """Whether a field of an event can be the value of an input."""
    convertible = {("integer", "number"), ("address", "string"), ("string", "address")}
    fits = source.type == target.type or (source.type, target.type) in convertible
    return _is_text(target) or (fits and source.is_list == target.is_list)


def check_arguments(arguments: object, inputs: Fields, event: Fields, path: str = "arguments") -> None:
    """Raise ``InvalidInputError`` unless the constants and references fit the action's inputs."""
    given = fields_of(path, arguments, optional=inputs)
    for name, target in inputs.items():
        _check(given.get(name), target, event, f"{path}.{name}")


def _check(value: Any, target: Field, event: Fields, path: str) -> None:
    names = REFERENCE.findall(value) if isinstance(value, str) else []
    if unknown := [name for name in names if name not in event]:
        raise InvalidInputError(
            path, f"the event has no field {unknown[0][:64]}; its fields are {', '.join(event)}"
        )
    if names and REFERENCE.fullmatch(value):
        if not _can_fill(target, source := event[names[0]]):
            raise InvalidInputError(
                path, f"must have the type {target.type_name}, but {value} is {source.type_name}"
            )
    elif isinstance(value, dict) and list(value.values()) == [None] and value.keys() <= event.keys():
        raise InvalidInputError(path, f'needs quotes in YAML: "{{{next(iter(value))}}}"')
    elif target.is_list and isinstance(value, list) and len(value) <= target.max_items:
        for index, item in enumerate(value):
            _check(item, _item_of(target), event, f"{path}[{index}]")
    elif target.fields and not target.is_list and value is not None:
        check_arguments(value, target.fields, event, path)
    else:
        checked_value(target, value, path)


def filled_arguments(
    arguments: Mapping[str, Any], inputs: Fields, values: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the action's input for an event with these values. The caller validates it."""
    return {
        name: _filled(value, inputs[name], values) if name in inputs else value
        for name, value in arguments.items()
    }


def _filled(value: Any, target: Field, values: Mapping[str, Any]) -> Any:
    if isinstance(value, list):
        return [_filled(item, _item_of(target), values) for item in value]
    if isinstance(value, dict):
        return filled_arguments(value, target.fields, values)
    if not isinstance(value, str):
        return value
    if whole := REFERENCE.fullmatch(value):
        found = values.get(whole[1])
        return _text(found) if _is_text(target) and found is not None else found
    # A long value in a message must not make the action fail.
    return REFERENCE.sub(lambda reference: _text(values.get(reference[1])), value)[: target.max_length]


def _item_of(target: Field) -> Field:
    return replace(target, is_list=False, is_optional=False, default=None)


def _is_text(target: Field) -> bool:
    return target.type == "string" and not target.is_list and not target.choices


def _text(value: object) -> str:
    if value is None:
        return ""
    return value if isinstance(value, str) else json.dumps(value)
