"""Finds and shows the values inside nested JSON."""

import json
from collections.abc import Mapping
from typing import Any, Final

_SHOWN_DEPTH_MAX: Final = 8


def lookup(values: Any, name: str) -> Any:
    """Return the value at a dotted name, or ``None``.

    >>> lookup({"engines": [{"rules": 3}]}, "engines.0.rules")
    3
    """
    for step in name.split("."):
        if isinstance(values, Mapping):
            values = values.get(step)
        elif isinstance(values, list) and step.isdecimal() and int(step) < len(values):
            values = values[int(step)]
        else:
            return None
    return values


def value_text(value: object, depth: int = 0) -> str:
    """Return a JSON value as a log shows it.

    >>> value_text({"domain": "ads.example", "ports": [53, 853], "client": {"is_new": True}})
    'domain=ads.example, ports=[53, 853], client={is_new=true}'
    """
    if depth > _SHOWN_DEPTH_MAX:
        return "…"
    if isinstance(value, Mapping):
        text = ", ".join(f"{name}={value_text(item, depth + 1)}" for name, item in value.items())
        return f"{{{text}}}" if depth else text
    if isinstance(value, list):
        text = ", ".join(value_text(item, depth + 1) for item in value)
        return f"[{text}]" if depth else text
    if value is None:
        return "none"
    return json.dumps(value) if isinstance(value, bool) else str(value)
