"""``interfaces.md``: the queries, actions and event data that the manifests declare."""

import json
from collections.abc import Iterator
from typing import Final

from nfvportal.plugins import Action, Query
from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import Field, Fields
from tools.reference.markdown import codes, table

INTRODUCTION: Final = """\
Look up the fields of each query, action and event. Use them from [scripts](../interfaces.md), [automation rules](../automation.md)
and [other apps](../plugins.md#use-another-app). An optional field may be missing or null."""
EVENTS: Final = "Every event also has a `subject` and a `device`. [Events](events.md) lists all types."


def page() -> Iterator[str]:
    """Yield the blocks of the page."""
    yield from ("# Queries, actions and event data", INTRODUCTION, "## Queries")
    for name, query in registry().queries.items():
        yield from _call(name, query)
    yield "## Actions"
    for name, action in registry().actions.items():
        yield from _call(name, action, "Can be undone." if action.undo else "Cannot be undone.")
    yield from ("## Event data", EVENTS)
    for name, event in registry().events.items():
        if event.data:
            yield from (f"### {name}", f"{event.title}.", *_table("Field", event.data))


def _call(name: str, declared: Query | Action, note: str = "") -> Iterator[str]:
    sites = ", also for site-restricted users within their sites" if declared.by_site else ""
    yield from (
        f"### {name}",
        f"{declared.description} Role: {declared.minimum.value}{sites}. {note}".strip(),
    )
    yield from _table("Input", declared.input)
    yield from _table("Output", declared.output)


def _table(heading: str, fields: Fields) -> Iterator[str]:
    if fields:
        yield table((heading, "Type", "Description"), _rows(fields))


def _rows(fields: Fields, prefix: str = "") -> Iterator[tuple[str, str, str]]:
    for name, field in fields.items():
        yield f"`{prefix}{name}`", "; ".join(_constraints(field)), field.description
        yield from _rows(field.fields, f"{prefix}{name}{'[]' if field.is_list else ''}.")


def _constraints(field: Field) -> Iterator[str]:
    yield f"{field.type_name}: {codes(field.choices)}" if field.choices else field.type_name
    if field.minimum is not None and field.maximum is not None:
        yield f"{field.minimum} to {field.maximum}"
    if field.default is not None:
        yield f"default `{json.dumps(field.default)}`"
    elif field.is_optional:
        yield "optional"
