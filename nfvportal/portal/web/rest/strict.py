"""Input that we do not know is refused, not ignored."""

import math
from collections.abc import Iterable
from typing import Any, ClassVar

from django.db import models
from rest_framework import serializers
from rest_framework.request import Request

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.web.pages.fields import value_kind
from nfvportal.portal.web.rest.fields import MacField, PortField, RateField, as_validation_error
from nfvportal.portal.web.rest.typed import MAX_ERRORS, typed_data

PAGE_PARAMETERS = frozenset({"page_size", "cursor"})
BIGGEST_KEY = 2**63 - 1


class FiniteFloatField(serializers.FloatField):
    """A number that JSON can say; REST framework's takes the texts ``nan`` and ``inf``, and 1e999 for infinity."""

    def to_internal_value(self, data: Any) -> float:
        """Return the number; refuse what is none."""
        value = super().to_internal_value(data)
        if not math.isfinite(value):
            self.fail("invalid")
        return value


class StrictSerializerMixin:
    """Refuses unknown fields, and read-only ones, by name; who chose what is no choice hears which there are."""

    def get_fields(self) -> Any:
        """Return the fields."""
        fields = super().get_fields()  # type: ignore[misc]
        for field in fields.values():
            if isinstance(field, serializers.ChoiceField):
                choices = ", ".join(map(str, field.choices))
                field.error_messages["invalid_choice"] = f"must be one of {choices}"
        return fields

    def to_internal_value(self, data: Any) -> Any:
        """Check the names, then let the serializer check the values."""
        fields: dict[str, serializers.Field[Any, Any, Any, Any]] = self.fields  # type: ignore[attr-defined]
        if isinstance(data, dict) or hasattr(data, "keys"):
            known = {name for name, field in fields.items() if not field.read_only}
            unknown = sorted(set(data.keys()) - known)[:MAX_ERRORS]
            if unknown:
                message = f"is not a writable field; writable fields: {', '.join(sorted(known))}"
                raise serializers.ValidationError({str(name)[:64]: [message] for name in unknown})
        if type(data) is dict:  # not a form upload, whose fields may repeat
            with as_validation_error():
                data = typed_data(fields, data)
        return super().to_internal_value(data)  # type: ignore[misc]


class BoundedListSerializer(serializers.ListSerializer[Any]):
    """A list whose validation ends after ``MAX_ERRORS`` invalid items."""

    def to_internal_value(self, data: Any) -> Any:
        """Validate one list; as a field, this object validates many."""
        self._invalid_count = 0
        return super().to_internal_value(data)

    def run_child_validation(self, data: Any) -> Any:
        """Validate an item, unless the list has enough errors already."""
        if self._invalid_count >= MAX_ERRORS:
            return None
        try:
            return super().run_child_validation(data)
        except serializers.ValidationError:
            self._invalid_count += 1
            raise


class StrictSerializer(StrictSerializerMixin, serializers.Serializer[Any]):
    """A plain serializer that refuses unknown fields."""

    class Meta:
        list_serializer_class = BoundedListSerializer


class StrictModelSerializer(StrictSerializerMixin, serializers.ModelSerializer[Any]):
    """A model serializer that refuses unknown fields.

    ``Meta.fields`` may also name columns of ``Meta.shown_model``. The subclass reads and writes those itself.
    """

    serializer_field_mapping: ClassVar[Any] = {
        **serializers.ModelSerializer.serializer_field_mapping,
        models.FloatField: FiniteFloatField,
    }

    def build_unknown_field(self, field_name: str, model_class: Any) -> Any:
        """Return the field for a column of ``Meta.shown_model``."""
        if shown := getattr(self.Meta, "shown_model", None):
            return self.build_standard_field(field_name, shown._meta.get_field(field_name))
        return super().build_unknown_field(field_name, model_class)

    def build_standard_field(self, field_name: str, model_field: Any) -> Any:
        """Use the fields for rates, ports and MAC addresses where a model field is named as one."""
        field_class, options = super().build_standard_field(field_name, model_field)
        kind = value_kind(model_field)
        return {"rate": RateField, "port": PortField, "mac": MacField}.get(kind, field_class), options


def check_filters(request: Request, known: Iterable[str], *, paged: bool = True) -> None:
    """Refuse query parameters that the view does not know.

    Raises:
        InvalidInputError: naming the first unknown parameter.
    """
    allowed = set(known) | (PAGE_PARAMETERS if paged else set())
    for name in request.query_params:
        if name not in allowed:
            choices = ", ".join(sorted(allowed)) or "none"
            raise InvalidInputError(name[:64], f"is not a known filter; known filters: {choices}")


def choice_filter(request: Request, name: str, choices: Iterable[str]) -> str:
    """Return a filter's value, empty when it is not given.

    Raises:
        InvalidInputError: it is not one of ``choices``.
    """
    value = request.query_params.get(name, "")
    allowed = list(choices)
    if value and value not in allowed:
        raise InvalidInputError(name, f"must be one of {', '.join(allowed)}")
    return value


def text_filter(request: Request, name: str, limit: int = 200) -> str:
    """Return a text filter's value, empty when it is not given.

    Raises:
        InvalidInputError: it is too long or holds NUL.
    """
    value = request.query_params.get(name, "")
    if len(value) > limit or "\x00" in value:
        raise InvalidInputError(name, f"must have at most {limit} characters and no NUL")
    return value


def whole_number(text: str, field: str, least: int, most: int) -> int:
    """Return the number that a text of digits says; what is checked is what is returned.

    Raises:
        InvalidInputError: it is none, or not from ``least`` to ``most``.
    """
    # No limit here has more digits, and Python refuses to read some thousand of them.
    value = int(text) if text.isascii() and text.isdigit() and len(text) <= 40 else None
    if value is None or not least <= value <= most:
        raise InvalidInputError(field, f"must be a whole number from {least} to {most}")
    return value


def whole_filter(request: Request, name: str, least: int = 1, most: int = BIGGEST_KEY) -> int | None:
    """Return a filter that is a whole number, e.g. the key of a row; ``None`` when it is not given.

    Raises:
        InvalidInputError: it is none, or not from ``least`` to ``most``.
    """
    text = request.query_params.get(name)
    return None if text is None else whole_number(text, name, least, most)


def number_filter(request: Request, name: str) -> float | None:
    """Return a number filter's value, ``None`` when it is not given.

    Raises:
        InvalidInputError: it is not a finite number.
    """
    text = request.query_params.get(name)
    if text is None:
        return None
    try:
        value = float(text)
    except ValueError as error:
        raise InvalidInputError(name, "must be a number") from error
    if not -1e15 < value < 1e15:
        raise InvalidInputError(name, "must be a finite number below 10^15")
    return value
