"""Call the functions that apps name in their manifests. One that fails costs only its own part of the page."""

import logging
from collections.abc import Callable
from pkgutil import resolve_name
from typing import Any, TypeVar

from django.db import transaction

T = TypeVar("T")
logger = logging.getLogger(__name__)


def contribution(function: str, *arguments: Any, read: Callable[[Any], T]) -> T | None:
    """Call an app's function; return ``None``, and log the cause, if it fails.

    Args:
        function: its dotted name.
        read: checks and converts the result, so that a malformed one also counts as a failure.
    """
    try:
        with transaction.atomic():
            return read(resolve_name(function)(*arguments))
    except Exception:
        logger.exception("%s failed", function)
        return None


def expect(kind: type[T], value: object) -> T:
    """Return ``value``.

    Raises:
        TypeError: it is not a ``kind``.
    """
    if not isinstance(value, kind):
        raise TypeError(f"expected {kind.__name__}, got {type(value).__name__}")
    return value
