"""Values as people type them, for the fields of every serializer. Pages, REST and files all pass through here.

A value that could be meant as it stands is never changed, so free text stays text.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from django.core.exceptions import ValidationError
from django.db.models import Expression
from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.notations import is_address, list_items, with_prefix_length
from nfvportal.common.inputs.quantities import has_unit, parse_quantity
from nfvportal.common.inputs.values import parse_decimal

_ADDRESS_FIELD: Final = re.compile("address|prefix|subnet|network")
_NUMBERS: Final = (serializers.IntegerField, serializers.FloatField, serializers.DecimalField)
MAX_ITEMS: Final = 10_000  # of a list whose field names no limit
MAX_ERRORS: Final = 100  # of one request
_MAX_LIST_CHARS: Final = 50 * MAX_ITEMS


def typed_data(fields: Mapping[str, Any], data: Mapping[str, Any]) -> dict[str, Any]:
    """Return a request body in the notation that its fields read.

    Raises:
        InvalidInputError: a number has a unit that does not fit its field, or a list is too long.
    """
    return {name: _typed(name, fields[name], value) for name, value in data.items()}


def model_default(field: Any) -> Any:
    """Return the default of the column behind a field; ``None`` if there is none."""
    meta = getattr(field.parent, "Meta", None)
    models = (getattr(meta, name, None) for name in ("model", "shown_model"))
    columns = [each for model in models if model for each in model._meta.fields]
    default = next((each.get_default() for each in columns if each.name == field.source), None)
    return None if isinstance(default, Expression) else default


def _typed(name: str, field: Any, value: Any) -> Any:
    if isinstance(field, serializers.ListField | serializers.ManyRelatedField | serializers.ListSerializer):
        _check_length(name, field, value)
    if isinstance(field, serializers.ListField | serializers.ManyRelatedField) or (
        isinstance(field, serializers.JSONField) and isinstance(model_default(field), list)
    ):
        return _list(name, field, value)
    if value is None or (isinstance(value, str) and not value.strip()):
        return _empty(field, value)
    if not isinstance(value, str):
        return value
    if isinstance(field, serializers.ChoiceField) and value not in field.choices:
        found = [key for key, label in field.choices.items() if _word(value) in (_word(key), _word(label))]
        return found[0] if len(found) == 1 else value
    if isinstance(field, _NUMBERS) and has_unit(name) and re.search(r"[0-9] ?[^\d\s.]+$", value):
        return parse_quantity(name, value)
    if isinstance(field, _NUMBERS[1:]) and "," in value:
        return str(parse_decimal(name, value))
    return with_prefix_length(value) if _ADDRESS_FIELD.search(name) else value


def _empty(field: Any, value: str | None) -> str | None:
    """Return "none" as a field writes it. Lists are exempt: an empty one often means "all"."""
    if getattr(field, "allow_blank", False):
        return "" if value is None and not field.allow_null else value
    return None if field.allow_null else value


def _check_length(name: str, field: Any, value: Any) -> None:
    """REST framework counts the items of a list only after it has validated each."""
    if not isinstance(value, list):
        return
    most = getattr(field, "max_length", None) or MAX_ITEMS
    may_have_comments = bool(value) and isinstance(value[0], str)
    if len(value) > (max(most, MAX_ITEMS) if may_have_comments else most):
        raise InvalidInputError(name, f"must have at most {most} items")


def _word(value: object) -> str:
    return re.sub(r"[\s_-]+", " ", str(value)).strip().casefold()


def _list(name: str, field: Any, value: Any) -> Any:
    """Split the items and drop comments, if they are addresses, or if the field accepts them only so."""
    texts = [value] if isinstance(value, str) else value
    if not texts or not isinstance(texts, list) or not all(isinstance(each, str) and each for each in texts):
        return value
    if len(texts) > MAX_ITEMS or sum(map(len, texts)) > _MAX_LIST_CHARS:
        return value  # the field's own check refuses it, and names its limit
    items = [item for text in texts for item in list_items(re.sub(r"(?:^|\s)#.*", "", text))]
    if items and all(map(is_address, items)):
        return items
    if isinstance(field, serializers.ListField):
        items = [_typed(name, field.child, item) for item in items]
    lower = [item.lower() if isinstance(item, str) else item for item in items]
    if not items or value == items == lower:
        return value
    return next((each for each in (value, items, lower) if _is_accepted(field, each)), value)


def _is_accepted(field: Any, value: Any) -> bool:
    with suppress(serializers.ValidationError, ValidationError, InvalidInputError):
        field.run_validation(value)
        return True
    return False
