"""Converts text that a user typed, such as ``yes``, ``30 ms`` or ``TCP``, to the type that its field declares.

Everything else passes unchanged; ``schema.checked_value`` then checks the result.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from nfvportal.common.inputs.documents import plain_value
from nfvportal.common.inputs.quantities import parse_quantity
from nfvportal.common.inputs.values import parse_choice, parse_flag
from nfvportal.plugins.schema import Field, Fields


def typed_fields(fields: Fields, values: Any, path: str = "") -> Any:
    """Return an object with its declared fields converted. Raises ``InvalidInputError``."""
    if not isinstance(values, Mapping):
        return values
    prefix = f"{path}." if path else ""
    return {
        name: typed_value(fields[name], value, prefix + name) if name in fields else value
        for name, value in values.items()
    }


def typed_value(spec: Field, value: Any, path: str) -> Any:
    """Return one converted value. The end of ``path`` names a number's unit. Raises ``InvalidInputError``."""
    if spec.is_list:
        item = replace(spec, is_list=False)
        return [typed_value(item, each, path) for each in value] if isinstance(value, list) else value
    if not isinstance(value, str):
        return typed_fields(spec.fields, value, path) if spec.fields else value
    if spec.type == "boolean":
        return parse_flag(path, value)
    if spec.type == "number" and isinstance(number := plain_value(value), float):
        return number  # "1.500" in quotes means the same as without
    if spec.type in ("integer", "number"):
        return parse_quantity(path, value)
    return parse_choice(path, value, spec.choices) if spec.choices else value
