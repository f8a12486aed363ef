"""The network functions of a chain as lines of a diff, in the words of the editor."""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from apps.chains.formats.form_schema import form_schema
from apps.chains.models import NfType
from apps.chains.selectors import nf_type_data
from nfvportal.portal.config.changes.diffs import value_text
from nfvportal.portal.config.changes.fields import unit_of, words_of
from nfvportal.portal.config.section import Section
from nfvportal.sdk.nf_parameters import Schema

_OWN: Final[Schema] = {
    "properties": {
        "is_mptcp_aware": {"title": "Follows Multipath TCP connections"},
        "is_state_advisory": {"title": "Advisory state"},
        "service": {"title": "Service time"},
    }
}


def schemas_by_type() -> dict[str, Schema]:
    """Return the schema of each NF type's settings."""
    return {
        row.slug: form_schema(row.implementation, nf_type_data(row)["parameters"]) or {}
        for row in NfType.objects.all()
    }


def nf_lines(section: Section, nf: Mapping[str, Any], schemas: Mapping[str, Schema]) -> Iterator[str]:
    """Yield a line for each setting and each rule, so that a diff has only what differs. All start with the name."""
    own = {key: value for key, value in nf.items() if key not in ("name", "params") and value}
    for settings, schema in ((own, _OWN), (nf.get("params") or {}, schemas.get(nf["type"], {}))):
        for key, value, field in _settings(settings, schema):
            for each in value if isinstance(value, list) else [value]:
                text = _text(section, key, each, field.get("items", field))
                yield f"{nf.get('name') or nf['type']}, {_title(key, field)}: {text}"


def _settings(values: Mapping[str, Any], schema: Schema) -> Iterator[tuple[str, Any, Schema]]:
    """Yield the values in the order of the form, and then those that it does not know."""
    fields = schema.get("properties", {})
    for key in dict.fromkeys([*fields, *sorted(values)]):
        if key in values:
            yield key, values[key], fields.get(key, {})


def _title(key: str, field: Schema) -> str:
    title: str = field.get("title") or words_of(key)
    return title[0].lower() + title[1:] if title[1:2].islower() else title


def _text(section: Section, key: str, value: Any, field: Schema) -> str:
    if isinstance(value, dict) and "properties" in field:
        return "; ".join(
            f"{_title(name, one)} {_text(section, name, each, one)}"
            for name, each, one in _settings(value, field)
        )
    if isinstance(value, dict) and "additionalProperties" in field:
        return "; ".join(f"{name} {each}" for name, each in sorted(value.items()))
    unit = "" if unit_of(key) else field.get("x-unit", "")
    return f"{value_text(section, key, value)} {unit}".strip()
