"""Parameters of network functions, described by a subset of JSON Schema.

The subset is what the chain editor can show as a form. It is validated here because an agent that was updated in
place has no ``jsonschema`` package. Unlike in JSON Schema, an object rejects properties that it does not declare.
"""

import copy
import ipaddress
import re
import sys
from collections.abc import Callable, Mapping
from typing import Any, Final

from nfvportal.common.checks import (
    choice_of,
    fields_of,
    flag_of,
    list_of,
    number_of,
    object_of,
    text_of,
    whole_of,
)
from nfvportal.common.errors import InvalidInputError

Schema = Mapping[str, Any]

# The boolean parameter by which an operator allows an NF to release flows.
RELEASES_FLOWS: Final = "releases_flows"
DEPTH_MAX: Final = 6
LENGTH_MAX: Final = 1 << 24
_NUMBER_MAX: Final = sys.float_info.max
_ANNOTATIONS: Final = ("$schema", "title", "description", "default", "examples", "enum")
_KEYWORDS: Final = {
    "string": ("minLength", "maxLength", "pattern", "format"),
    "integer": ("minimum", "maximum"),
    "number": ("minimum", "maximum"),
    "boolean": (),
    "array": ("items", "minItems", "maxItems"),
    "object": ("properties", "required", "additionalProperties"),
}
_FORMATS: Final[dict[str, tuple[Callable[[str], object], str]]] = {
    "multiline": (str, "text"),
    "store": (str, "the name of a store"),
    "rule-set": (str, "the name of a rule set"),
    "ipv4": (ipaddress.IPv4Address, "an IPv4 address"),
    "ipv6": (ipaddress.IPv6Address, "an IPv6 address"),
    "ip-address": (ipaddress.ip_address, "an IPv4 or IPv6 address"),
    "ip-network": (ipaddress.ip_network, "a prefix without host bits, such as 10.0.0.0/8"),
}


def checked_params(schema: Schema, params: object) -> dict[str, Any]:
    """Return a copy of the parameters with defaults filled in. ``schema`` has passed ``checked_schema``.

    Raises:
        InvalidInputError: names ``params.<field>`` and its limit.

    >>> checked_params({"properties": {"port": {"type": "integer", "default": 80}}}, {})
    {'port': 80}
    """
    return _object("params", schema, params)


def example_params(schema: Schema) -> dict[str, Any]:
    """Return the first example of each parameter that has one."""
    return {
        name: one["examples"][0] for name, one in schema.get("properties", {}).items() if one.get("examples")
    }


def declares_release(schema: Schema) -> bool:
    """Whether a schema has the parameter ``RELEASES_FLOWS``, as a boolean that is off unless the operator sets it."""
    declared = schema.get("properties", {}).get(RELEASES_FLOWS, {})
    return declared.get("type") == "boolean" and not declared.get("default")


def store_names(schema: Schema, params: Mapping[str, Any]) -> dict[str, str]:
    """Return the values of the top-level parameters that have the format ``store`` and are set."""
    stores = {name: one for name, one in schema.get("properties", {}).items() if one.get("format") == "store"}
    return {
        name: str(value) for name, one in stores.items() if (value := params.get(name, one.get("default")))
    }


def checked_schema(field: str, schema: object) -> dict[str, Any]:
    """Return the schema of an NF's parameters; ``{}`` declares none.

    Raises:
        InvalidInputError: a keyword is unsupported or malformed, or a default breaks its own limits.
    """
    whole = {"type": "object", **object_of(field, schema)}
    choice_of(f"{field}.type", whole["type"], ["object"])
    _check_schema(field, whole, 0)
    return whole


def _check_schema(field: str, value: object, depth: int) -> None:
    if depth > DEPTH_MAX:
        raise InvalidInputError(field, f"must be nested at most {DEPTH_MAX} levels deep")
    kind = choice_of(f"{field}.type", object_of(field, value).get("type"), _KEYWORDS)
    required = ("type", "items") if kind == "array" else ("type",)
    schema = fields_of(field, value, required=required, optional=(*_KEYWORDS[kind], *_ANNOTATIONS))
    for keyword, argument in schema.items():
        _check_keyword(f"{field}.{keyword}", keyword, argument, depth)
    for name in schema.get("required", ()):
        choice_of(f"{field}.required", name, schema.get("properties", ()))
    for keyword in ("enum", "examples"):
        for index, item in enumerate(schema.get(keyword, ())):
            _value(f"{field}.{keyword}[{index}]", schema, item)
    if "default" in schema:
        _value(f"{field}.default", schema, schema["default"])


def _check_keyword(field: str, keyword: str, argument: object, depth: int) -> None:
    match keyword:
        case "$schema" | "title" | "description":
            text_of(field, argument, 2000)
        case "minLength" | "maxLength" | "minItems" | "maxItems":
            whole_of(field, argument, 0, LENGTH_MAX)
        case "minimum" | "maximum":
            number_of(field, argument, -_NUMBER_MAX, _NUMBER_MAX)
        case "enum" | "examples" | "required":
            list_of(field, argument, int(keyword == "enum"), 1024)
        case "format":
            choice_of(field, argument, _FORMATS)
        case "pattern":
            try:
                re.compile(text_of(field, argument, 500))
            except (re.error, OverflowError) as error:
                raise InvalidInputError(field, f"must be a regular expression: {error}") from error
        case "properties":
            for name, schema in object_of(field, argument).items():
                _check_schema(f"{field}.{text_of(field, name, 64, 1)}", schema, depth + 1)
        case "additionalProperties" if argument is False:
            pass
        case "items" | "additionalProperties":
            _check_schema(field, argument, depth + 1)


def _value(field: str, schema: Schema, value: object) -> object:
    if "enum" in schema and value not in schema["enum"]:
        raise InvalidInputError(field, f"must be one of {', '.join(map(str, schema['enum']))}")
    match schema["type"]:
        case "object":
            return _object(field, schema, value)
        case "array":
            items = list_of(field, value, schema.get("minItems", 0), schema.get("maxItems", LENGTH_MAX))
            return [_value(f"{field}[{index}]", schema["items"], item) for index, item in enumerate(items)]
        case "string":
            return _string(field, schema, value)
        case "boolean":
            return flag_of(field, value)
    return _number(field, schema, value)


def _object(field: str, schema: Schema, value: object) -> dict[str, Any]:
    properties, others = schema.get("properties", {}), schema.get("additionalProperties")
    defaults = {name: copy.deepcopy(one["default"]) for name, one in properties.items() if "default" in one}
    checked = {}
    for name, item in {**defaults, **object_of(field, value)}.items():
        at = f"{field}.{text_of(field, name, 200)}"
        if name not in properties and not others:
            raise InvalidInputError(at, f"is unknown; known: {', '.join(sorted(properties)) or 'nothing'}")
        checked[name] = _value(at, properties.get(name, others), item)
    for name in schema.get("required", ()):
        if name not in checked:
            raise InvalidInputError(f"{field}.{name}", "is required")
    return checked


def _string(field: str, schema: Schema, value: object) -> str:
    if not isinstance(value, str):
        raise InvalidInputError(field, "must be text")
    text = text_of(field, value, schema.get("maxLength", LENGTH_MAX), schema.get("minLength", 0))
    if schema.get("format") != "multiline" and ("\n" in text or "\r" in text):
        raise InvalidInputError(field, "must be one line")
    if "pattern" in schema and not re.search(schema["pattern"], text):
        raise InvalidInputError(field, f"must match {schema['pattern']}")
    if "format" in schema:
        read, expected = _FORMATS[schema["format"]]
        try:
            read(text.replace("%", " "))  # ipaddress would accept any text as an IPv6 zone
        except ValueError as error:
            raise InvalidInputError(field, f"must be {expected}") from error
    return text


def _number(field: str, schema: Schema, value: object) -> float:
    is_whole = schema["type"] == "integer"
    low, high = schema.get("minimum", -_NUMBER_MAX), schema.get("maximum", _NUMBER_MAX)
    if isinstance(value, int | float) and not isinstance(value, bool) and low <= value <= high:
        if not is_whole:
            return value
        if value == int(value):
            return int(value)
    limit = "must be a whole number" if is_whole else "must be a number"
    limit += f" from {low}" if "minimum" in schema else ""
    limit += f" up to {high}" if "maximum" in schema else ""
    raise InvalidInputError(field, limit)
