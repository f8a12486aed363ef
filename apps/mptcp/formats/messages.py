"""The standard field name ``message`` for data that the engine and stored rows label ``words``."""

from typing import Any


def with_message(data: dict[str, Any]) -> dict[str, Any]:
    """Return the data with its deprecated ``words``, if any, repeated as ``message``."""
    return {**data, "message": data["words"]} if "words" in data else data
