"""``nf-types.md``: the catalogue of network functions, and the parameters of those that run."""

import json
from collections.abc import Iterator
from typing import Final

from apps.chains.engine.catalogue import HAZARDS, NfType
from apps.chains.engine.nfs.parameters import PARAMETERS, REQUIRED, Parameter
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.nfs.shipped import shipped_types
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
        yield table(
            ("Parameter", "Values", "Default", "Meaning"),
            [(f"`{name}`", *texts) for name, *texts in _parameters(entry)],
        )


def _origin(entry: NfType) -> str:
    return "built-in" if entry.implementation in MAKERS else "third-party"


def _parameters(entry: NfType) -> Iterator[Parameter]:
    if entry.implementation in PARAMETERS:
        yield from PARAMETERS[entry.implementation]
        return
    for name, schema in entry.parameters.get("properties", {}).items():
        default = REQUIRED if name in entry.parameters.get("required", ()) else "none"
        default = f"`{json.dumps(schema['default'])}`" if "default" in schema else default
        yield Parameter(name, _values(schema), default, schema.get("description") or schema["title"])


def _values(schema: Schema) -> str:
    if "enum" in schema:
        return codes(schema["enum"])
    if "items" in schema:
        return f"list; each: {_values(schema['items'])}"
    if "maxLength" in schema:
        return f"up to {schema['maxLength']} characters"
    if "minimum" in schema and "maximum" in schema:
        return f"{schema['minimum']} to {schema['maximum']}"
    return str(schema.get("format", schema["type"]))


def _profile(entry: NfType) -> str:
    """Return what the type does to packets, which decides what may run in parallel with it."""
    written = sorted(field.name.lower() for field in entry.profile.writes)
    writes = f"Modifies {codes(written)}." if written else "Does not modify packets."
    return f"{entry.title}. {writes} {'May drop' if entry.profile.drops else 'Never drops'} packets."
