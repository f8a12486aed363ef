"""When a maintenance window recurs."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Final
from zoneinfo import ZoneInfo

REPEATS: Final = [("daily", "daily"), ("weekly", "weekly"), ("monthly", "monthly, on the same weekday")]
PERIODS: Final = {"daily": timedelta(days=1), "weekly": timedelta(weeks=1), "monthly": timedelta(weeks=4)}


def occurrences(
    starts_at: datetime, ends_at: datetime, repeats: str, time_zone: str, since: datetime, until: datetime
) -> Iterator[tuple[datetime, datetime]]:
    """Yield start and end of each occurrence in a period.

    A monthly window that starts on a second Tuesday recurs on those. A fifth weekday stands for the last one.
    """
    first = starts_at.astimezone(ZoneInfo(time_zone or "UTC")) if repeats else starts_at
    step = PERIODS["daily" if repeats == "daily" else "weekly"]
    for number in count(max(0, (since - ends_at) // step - 1)) if repeats else [0]:
        local = first + number * step
        start = local.astimezone(UTC)
        if start > until:
            return
        if repeats == "monthly" and not _is_same_week(first, local):
            continue
        if (end := start + (ends_at - starts_at)) > since:
            yield start, end


def recurrence_text(starts_at: datetime, repeats: str, time_zone: str) -> str:
    """Return the rule of a recurring window, such as ``every second Tuesday of the month at 02:00 UTC``."""
    first = starts_at.astimezone(ZoneInfo(time_zone or "UTC"))
    week = ("first", "second", "third", "fourth", "last")[(first.day - 1) // 7]
    days = {"daily": "day", "weekly": f"{first:%A}", "monthly": f"{week} {first:%A} of the month"}
    return f"every {days[repeats]} at {first:%H:%M} {first.tzinfo}"


def _is_same_week(first: datetime, day: datetime) -> bool:
    if first.day > 28:
        return (day + timedelta(weeks=1)).month != day.month
    return (day.day - 1) // 7 == (first.day - 1) // 7
