"""The field ``window`` of a request."""

import re
from collections.abc import Mapping
from datetime import datetime
from functools import cache
from math import inf
from typing import Any, Final
from zoneinfo import ZoneInfo, available_timezones

from apps.slices.engine.windows import DAY_MIN, Window
from nfvportal.common.checks import choice_of, fields_of, list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted, split_list

DAYS: Final = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_DAY_NAMES: Final = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_DAY_GROUPS: Final = {"weekdays": "mon-fri", "weekend": "sat-sun", "weekends": "sat-sun", "daily": "mon-sun"}
_FIELDS: Final = ("starts_at", "ends_at", "days", "start_time", "end_time", "time_zone")


def window_parse(value: object) -> dict[str, Any]:
    """Return a checked window as JSON, or raise ``InvalidInputError``."""
    given = fields_of("window", value, optional=_FIELDS)
    data = {
        name: each if name == "days" else str(each) for name, each in given.items() if each not in (None, "")
    }
    if "days" in data:
        data["days"] = _days(data["days"])
    if "time_zone" in data:
        data["time_zone"] = _zone_name(data["time_zone"])
    window = window_of(data)
    if window.ends_s <= window.starts_s:
        raise InvalidInputError("window.ends_at", "must be after starts_at")
    return data


def _days(value: object) -> list[str]:
    """Return the days of ``Mon-Fri``, ``Saturday, Sunday`` or a list of such texts, in the order of the week."""
    days: set[int] = set()
    for item in [value] if isinstance(value, str) else list_of("window.days", value, 1, 7, "days"):
        text = re.sub(r" ?(?:[-–—]|\.\.|\bto\b) ?", "-", " ".join(str(item).lower().split()))
        for word in split_list(text):
            ends = _DAY_GROUPS.get(word, word).split("-", 1)
            first, last = _day(ends[0], item), _day(ends[-1], item)
            days.update((first + step) % 7 for step in range((last - first) % 7 + 1))
    return [DAYS[day] for day in sorted(days)]


def _day(word: str, given: object) -> int:
    for day, name in enumerate(_DAY_NAMES):
        if len(word) >= 2 and name.startswith(word):
            return day
    raise InvalidInputError("window.days", f"must be days such as mon-fri or sat, sun, not {quoted(given)}")


def _zone_name(text: str) -> str:
    """Return the name of a time zone in its standard case; an unknown name stays as it is."""
    return _zone_names().get(text.strip().lower(), text)


@cache
def _zone_names() -> Mapping[str, str]:
    return {name.lower(): name for name in available_timezones()}


def window_of(data: Mapping[str, Any]) -> Window:
    """Return the engine's form of a window."""
    try:
        zone = ZoneInfo(data.get("time_zone", "UTC"))
    except (KeyError, ValueError, OSError):
        raise InvalidInputError("window.time_zone", "must be a time zone such as Europe/Paris") from None
    days = list_of("window.days", data.get("days", list(DAYS)), 1, 7, "days")
    start_min, end_min = (_minute(name, data.get(name, "00:00")) for name in ("start_time", "end_time"))
    return Window(
        starts_s=_instant_s("starts_at", data["starts_at"], zone) if "starts_at" in data else 0,
        ends_s=_instant_s("ends_at", data["ends_at"], zone) if "ends_at" in data else inf,
        days=frozenset(DAYS.index(choice_of("window.days", day, DAYS)) for day in days),
        start_min=start_min,
        end_min=end_min if end_min > start_min else end_min + DAY_MIN,
        zone=zone.key,
    )


def _minute(name: str, text: str) -> int:
    if (name, text) == ("end_time", "24:00"):
        return DAY_MIN
    if found := re.fullmatch(r"([01]?[0-9]|2[0-3]):([0-5][0-9])(:00)?", text):
        return int(found[1]) * 60 + int(found[2])
    if found := re.fullmatch(r"(0?[1-9]|1[0-2])(?::([0-5][0-9]))?\s?([ap])m", text.lower()):
        return (int(found[1]) % 12 + (12 if found[3] == "p" else 0)) * 60 + int(found[2] or 0)
    raise InvalidInputError(f"window.{name}", 'must be a time of day such as "08:30"')


def _instant_s(name: str, text: str, zone: ZoneInfo) -> float:
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        raise InvalidInputError(
            f"window.{name}", "must be a date and time such as 2030-01-31T08:00"
        ) from None
    if not 2000 <= moment.year < 2200:
        raise InvalidInputError(f"window.{name}", "must be in the years 2000 to 2199")
    return moment.replace(tzinfo=moment.tzinfo or zone).timestamp()
