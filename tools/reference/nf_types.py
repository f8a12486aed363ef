"""``nf-types.md``: the catalogue of network functions, and the parameters of those that run."""

import json
from collections.abc import Iterator
from typing import Final

from apps.chains.engine.catalogue import HAZARDS, NfType
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.nfs.shipped import shipped_types
from apps.chains.formats.form_schema import typed_schema
from nfvportal.sdk.nf_parameters import Schema
from tools.reference.markdown import codes, table

INTRO: Final = """\
Look up which network function (NF) types really run, and their parameters. Of the {total} types, **{running} run on a chain server**
and process packets. The other **{models} are models**: a chain that contains one can be planned, but not applied."""
MODELS: Final = "These have an action profile and a service time, but no code that processes packets."
PARAMETERS_INTRO: Final = """\
Set these in the chain editor, or under `params` in a [chain file](file-formats.md#chain-file). `rules[].src` is the key `src` of
each item in the list `rules`."""


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    types = shipped_types()
    running = [entry for entry in types.values() if entry.implementation]
    models = [entry for entry in types.values() if not entry.implementation]
    yield from ("# NF types", INTRO.format(total=len(types), running=len(running), models=len(models)))
    yield "## Types that run"
    yield table(
        ("Type", "Name", "Implementation", "Function"),
        [(f"[`{one.slug}`](#{one.slug})", one.title, _origin(one), one.description) for one in running],
    )
    yield from ("## Models for planning only", MODELS)
    yield table(
        ("Type", "Name", "Modelled function"),
        [(f"`{one.slug}`", one.title, one.description) for one in models],
    )
    yield from ("## Parameters", PARAMETERS_INTRO)
    for entry in running:
        yield from (f"### {entry.slug}", _profile(entry))
        if hazard := HAZARDS.get(entry.implementation):
            yield f"**This type is {hazard.label}:** {hazard.reason}."
        schema = typed_schema(entry.implementation, entry.parameters) or {}
        yield table(("Parameter", "Values", "Default", "Meaning"), list(_parameters(schema)))


def _origin(entry: NfType) -> str:
    return "built-in" if entry.implementation in MAKERS else "third-party"


def _parameters(parent: Schema, prefix: str = "") -> Iterator[tuple[str, str, str, str]]:
    for name, schema in parent.get("properties", {}).items():
        default = "required" if name in parent.get("required", ()) else schema.get("x-unset", "none")
        default = f"`{json.dumps(schema['default'])}`" if "default" in schema else default
        yield f"`{prefix}{name}`", _values(schema), default, schema.get("description") or schema["title"]
        yield from _parameters(schema.get("items", {}), f"{prefix}{name}[].")


def _values(schema: Schema) -> str:
    if "x-values" in schema:
        return str(schema["x-values"])
    if "enum" in schema:
        return codes(schema["enum"])
    if "items" in schema:
        size = f" of {_span(schema.get('minItems'), schema['maxItems'])}" if "maxItems" in schema else ""
        each = "" if "properties" in schema["items"] else f"; each: {_values(schema['items'])}"
        return f"list{size}{each}"
    if "maxLength" in schema:
        return f"{_span(schema.get('minLength'), schema['maxLength'])} characters"
    if "minimum" in schema and "maximum" in schema:
        return f"{schema['minimum']} to {schema['maximum']}"
    return "`true` or `false`" if schema["type"] == "boolean" else str(schema.get("format", schema["type"]))


def _span(least: int | None, most: int) -> str:
    return f"{least} to {most}" if least else f"up to {most}"


def _profile(entry: NfType) -> str:
    """Return what the type does to packets, which decides what may run in parallel with it."""
    written = sorted(field.name.lower() for field in entry.profile.writes)
    writes = f"Modifies {codes(written)}." if written else "Does not modify packets."
    return f"{entry.title}. {writes} {'May drop' if entry.profile.drops else 'Never drops'} packets."
