"""The names that REST and the pages give to the planner's fields."""

from collections.abc import Mapping
from typing import Any, Final

# TABLE: the planner's name -> the public one.
STANDARD_NAMES: Final = {
    "witness": "message",
    "replies_meet": "return_nfs",
    "refused": "rejected",
    "asked": "request",
}


def with_standard_names(data: Mapping[str, Any]) -> dict[str, Any]:
    """Return a plan or placement with the public names.

    >>> with_standard_names({"witness": "too slow", "best": {"replies_meet": []}})
    {'message': 'too slow', 'best': {'return_nfs': []}}
    """
    best = {"best": with_standard_names(data["best"])} if data.get("best") else {}
    return {STANDARD_NAMES.get(name, name): value for name, value in data.items()} | best
