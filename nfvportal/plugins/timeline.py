"""What an app's function returns for a site's timeline. Times are Unix times in seconds."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, Literal

STEPS_S: Final = (10, 60, 300, 900, 3600, 21_600, 86_400)
MAX_POINTS: Final = 750


@dataclass(frozen=True, slots=True)
class Period:
    """The time range that a user asks about."""

    since_s: float
    until_s: float

    @property
    def since(self) -> datetime:
        """Its start."""
        return datetime.fromtimestamp(self.since_s, UTC)

    @property
    def until(self) -> datetime:
        """Its end."""
        return datetime.fromtimestamp(self.until_s, UTC)

    @property
    def step_s(self) -> int:
        """The time between two points of a chart. Each point stands at a multiple of it."""
        return next(
            (each for each in STEPS_S if self.until_s - self.since_s <= MAX_POINTS * each), STEPS_S[-1]
        )

    @property
    def times(self) -> range:
        """The start of each point."""
        return range(int(self.since_s // self.step_s) * self.step_s, math.ceil(self.until_s), self.step_s)

    def points(self, values: Iterable[tuple[float, float | None]], length_s: int) -> dict[int, float]:
        """Return ``Series.points`` of values that each begin at a multiple of ``step_s`` and cover ``length_s``."""
        offsets = range(0, length_s, self.step_s)
        return {
            int(at_s) + offset: value for at_s, value in values if value is not None for offset in offsets
        }


@dataclass(frozen=True, slots=True)
class Series:
    """A line. ``points`` maps some of ``Period.times`` to values; the others are drawn as gaps.

    Args:
        colour: the number of its colour, for an object that has one on other pages; by default, its position.
    """

    name: str
    points: Mapping[int, float]
    colour: int | None = None


@dataclass(frozen=True, slots=True)
class Track:
    """A chart of the timeline. One without any point is left out.

    Args:
        name: unique, and prefixed with the app's name.
        limits: of its axis; by default, from 0 to the largest value.
    """

    name: str
    title: str
    unit: str
    series: Sequence[Series]
    limits: tuple[float, float] | None = None


@dataclass(frozen=True, slots=True)
class Mark:
    """Something that happened, drawn across all tracks: as a line, or as a band if it has an end."""

    kind: str
    at_s: float
    text: str
    url: str = ""
    until_s: float | None = None
    state: Literal["info", "warning", "down"] = "info"


@dataclass(frozen=True, slots=True)
class Finding:
    """A probable cause of trouble.

    Args:
        kind: the name of the rule that found it, prefixed with the app's name.
        message: one sentence, without the time.
        evidence: the measurements behind it, as sentences.
    """

    kind: str
    since_s: float
    until_s: float
    message: str
    evidence: Sequence[str] = ()
    url: str = ""
    state: Literal["info", "warning", "down"] = "warning"


@dataclass(frozen=True, slots=True)
class SiteHistory:
    """An app's part of a timeline."""

    tracks: Sequence[Track] = ()
    marks: Sequence[Mark] = ()
    findings: Sequence[Finding] = ()


def minute_runs(minutes: Iterable[float], gap_s: float = 120) -> Iterator[list[float]]:
    """Group the starts of minutes into episodes, which a pause of over ``gap_s`` ends.

    >>> list(minute_runs([0, 60, 180, 600]))
    [[0, 60, 180], [600]]
    """
    run: list[float] = []
    for at_s in sorted(minutes):
        if run and at_s - run[-1] - 60 > gap_s:
            yield run
            run = []
        run.append(at_s)
    if run:
        yield run
