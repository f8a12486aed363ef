"""The time range of a page or a REST request. ``templates/parts/time_range.html`` is its control."""

import time
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Period

PARAMETERS: Final = ("range", "since", "until")
PRESETS: Final = {"15m": 900, "1h": 3600, "6h": 21_600, "24h": 86_400, "7d": 7 * 86_400, "30d": 30 * 86_400}
DEFAULT: Final = "24h"
MAX_DAYS: Final = 400


def period_of(query: Mapping[str, Any]) -> Period:
    """Return the range from ``since`` to ``until``, or the preset ``range`` up to ``until``. That is now at the latest.

    Raises:
        InvalidInputError: names the parameter.
    """
    now_s, preset = time.time(), query.get("range") or DEFAULT
    if preset not in PRESETS:
        raise InvalidInputError("range", f"must be one of {', '.join(PRESETS)}")
    until_s = min(now_s, _moment_s("until", query["until"])) if query.get("until") else now_s
    since_s = _moment_s("since", query["since"]) if query.get("since") else until_s - PRESETS[preset]
    if since_s >= until_s:
        raise InvalidInputError("since", "must be in the past, and before the end of the range")
    if until_s - since_s > MAX_DAYS * 86_400:
        raise InvalidInputError("since", f"must be at most {MAX_DAYS} days before the end of the range")
    return Period(since_s, until_s)


def _moment_s(field: str, text: str) -> float:
    """Read Unix time, or ISO 8601, which is in UTC without an offset."""
    with suppress(ValueError, OverflowError):
        if text.replace(".", "", 1).isdigit():
            at_s = float(text)
        else:
            at = datetime.fromisoformat(text)
            at_s = (at if at.tzinfo else at.replace(tzinfo=UTC)).timestamp()
        if at_s >= 1e9:
            return at_s
    raise InvalidInputError(field, "must be a time such as 2027-01-31T14:30, or Unix time in seconds")
