"""When a slice is in force, and the most that other slices hold at any such time."""

from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import lru_cache
from math import inf
from typing import Final, TypeVar
from zoneinfo import ZoneInfo

DAY_MIN: Final = 1440
EVERY_DAY: Final = frozenset(range(7))
# Contains a whole week without a clock change.
FORTNIGHT_S: Final = 16 * 86_400
# Contains every offset between two time zones.
YEAR_S: Final = 380 * 86_400
Period = tuple[float, float]
Key = TypeVar("Key", bound=Hashable)


@dataclass(frozen=True, slots=True)
class Window:
    """Weekly hours between two instants. Periods include their start, but not their end.

    Args:
        days: on which a period starts; Monday is 0.
        end_min: after local midnight of that day; above ``DAY_MIN`` for a period that ends on the next day.
    """

    starts_s: float = 0
    ends_s: float = inf
    days: frozenset[int] = EVERY_DAY
    start_min: int = 0
    end_min: int = DAY_MIN
    zone: str = "UTC"

    @property
    def is_weekly(self) -> bool:
        """Whether it closes at some time of the week."""
        return self.days != EVERY_DAY or self.end_min - self.start_min < DAY_MIN

    def periods(self, from_s: float, until_s: float) -> list[Period]:
        """Return the open periods, clipped to an interval."""
        low, high = max(from_s, self.starts_s), min(until_s, self.ends_s)
        if low >= high or not self.is_weekly:
            return _merged([(low, high)])
        first, last = (datetime.fromtimestamp(at_s, ZoneInfo(self.zone)).toordinal() for at_s in (low, high))
        return _merged(
            (
                max(low, _instant_s(self.zone, day, self.start_min)),
                min(high, _instant_s(self.zone, day, self.end_min)),
            )
            for day in range(first - 1, last + 1)
            if (day - 1) % 7 in self.days
        )

    def next_period(self, now_s: float) -> Period | None:
        """Return the rest of the current period, or else the next one; ``None`` if it never opens again."""
        until_s = max(now_s, self.starts_s) + FORTNIGHT_S if self.is_weekly else inf
        return next(iter(self.periods(now_s, until_s)), None)


def peak_loads(
    window: Window, loads: Sequence[tuple[Window, Mapping[Key, float]]], now_s: float
) -> dict[Key, float]:
    """Return the highest simultaneous load on each resource while ``window`` is open, from now on.

    The load repeats or falls until another window begins, so one cycle after each beginning is enough.
    """
    windows = [*(each for each, _ in loads), window]
    cycle_s = YEAR_S if len({each.zone for each in windows if each.is_weekly}) > 1 else FORTNIGHT_S
    beginnings = {max(now_s, window.starts_s, each.starts_s) for each in windows}
    spans = _merged((at_s, min(at_s + cycle_s, window.ends_s)) for at_s in beginnings)
    # At the same instant, ends sort before starts.
    edges = sorted(
        edge
        for index, each in enumerate(windows)
        for span in spans
        for start_s, end_s in each.periods(*span)
        for edge in ((start_s, True, index), (end_s, False, index))
    )
    own, current, coinciding = len(loads), set[int](), set()
    for _, _, index in edges:
        current ^= {index}
        if own in current:
            coinciding.add(frozenset(current - {own}))
    peaks: dict[Key, float] = {}
    for indexes in coinciding:
        totals = defaultdict[Key, float](float)
        for index in indexes:
            for key, amount in loads[index][1].items():
                totals[key] += amount
        peaks |= {key: max(total, peaks.get(key, 0)) for key, total in totals.items()}
    return peaks


def _merged(periods: Iterable[Period]) -> list[Period]:
    merged: list[Period] = []
    for start_s, end_s in sorted(periods):
        if merged and start_s <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(end_s, merged[-1][1])
        elif start_s < end_s:
            merged.append((start_s, end_s))
    return merged


@lru_cache(maxsize=16_384)
def _instant_s(zone: str, day: int, minute: int) -> float:
    """Return when local clocks first reach a time, so that adjacent windows never overlap at a clock change."""
    local = datetime.fromordinal(day).replace(tzinfo=ZoneInfo(zone)) + timedelta(minutes=minute)
    while local.timestamp() > local.replace(fold=1).timestamp():  # the clocks skip this time
        local += timedelta(minutes=1)
    return local.timestamp()
