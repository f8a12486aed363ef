"""Derives form fields from the serializer of a section."""

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from django import forms
from django.utils.text import capfirst
from rest_framework import serializers
from rest_framework.fields import empty

from nfvportal.common.inputs.notations import list_items
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.config.masks import is_mask
from nfvportal.portal.config.section import Data, Section
from nfvportal.portal.inventory.guided_form import port_input
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.web.pages import widgets
from nfvportal.portal.web.pages.fields import RateField
from nfvportal.portal.web.pages.json_field import StrictJSONField
from nfvportal.portal.web.rest.typed import model_default

MAX_CHOICES: Final = 300
# By the end of a field's name.
UNITS: Final = {
    "bps": "Mbit/s",
    "ms": "ms",
    "us": "µs",
    "s": "s",
    "minutes": "minutes",
    "h": "hours",
    "gb": "GB",
    "percent": "%",
    "ratio": "%",
    "pps": "packets/s",
}
_WORDS: Final = {
    "src": "source",
    "dst": "destination",
    "proto": "protocol",
    **{word.lower(): word for word in ("DSCP", "LAN", "MPTCP", "SCV", "URL", "WAN")},
}
_TEXTS: Final = (serializers.CharField, serializers.ChoiceField, serializers.RelatedField)


def unit_of(name: str) -> str:
    """Return the unit in which a form reads a bare number."""
    return "" if "_per_" in name else UNITS.get(name.rpartition("_")[2], "")


def label_of(section: Section, name: str) -> str:
    """Return what pages call a field, without its unit."""
    label = section.labels.get(name) or str(getattr(section.fields.get(name), "label", None) or name)
    return str(capfirst(_plain(name, label)))


def words_of(name: str) -> str:
    """Return what pages call a key within a field's value, without its unit.

    >>> words_of("dst_port"), words_of("is_default"), words_of("mean_us"), words_of("dscp")
    ('destination port', 'default', 'mean', 'DSCP')
    """
    return _plain(name, name.replace("_", " "))


def _plain(name: str, label: str) -> str:
    if unit := unit_of(name):
        label = re.sub(rf" \(.*\)$|,? {name.rpartition('_')[2]}$|, {unit}$", "", label)
    label = re.sub(r"^[Ii]s ", "", label)
    return re.sub(r"\w+", lambda word: _WORDS.get(word[0].lower(), word[0]), label)


def default_of(field: Any) -> Any:
    """Return the value of a field that a new object omits."""
    if field.default is empty:
        return model_default(field)
    return field.default() if callable(field.default) else field.default


def form_fields(section: Section, names: Sequence[str], data: Data) -> dict[str, forms.Field]:
    """Return the form fields of an object with some values. None is required."""
    own, found = section.form_fields(data), {}
    for name in names:
        source = section.fields[name]
        found[name] = field = own.get(name) or _derived(section, name, source, data)
        field.label = label_of(section, name) + (f" ({unit_of(name)})" if unit_of(name) else "")
        field.required = False
        if field.initial is None:
            field.initial = default_of(source)
        if not field.help_text and not isinstance(field, widgets.RowsField | widgets.ChoicesField):
            field.help_text = re.sub(r'\["|"\]|["`]| in bit/s', "", str(source.help_text or "")).replace(
                "Null:", "Empty:"
            )
        if isinstance(field, widgets.SecretField) and data.get(name):
            field.help_text = f"{field.help_text} Leave it empty to keep the stored one."
        if isinstance(field, widgets.ChoicesField):
            known = dict(field.widget.choices)
            field.choices = known | {each: each for each in data.get(name) or () if each not in known}
    return found


def field_value(source: Any, cleaned: Any) -> Any:
    """Return a form field's result as its serializer field reads it."""
    return None if cleaned == "" and (source.allow_null or not isinstance(source, _TEXTS)) else cleaned


def _derived(section: Section, name: str, field: Any, data: Data) -> forms.Field:
    value = data.get(name, default_of(field))
    is_long = field.style.get("base_template") == "textarea.html" or "\n" in str(value)
    if name in section.secrets or is_mask(value):
        return widgets.SecretField(strip=False)
    if isinstance(field, serializers.BooleanField) and not field.allow_null:
        return forms.BooleanField()
    if isinstance(
        field,
        serializers.Serializer
        | serializers.ListSerializer
        | serializers.ListField
        | serializers.ManyRelatedField
        | serializers.DictField
        | serializers.JSONField
        | serializers.MultipleChoiceField,
    ):
        return _collection(section, field, value)
    if name.endswith("_bps"):
        return RateField(unit_bps=10**6)
    if name.endswith("_ratio"):
        return widgets.PercentField()
    if isinstance(field, serializers.DateTimeField):
        return widgets.MomentField()
    if name in section.port_fields:
        return widgets.TextField(widget=port_input(data.get(section.device_field, "")))
    if (choices := _choices(section, field)) is not None:
        shown = "" if value is None else str(value)
        is_optional = field.allow_null or (getattr(field, "allow_blank", False) and not default_of(field))
        choices = ({"": "–"} if is_optional or not shown else {}) | choices
        return widgets.TextField(
            widget=forms.Select(choices=list((choices | {shown: choices.get(shown, shown)}).items()))
        )
    return widgets.TextField(widget=forms.Textarea({"rows": 3, "spellcheck": "false"}) if is_long else None)


def _collection(section: Section, field: Any, value: Any) -> forms.Field:
    child = getattr(field, "child", None) or getattr(field, "child_relation", field)
    if isinstance(field, serializers.DictField):
        is_text = isinstance(child, serializers.CharField)
        return (
            widgets.MappingField(widgets.Input("Name"), widgets.Input("Value"))
            if is_text
            else StrictJSONField()
        )
    if isinstance(field, serializers.Serializer) or (
        isinstance(field, serializers.JSONField) and not isinstance(value, list)
    ):
        return StrictJSONField()
    if isinstance(child, serializers.Serializer):
        return _rows(
            section, {name: each for name, each in child.fields.items() if not each.read_only}, value or ()
        )
    if choices := _choices(section, child):
        return widgets.ChoicesField(choices)
    if not all(isinstance(each, str) for each in value or ()):
        return StrictJSONField()
    if all(list_items(each) == [each] for each in value or ()):
        return widgets.ListField()
    return widgets.RowsField(widgets.Input("Value"))


def _rows(section: Section, fields: Data, items: Sequence[Data]) -> forms.Field:
    """Return rows for a list of flat objects."""
    if any(isinstance(value, list | dict) for item in items for value in item.values()):
        return StrictJSONField()
    return widgets.RowsField(
        *(widgets.Input(field.label, _choices(section, field) or ()) for field in fields.values()),
        split=lambda item: cells_of(item, fields),
        join=lambda cells: {
            name: cell or None
            for (name, field), cell in zip(fields.items(), cells, strict=True)
            if cell or field.allow_null
        },
    )


def cells_of(item: Any, names: Iterable[str]) -> list[str]:
    """Return some fields of an object as text."""
    if not isinstance(item, dict):
        return [str(item)]
    return ["" if item.get(name) is None else str(item[name]) for name in names]


def _choices(section: Section, field: Any) -> dict[str, str] | None:
    """Return ``None`` if a field is no choice, or has too many."""
    if isinstance(field, serializers.BooleanField):
        return {"True": "yes", "False": "no"}
    if isinstance(field, serializers.ChoiceField):
        return {str(key): str(label) for key, label in field.choices.items()}
    if isinstance(field, serializers.RelatedField) and (rows := field.get_queryset()) is not None:
        paths = {Site: ["pk"], Device: ["site"]}.get(rows.model, [])
        found = list(within_sites(rows, section.actor, *paths)[: MAX_CHOICES + 1])
        if len(found) <= MAX_CHOICES:
            return widgets.labelled(str(field.to_representation(row)) for row in found)
    return None
