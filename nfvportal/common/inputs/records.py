"""Reads and writes dataclasses as JSON, so that a sender and its receiver share one definition.

Each field is ``Annotated`` with its reader, ``(path, value) -> checked value``, and if needed with ``Key`` or ``OMIT``.
A field without a default is required. Unknown keys are ignored, because a newer sender may add some. A method
``check`` may compare the fields with each other; like a reader, it raises ``InvalidInputError``.
"""

import contextlib
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import MISSING, fields, is_dataclass
from enum import StrEnum
from functools import cache, partial
from ipaddress import ip_address, ip_network
from typing import Any, Final, NamedTuple, TypeVar, get_type_hints

from nfvportal.common.checks import choice_of, list_of, number_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import name_of

T = TypeVar("T")
Reader = Callable[[str, object], Any]
OMIT: Final = "not written while it has its default"
_OCTET: Final = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_IPV4: Final = re.compile(rf"{_OCTET}(?:\.{_OCTET}){{3}}")
_EXAMPLES: Final = {
    "address": {4: "192.0.2.1", 6: "2001:db8::1"},
    "prefix": {4: "10.1.1.0/24", 6: "2001:db8:1::/64"},
}


class Key(NamedTuple):
    """A field's name in JSON, if it differs."""

    name: str


class _Field(NamedTuple):
    name: str
    key: str
    read: Reader
    default: object
    is_omitted: bool


def read_record(kind: type[T], path: str, value: object, **given: object) -> T:
    """Return a checked record. ``given`` fields are taken as they are.

    Raises:
        InvalidInputError: names the field below ``path``, and its limit.
    """
    item, dot = object_of(path, value), f"{path}." if path else ""
    values = {
        field.name: field.read(dot + field.key, item.get(field.key))
        for field in _fields(kind)
        if field.name not in given and (field.key in item or field.default is MISSING)
    }
    made = kind(**values, **given)
    if check := getattr(made, "check", None):
        try:
            check()
        except InvalidInputError as error:
            raise InvalidInputError(dot + error.field, error.limit) from None
    return made


# Named, because building a union takes longer than the test, which runs for each value.
_SCALAR, _SEQUENCE = str | int | float | None, tuple | list


def write_record(record: object) -> dict[str, Any]:
    """Return a record as JSON values. A value with a method ``to_json`` writes itself."""
    return {
        field.key: _written(value)
        for field in _fields(type(record))
        if (value := getattr(record, field.name)) != field.default or not field.is_omitted
    }


def _written(value: Any) -> Any:
    if isinstance(value, _SCALAR):
        return value
    if hasattr(value, "to_json"):
        return value.to_json()
    if isinstance(value, _SEQUENCE):
        return list(map(_written, value))
    if is_dataclass(value):
        return write_record(value)
    if isinstance(value, Mapping):
        return {str(key): _written(each) for key, each in value.items()}
    return value.hex() if isinstance(value, bytes) else sorted(value)


def _read_fields(kind: Any) -> tuple[_Field, ...]:
    hints, found = get_type_hints(kind, include_extras=True), []
    for field in fields(kind):
        read, *options = hints[field.name].__metadata__
        key = next((each.name for each in options if isinstance(each, Key)), field.name)
        default = field.default if field.default_factory is MISSING else field.default_factory()
        found.append(_Field(field.name, key, read, default, OMIT in options))
    return tuple(found)


_fields: Callable[[type], tuple[_Field, ...]] = cache(_read_fields)


def record(kind: type) -> Reader:
    """Return the reader of a nested record."""
    return partial(read_record, kind)


def items(read: Reader, least: int, most: int, collect: Callable[[Iterable[Any]], Any] = tuple) -> Reader:
    """Return the reader of a list."""
    return lambda path, value: collect(
        read(f"{path}[{at}]", item) for at, item in enumerate(list_of(path, value, least, most))
    )


def table(read_key: Reader, read: Reader) -> Reader:
    """Return the reader of an object whose keys are data."""
    return lambda path, value: {
        read_key(f"{path}.{key}", key): read(f"{path}.{key}", item)
        for key, item in object_of(path, value).items()
    }


def optional(read: Reader, default: object = None) -> Reader:
    """Return a reader that also accepts ``null``."""
    return lambda path, value: default if value is None else read(path, value)


def text(most: int, least: int = 0) -> Reader:
    """Return the reader of any text."""
    return lambda path, value: text_of(path, value, most, least)


def member(kind: type[StrEnum]) -> Reader:
    """Return the reader of an enumeration's member."""
    return lambda path, value: kind(choice_of(path, value, kind))


def whole(low: int, high: int) -> Reader:
    """Return the reader of a whole number."""
    return partial(whole_of, low=low, high=high)


def number(low: float, high: float) -> Reader:
    """Return the reader of a number."""
    return partial(number_of, low=low, high=high)


def choice(*words: str) -> Reader:
    """Return the reader of one of some words."""
    return partial(choice_of, choices=words)


def or_empty(read: Reader) -> Reader:
    """Return a reader that also accepts empty text, and ``null`` for it."""
    return lambda path, value: "" if value in ("", None) else read(path, value)


def pattern(expression: re.Pattern[str], what: str) -> Reader:
    """Return the reader of text that matches an expression."""

    def read(path: str, value: object) -> str:
        if not isinstance(value, str) or not expression.fullmatch(value):
            raise InvalidInputError(path, f"must be {what}")
        return value

    return read


def word(most: int) -> Reader:
    """Return the reader of a name."""
    return partial(name_of, most=most)


def address(*versions: int) -> Reader:
    """Return the reader of an IP address, which gets its canonical form."""
    return partial(_ip_value, ip_address, "address", versions)


def prefix(*versions: int) -> Reader:
    """Return the reader of an IP prefix, which gets its canonical form."""
    return partial(_ip_value, ip_network, "prefix", versions)


def is_plain_ipv4(value: object) -> bool:
    """Whether it is an IPv4 address in its canonical form. Parsing it would take ten times as long.

    >>> [is_plain_ipv4(each) for each in ("192.0.2.255", "192.0.2.256", "192.0.02.1", "192.0.2", 7)]
    [True, False, False, False, False]
    """
    return isinstance(value, str) and _IPV4.fullmatch(value) is not None


def _ip_value(
    parse: Callable[[str], Any], noun: str, versions: Iterable[int], path: str, value: object
) -> str:
    if parse is ip_address and 4 in versions and is_plain_ipv4(value):
        return str(value)
    with contextlib.suppress(ValueError):
        if isinstance(value, str) and "%" not in value and (parsed := parse(value)).version in versions:
            return str(parsed)
    choices = (f"an IPv{each} {noun} like {_EXAMPLES[noun][each]}" for each in versions)
    raise InvalidInputError(path, f"must be {' or '.join(choices)}")
