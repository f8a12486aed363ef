"""The weekly times at which a zone rule applies. They follow the wall clock, also when it is put forward or back."""

import re
from collections.abc import Iterator
from datetime import datetime
from itertools import groupby
from typing import Final, NamedTuple

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted

DAY_MINUTES: Final = 24 * 60
WEEK_MINUTES: Final = 7 * DAY_MINUTES
MAX_WINDOWS: Final = 14
_DAYS: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_EVERY_DAY: Final = tuple(range(7))
_SEVERAL: Final = {"daily": "mon-sun", "weekdays": "mon-fri", "weekends": "sat-sun"}
_TIMES: Final = re.compile(r"([0-9]{1,2})(?::([0-5][0-9]))?-([0-9]{1,2})(?::([0-5][0-9]))?")


class Window(NamedTuple):
    """``days`` count from Monday. A window that does not end after its start ends on the next day."""

    days: tuple[int, ...]
    start_minute: int = 0
    end_minute: int = DAY_MINUTES

    def __str__(self) -> str:
        times = "-".join(f"{each // 60:02}:{each % 60:02}" for each in (self.start_minute, self.end_minute))
        return f"{_days_text(self.days)} {times}"


# Empty: always.
Schedule = tuple[Window, ...]


def schedule_text(schedule: Schedule) -> str:
    """Return the text that ``parse_schedule`` reads."""
    return ", ".join(map(str, schedule))


def parse_schedule(field: str, text: str) -> Schedule:
    """Return the windows of days and times. Without days, a time is for those before it, or else for every day.

    Raises:
        InvalidInputError: names the word.

    >>> schedule_text(parse_schedule("", "Mon-Fri 8:00 - 12:00, 14-18, Saturday"))
    'mon-fri 08:00-12:00, mon-fri 14:00-18:00, sat 00:00-24:00'
    """
    windows, days = list[Window](), set[int]()
    for word in re.sub(r" ?[-–] ?", "-", " ".join(text.lower().replace(",", " ").split())).split():
        if word[0].isdigit():
            earlier = windows[-1].days if windows else _EVERY_DAY
            windows.append(Window(tuple(sorted(days)) or earlier, *_times(field, word)))
            days.clear()
        else:
            days.update(_days(field, word))
    if days:
        windows.append(Window(tuple(sorted(days))))
    if not 1 <= len(windows) <= MAX_WINDOWS:
        raise InvalidInputError(field, f"a schedule needs 1 to {MAX_WINDOWS} times, like mon-fri 08:00-18:00")
    return tuple(windows)


def minutes_of(schedule: Schedule) -> Iterator[range]:
    """Yield the minutes of the week in which it applies."""
    for days, start_minute, end_minute in schedule or [Window(_EVERY_DAY)]:
        for day in days:
            end = (day + (end_minute <= start_minute)) * DAY_MINUTES + end_minute
            yield range(day * DAY_MINUTES + start_minute, min(end, WEEK_MINUTES))
            if end > WEEK_MINUTES:
                yield range(end - WEEK_MINUTES)


def applies_at(schedule: Schedule, local: datetime) -> bool:
    """Whether a local time is within a schedule."""
    minute = local.weekday() * DAY_MINUTES + local.hour * 60 + local.minute
    return any(minute in each for each in minutes_of(schedule))


def _times(field: str, word: str) -> tuple[int, int]:
    if found := _TIMES.fullmatch(word):
        start, end = (60 * int(found[at]) + int(found[at + 1] or 0) for at in (1, 3))
        if start < DAY_MINUTES and end <= DAY_MINUTES and (start != end or not start):
            return start, end or DAY_MINUTES
    raise InvalidInputError(
        field, f"{quoted(word)} must be two different times of 24 hours, like 22:00-06:00"
    )


def _days(field: str, word: str) -> list[int]:
    ends = [
        next((at for at, day in enumerate(_DAYS) if len(each) >= 2 and day.startswith(each)), -1)
        for each in _SEVERAL.get(word, word).split("-", 1)
    ]
    if -1 in ends:
        raise InvalidInputError(field, f"{quoted(word)} must be days or times, like mon-fri 08:00-18:00")
    return [(ends[0] + step) % 7 for step in range((ends[-1] - ends[0]) % 7 + 1)]


def _days_text(days: tuple[int, ...]) -> str:
    if days == _EVERY_DAY:
        return "daily"
    runs = ([_DAYS[day][:3] for day in run] for _, run in groupby(days, lambda day: day - days.index(day)))
    return ",".join(run[0] if len(run) == 1 else f"{run[0]}-{run[-1]}" for run in runs)
