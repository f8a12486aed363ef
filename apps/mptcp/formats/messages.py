"""The field ``message`` for data that the engine and stored rows label ``words``."""

from typing import Any


def with_message(data: dict[str, Any]) -> dict[str, Any]:
    """Return the data with its ``words``, if any, as ``message``."""
    return {"message" if name == "words" else name: value for name, value in data.items()}
