"""Values from people, files and devices, checked: who breaks a limit is told the field and what is allowed.

Each function takes the dotted path of the field and its value, raises ``InvalidInputError``, and returns the value with
its type. NaN is in no range, and true is no number.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, TypeVar

from nfvportal.common.errors import InvalidInputError

T = TypeVar("T")
# What Postgres cannot store.
_UNSTORABLE: Final = re.compile("[\x00\ud800-\udfff]")


def whole_of(field: str, value: object, low: int, high: int) -> int:
    """Return a whole number from ``low`` to ``high``."""
    if isinstance(value, bool) or not isinstance(value, int) or not low <= value <= high:
        raise InvalidInputError(field, f"must be a whole number from {low} to {high}")
    return value


def number_of(field: str, value: object, low: float, high: float) -> float:
    """Return a finite number from ``low`` to ``high``."""
    if isinstance(value, bool) or not isinstance(value, int | float) or not low <= value <= high:
        raise InvalidInputError(field, f"must be a number from {low:g} to {high:g}")
    return float(value)


def flag_of(field: str, value: object) -> bool:
    """Return true or false."""
    if not isinstance(value, bool):
        raise InvalidInputError(field, "must be true or false")
    return value


def text_of(field: str, value: object, most: int, least: int = 0) -> str:
    """Return text of ``least`` to ``most`` characters."""
    if not isinstance(value, str) or not least <= len(value) <= most or _UNSTORABLE.search(value):
        length = f"{least} to {most}" if least else f"at most {most}"
        raise InvalidInputError(field, f"must be text of {length} characters without NUL")
    return value


def choice_of(field: str, value: object, choices: Iterable[str]) -> str:
    """Return one of some words."""
    words = tuple(choices)
    if not isinstance(value, str) or value not in words:
        raise InvalidInputError(field, f"must be one of {', '.join(words)}")
    return value


def list_of(field: str, value: object, low: int, high: int, what: str = "items") -> list[Any]:
    """Return a list of ``low`` to ``high`` items."""
    if not isinstance(value, list) or not low <= len(value) <= high:
        raise InvalidInputError(field, f"must be a list of {low} to {high} {what}")
    return value


def object_of(field: str, value: object) -> Mapping[str, Any]:
    """Return an object with any fields."""
    if not isinstance(value, Mapping):
        raise InvalidInputError(field, "must be an object")
    return value


def nested_at_most(field: str, value: T, most: int) -> T:
    """Return a JSON value with at most ``most`` levels of lists and objects. It does not recurse."""
    level: list[Any] = [value]
    for _ in range(most):
        level = [
            child
            for parent in level
            if isinstance(parent, dict | list)
            for child in (parent.values() if isinstance(parent, dict) else parent)
            if isinstance(child, dict | list)
        ]
        if not level:
            return value
    raise InvalidInputError(field, f"must be nested at most {most} levels deep")


def fields_of(
    field: str, value: object, *, required: Iterable[str] = (), optional: Iterable[str] = ()
) -> dict[str, Any]:
    """Return an object that has all required fields and no unknown one."""
    dot = f"{field}." if field else ""
    row, required = object_of(field, value), tuple(required)
    known = (*required, *optional)
    for name in row:
        if name not in known:
            raise InvalidInputError(
                f"{dot}{str(name)[:64]}", f"is not a known field; known are {', '.join(known)}"
            )
    for name in required:
        if row.get(name) is None:
            raise InvalidInputError(f"{dot}{name}", "is required")
    return dict(row)
