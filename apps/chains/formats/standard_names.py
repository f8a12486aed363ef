"""Adds the standard names of deprecated JSON fields. Stored plans and placements hold only the deprecated ones."""

from collections.abc import Mapping
from typing import Any, Final

# TABLE: deprecated name -> standard name; see ``docs/reference/deprecations.md``.
STANDARD_NAMES: Final = {
    "witness": "message",
    "replies_meet": "return_nfs",
    "refused": "rejected",
    "asked": "request",
}


def with_standard_names(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return a plan or placement with each deprecated field repeated under its standard name.

    >>> with_standard_names({"witness": "too slow", "best": {"replies_meet": []}})
    {'witness': 'too slow', 'best': {'replies_meet': [], 'return_nfs': []}, 'message': 'too slow'}
    """
    best = {"best": with_standard_names(data["best"])} if data.get("best") else {}
    return {**data, **best, **{new: data[old] for old, new in STANDARD_NAMES.items() if old in data}}
