"""REST fields for rates, ports and MAC addresses. Each also accepts the forms that users type."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from rest_framework import serializers

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import MAX_PORT, parse_mac, parse_port, parse_rate


@contextmanager
def as_validation_error() -> Iterator[None]:
    """Turn an ``InvalidInputError`` into the error that a serializer reports at its field."""
    try:
        yield
    except InvalidInputError as error:
        raise serializers.ValidationError(
            {error.field: [error.limit]} if error.field else error.limit
        ) from error


class RateField(serializers.IntegerField):
    """A rate in bit/s: a number, or text with a unit such as ``50 Mbit/s``."""

    def to_internal_value(self, data: Any) -> int:
        """Return bit/s."""
        with as_validation_error():
            return parse_rate("", data) if isinstance(data, str) else super().to_internal_value(data)


class PortField(serializers.IntegerField):
    """One TCP or UDP port."""

    def __init__(self, *, min_value: int = 1, max_value: int = MAX_PORT, **kwargs: Any) -> None:
        super().__init__(min_value=min_value, max_value=max_value, **kwargs)
        self._range = min_value, max_value

    def to_internal_value(self, data: Any) -> int:
        """Return the port."""
        with as_validation_error():
            return (
                parse_port("", data, *self._range)
                if isinstance(data, str)
                else super().to_internal_value(data)
            )


class MacField(serializers.CharField):
    """A MAC address in any common notation."""

    def to_internal_value(self, data: Any) -> str:
        """Return the address in lower case with colons."""
        with as_validation_error():
            return parse_mac("", data)
