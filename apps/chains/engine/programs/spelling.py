"""Converts a manifest's values as users type them (``no``, ``2 min``, ``Passive``) before ``parsing`` checks them."""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from nfvportal.common.inputs.quantities import parse_quantity
from nfvportal.common.inputs.values import parse_flag

Reader = Callable[[str, str], object]


def _lower(field: str, text: str) -> str:
    return text.strip().lower()


def _signal(field: str, text: str) -> str:
    return "SIG" + text.strip().upper().removeprefix("SIG")


_READERS: Final[Mapping[str, Reader]] = {
    **dict.fromkeys(("normalises", "keeps_connections", "profile.drops", "needs.network"), parse_flag),
    **dict.fromkeys(
        ("service_us", "timeout_s", "deduplicate_s", "release_after_packets", "needs.memory_mb"),
        parse_quantity,
    ),
    **dict.fromkeys(("profile.reads", "profile.writes", "profile.flags"), _lower),
    "attachment": lambda field, text: re.sub("[- ]", "_", _lower(field, text)),
    "profile.state": _lower,
    "reload.signal": _signal,
}
_SCHEMA_READERS: Final[Mapping[str, Reader]] = {
    "boolean": parse_flag,
    "integer": parse_quantity,
    "number": parse_quantity,
}


def respelled(value: Any, path: str = "") -> Any:
    """Return a manifest's content with standard spellings. Raises ``InvalidInputError`` for unreadable text."""
    if path == "parameters":
        return _schema(path, value)
    if isinstance(value, Mapping):
        return {name: respelled(item, f"{path}.{name}" if path else name) for name, item in value.items()}
    if isinstance(value, list):
        return [respelled(item, path) for item in value]
    return _READERS[path](path, value) if isinstance(value, str) and path in _READERS else value


def _schema(path: str, given: Any) -> Any:
    if not isinstance(given, dict):
        return given
    schema = dict(given)
    if isinstance(schema.get("type"), str):
        schema["type"] = _lower(path, schema["type"])
    if isinstance(properties := schema.get("properties"), dict):
        schema["properties"] = {
            name: _schema(f"{path}.properties.{name}", each) for name, each in properties.items()
        }
    if isinstance(others := schema.get("additionalProperties"), str):
        schema["additionalProperties"] = parse_flag(f"{path}.additionalProperties", others)
    for keyword in schema.keys() & {"items", "additionalProperties"}:
        schema[keyword] = _schema(f"{path}.{keyword}", schema[keyword])
    for keyword in schema.keys() & {"default", "minimum", "maximum"}:
        schema[keyword] = _instance(f"{path}.{keyword}", schema, schema[keyword])
    for keyword in schema.keys() & {"enum", "examples"}:
        schema[keyword] = _instance(f"{path}.{keyword}", {"items": schema}, schema[keyword])
    return schema


def _instance(path: str, schema: Any, value: Any) -> Any:
    """Return a value with the type that its schema declares. The schema has not been checked yet."""
    if not isinstance(schema, dict):
        return value
    if isinstance(value, list):
        return [_instance(f"{path}[{at}]", schema.get("items"), item) for at, item in enumerate(value)]
    if isinstance(value, dict) and isinstance(properties := schema.get("properties", {}), dict):
        others = schema.get("additionalProperties")
        return {
            name: _instance(f"{path}.{name}", properties.get(name, others), item)
            for name, item in value.items()
        }
    read = _SCHEMA_READERS.get(str(schema.get("type")))
    return read(path, value) if read and isinstance(value, str) else value
