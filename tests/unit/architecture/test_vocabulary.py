"""Text that users read is written in the standard terms of the field."""

import argparse
import dataclasses
import re
from collections.abc import Iterator, Mapping

import pytest
from django.core.management import get_commands, load_command_class
from drf_spectacular.generators import SchemaGenerator

from nfvportal.plugins.registry import registry
from tests import CHECKOUT

# Only words that have no standard use here. "Connection refused" is the operating system's term.
INSTEAD = {
    "somebody|nobody|anybody|whoever": "the actor's name",
    "anew": "again",
    "mend(s|ed)?": "fix",
    "by itself|by themselves": "automatically",
    "drills?": "failover test",
    "unwell|doubtful": "degraded",
    "strangers?": "false match",
    "patience": "timeout",
    "processors?": "CPU",
    "(?<!connection )refuse[sd]?": "reject",
    "told|tells|says": "report",
    "hears": "receives",
    "rides": "is routed over",
}
Texts = Iterator[tuple[str, str]]


def api_descriptions(node: object = None, where: str = "") -> Texts:
    if not where:
        yield from api_descriptions(SchemaGenerator().get_schema(public=True), "OpenAPI")
    elif isinstance(node, list):
        for item in node:
            yield from api_descriptions(item, where)
    elif isinstance(node, dict) and not node.get("deprecated"):
        for key, value in node.items():
            if key in ("description", "summary") and isinstance(value, str):
                yield where, re.sub(r"(?m)^\* `.*", "", value)  # without the generated list of enum values
            else:
                yield from api_descriptions(value, f"{where} {key}")


def _prose(value: object) -> Iterator[str]:
    """Yield the strings in nested data, except identifiers: those have no space and start in lower case."""
    if isinstance(value, str):
        if " " in value or value[:1].isupper():
            yield re.sub(r"\{.*?\}", "", value)
    elif dataclasses.is_dataclass(value):
        yield from _prose([getattr(value, field.name) for field in dataclasses.fields(value)])
    elif isinstance(value, Mapping | list | tuple):
        for item in value.values() if isinstance(value, Mapping) else value:
            yield from _prose(item)


def manifest_texts() -> Texts:
    return ((app.name, text) for app in registry().manifests for text in _prose(app))


def _help(parser: argparse.ArgumentParser) -> Texts:
    yield parser.prog, parser.description or ""
    for action in parser._actions:
        for entry in (action, *getattr(action, "_choices_actions", ())):
            if entry.help and "deprecated" not in entry.help.lower():
                yield parser.prog, entry.help
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from _help(child)


def command_help() -> Texts:
    for name, app in get_commands().items():
        if app.startswith(("nfvportal", "apps")):
            yield from _help(load_command_class(app, name).create_parser("nfvportal", name))


def template_texts() -> Texts:
    """Yield the text between tags, and the attributes and include arguments that are shown."""
    for path in (CHECKOUT / "templates").rglob("*.html"):
        source = re.sub(r"(?s)\{% comment %\}.*?\{% endcomment %\}|\{#.*?#\}", "", path.read_text())
        shown = re.findall(r'(?:label|title|placeholder|alt|data-tab|empty|heading|words)="([^"]*)"', source)
        for text in (source, *shown):
            without_variables = re.sub(r"(?s)\{\{.*?\}\}|\{%.*?%\}", " ", text)
            yield (
                str(path.relative_to(CHECKOUT)),
                re.sub(r"(?s)<code>.*?</code>|<.*?>", " ", without_variables),
            )


@pytest.mark.parametrize("source", [api_descriptions, manifest_texts, command_help, template_texts])
def test_no_private_terms(source) -> None:
    texts = list(source())
    assert len(texts) > 20
    found = {
        f"{where}: {match[0]!r}, write {standard!r}"
        for where, text in texts
        for pattern, standard in INSTEAD.items()
        for match in re.finditer(rf"\b({pattern})\b", re.sub(r"`+[^`]*`+", "", text), re.IGNORECASE)
    }
    assert not found, "\n".join(sorted(found))
