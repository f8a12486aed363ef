"""The JSON Schema of configuration documents, derived from the sections' serializers."""

import inspect
from collections.abc import Mapping
from typing import Any, Final

from rest_framework import serializers

from nfvportal.common.inputs.quantities import has_unit
from nfvportal.portal.config.bundle import VERSION
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.section import Data, Section, SystemActor
from nfvportal.portal.web.rest.typed import model_default

SECRET_SCHEMA: Final = {"$ref": "#/$defs/secret"}
_TYPES: Final[tuple[tuple[Any, Data], ...]] = (
    (serializers.BooleanField, {"type": "boolean"}),
    (serializers.IntegerField, {"type": "integer"}),
    (serializers.FloatField, {"type": "number"}),
    (serializers.DecimalField, {"type": ["number", "string"]}),
    (serializers.DateTimeField, {"type": "string", "format": "date-time"}),
    ((serializers.CharField, serializers.RelatedField), {"type": "string"}),
    (serializers.DictField, {"type": "object"}),
)


def config_schema() -> Data:
    """Return the schema for the core and the enabled apps. It needs no database."""
    sections = {
        section.name: {
            "description": " ".join((inspect.getdoc(section) or "").partition("\n\n")[0].split()),
            "type": "array",
            "items": section.schema() or object_schema(section),
        }
        for section in sections_for(SystemActor(""))
    }
    secret = {
        "description": "A reference to a secret: an environment variable, or a file relative to this one.",
        "type": "object",
        "properties": {"env": {"type": "string"}, "file": {"type": "string"}},
        "additionalProperties": False,
        "minProperties": 1,
        "maxProperties": 1,
    }
    secrets = {
        "description": "Values of secret references, by variable name or path. Keep them out of version control.",
        "type": "object",
        "additionalProperties": {"type": "string"},
    }
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "nfvportal configuration",
        "type": "object",
        "properties": {
            "$schema": {"type": "string"},
            "version": {"const": VERSION},
            **sections,
            "secrets": secrets,
        },
        "patternProperties": {"^x-": {"description": "Ignored; a place for YAML anchors."}},
        "additionalProperties": False,
        "$defs": {"secret": secret},
    }


def object_schema(section: Section) -> Data:
    """Return the schema of one object. Only its key is required, because omitted fields keep their values."""
    schema = _mapping_schema(section.fields)
    for name, field in section.fields.items():
        if section.is_secret((name,)):
            schema["properties"][name] = {**SECRET_SCHEMA, **_description(field)}
    return {**schema, "required": [name for name in section.key if not section.fields[name].allow_null]}


def field_schema(field: Any) -> Data:
    """Return the schema of a serializer field's values."""
    schema = _value_schema(field)
    types = [schema["type"]] if isinstance(schema.get("type"), str) else list(schema.get("type", ()))
    if types and (str(field.field_name).endswith("_bps") or has_unit(str(field.field_name))):
        types.append("string")  # with a unit, such as 50 Mbit/s
    if field.allow_null:
        types += ["null"] if types else []
        schema.get("enum", []).append(None)
    if len(types) > 1:
        schema["type"] = list(dict.fromkeys(types))
    return {**schema, **_description(field)}


def _description(field: Any) -> Data:
    return {"description": str(field.help_text)} if field.help_text else {}


def _mapping_schema(fields: Mapping[str, Any]) -> Data:
    properties = {name: field_schema(field) for name, field in fields.items() if not field.read_only}
    return {"type": "object", "properties": properties, "additionalProperties": False}


def _value_schema(field: Any) -> Data:
    if isinstance(field, serializers.Serializer):
        return _mapping_schema(field.fields)
    if isinstance(field, serializers.ListSerializer | serializers.ListField):
        return {"type": "array", "items": field_schema(field.child)}
    if isinstance(field, serializers.ManyRelatedField):
        return {"type": "array", "items": {"type": "string"}}
    if isinstance(field, serializers.MultipleChoiceField):
        return {"type": "array", "items": {"enum": list(field.choices)}}
    if isinstance(field, serializers.ChoiceField):
        return {"enum": [*field.choices, *([""] if field.allow_blank and "" not in field.choices else [])]}
    if isinstance(field, serializers.JSONField):
        return _json_schema(field)
    schema = next((dict(shape) for kind, shape in _TYPES if isinstance(field, kind)), {})
    for attribute, keyword in (
        ("min_value", "minimum"),
        ("max_value", "maximum"),
        ("max_length", "maxLength"),
    ):
        if isinstance(limit := getattr(field, attribute, None), int | float):
            schema[keyword] = limit
    return schema


def _json_schema(field: Any) -> Data:
    """Return the type of a model's JSON column, judged by its default."""
    default = model_default(field)
    return (
        {"type": "array"}
        if isinstance(default, list)
        else {"type": "object"}
        if isinstance(default, dict)
        else {}
    )
