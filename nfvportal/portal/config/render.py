"""Documents and differences as text."""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from nfvportal.common.inputs.documents import write_document
from nfvportal.portal.config.outcome import Outcome

FORMATS: Final = ("yaml", "json")
_SIGNS: Final = {"create": "+", "update": "~", "delete": "-"}


def document_yaml(document: Mapping[str, Any]) -> str:
    """Return a document as YAML, with an empty line between sections."""
    return "\n".join(write_document({name: content}) for name, content in document.items())


def document_text(document: Mapping[str, Any], syntax: str) -> str:
    """Return a document in one of ``FORMATS``."""
    return write_document(document, "json") if syntax == "json" else document_yaml(document)


def field_lines(change: Mapping[str, Any]) -> Iterator[str]:
    """Yield the new values of a ``Change.data()``: all that are set for a new object, else old and new."""
    for name, value in (change["after"] or {}).items():
        if change["before"] is not None:
            yield from _differences(name, change["before"].get(name), value)
        elif value not in (None, "", [], {}):
            yield f"{name}: {_shown(value)}"


def _differences(path: str, old: Any, new: Any) -> Iterator[str]:
    """Yield the differing parts of two values, so that one change in a long nested list stands out."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name in {**old, **new}:
            yield from _differences(f"{path}.{name}", old.get(name), new.get(name))
    elif (
        isinstance(old, list)
        and isinstance(new, list)
        and len(old) == len(new)
        and old
        and isinstance(old[0], dict)
    ):
        for index, pair in enumerate(zip(old, new, strict=True)):
            yield from _differences(f"{path}[{index}]", *pair)
    elif old != new:
        yield f"{path}: {_shown(old)} -> {_shown(new)}"


def _shown(value: Any) -> str:
    is_plain = isinstance(value, str) and value and value.isprintable()
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)


def outcome_text(outcome: Outcome) -> str:
    """Return one line per changed object, followed by its fields, and then the warnings."""
    lines = []
    for change in outcome.changes:
        lines.append(f"{_SIGNS[change.action]} {change.section} {_shown(change.name)}")
        lines += [f"    {line}" for line in field_lines(change.data())]
    return "".join(f"{line}\n" for line in (*lines, *(f"Warning: {text}" for text in outcome.warnings)))
