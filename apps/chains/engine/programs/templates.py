"""Placeholders in manifests: ``{{ params.name }}``, and ``{{ params.name | raw }}`` in files.

There are no expressions, and an inserted value is never scanned again, so a parameter cannot inject a placeholder.
"""

import json
import re
from collections.abc import Collection, Mapping
from typing import Any, Final

from nfvportal.common.checks import text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.nested import lookup

TEMPLATE_LENGTH_MAX: Final = 1 << 20
_PLACEHOLDER: Final = re.compile(r"\{\{ *([\w.-]+) *(\| *raw *)?\}\}")


def template_of(field: str, value: object, known: Collection[str] | None) -> str:
    """Return a template whose placeholders are all ``known``; ``None`` allows any name.

    Raises:
        InvalidInputError: it is no text, or a placeholder is malformed or unknown.
    """
    if isinstance(value, dict):
        raise InvalidInputError(field, "must be text; put quotes around a value that starts with {{")
    text = text_of(field, as_text(value) if isinstance(value, int | float) else value, TEMPLATE_LENGTH_MAX)
    if "{{" in _PLACEHOLDER.sub("", text):
        raise InvalidInputError(field, "has a malformed placeholder; write {{ name }} or {{ name | raw }}")
    for name in placeholders(text):
        if known is not None and name not in known:
            names = ", ".join(sorted(known)) or "none"
            raise InvalidInputError(field, f"uses the unknown placeholder {name}; known: {names}")
    return text


def placeholders(template: str) -> list[str]:
    """Return the names that a template uses."""
    return [name for name, _ in _PLACEHOLDER.findall(template)]


def as_text(value: object) -> str:
    """Return a value without quotes; the items of a list are separated by commas."""
    if isinstance(value, list):
        return ",".join(map(as_text, value))
    if value is None:
        return ""
    return value if isinstance(value, str) else json.dumps(value)


def render_text(template: str, values: Mapping[str, Any]) -> str:
    """Fill in values as they are."""
    return _PLACEHOLDER.sub(lambda found: as_text(lookup(values, found[1])), template)


def with_placeholders_as(template: str, text: str) -> str:
    """Fill in one text for all values."""
    return _PLACEHOLDER.sub(lambda _: text, template)


def render_file(template: str, values: Mapping[str, Any]) -> str:
    """Fill in values as JSON, which is also YAML, unless they are marked ``raw``.

    >>> print(render_file("name: {{ name }}", {"name": 'a" {{ b }}'}))
    name: "a\\" {{ b }}"
    """
    return _PLACEHOLDER.sub(
        lambda found: (as_text if found[2] else json.dumps)(lookup(values, found[1])), template
    )


def regex_of(field: str, value: object) -> re.Pattern[str]:
    """Return a compiled regular expression in which ``^`` and ``$`` match at each line.

    Raises:
        InvalidInputError: it is malformed.
    """
    try:
        return re.compile(text_of(field, value, 2000, 1), re.MULTILINE)
    except (re.error, OverflowError) as error:
        raise InvalidInputError(field, f"must be a regular expression: {error}") from error
