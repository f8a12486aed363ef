"""What happened, on one time axis: rows of bars in percent of its length. Pure."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

SHORTEST: Final = 0.4  # percent of the axis: moments are seen too
LISTED: Final = 100


@dataclass(frozen=True, slots=True)
class Span:
    """Something that lasted, or a moment.

    Args:
        row: what it is, in few words; spans of one row never overlap.
        state: of ``up``, ``warning``, ``down``, ``unknown``, ``info``.
        end_s: epoch seconds, as ``start_s``; ``None``: it lasts.
        says: what a reader learns beyond ``row``; may be empty.
    """

    row: str
    state: str
    start_s: float
    end_s: float | None
    says: str = ""

    @property
    def times(self) -> Sequence[datetime]:
        """Return its beginning, and its end if that is another second."""
        moments = dict.fromkeys(int(at_s) for at_s in (self.start_s, self.end_s) if at_s is not None)
        return [datetime.fromtimestamp(at_s, UTC) for at_s in moments]


@dataclass(frozen=True, slots=True)
class Bar:
    """A span on the axis, in percent of its length."""

    span: Span
    left: str
    width: str


@dataclass(frozen=True, slots=True)
class TimeAxis:
    """What is seen of spans between two moments.

    Args:
        rows: what it is -> its bars.
        newest: the spans themselves, newest first, at most ``LISTED``.
        ticks: moments at equal distances, first and last of the axis among them.
    """

    rows: Mapping[str, Sequence[Bar]]
    newest: Sequence[Span]
    ticks: Sequence[datetime]


def on_axis(spans: Iterable[Span], since_s: float, now_s: float) -> TimeAxis:
    """Lay spans on the axis between two moments. Complexity: sorting."""
    rows: dict[str, list[Bar]] = {}
    seen = []
    scale = 100 / (now_s - since_s)
    for span in spans:
        end_s = min(now_s if span.end_s is None else span.end_s, now_s)
        if end_s >= since_s:
            seen.append(span)
            left = (max(span.start_s, since_s) - since_s) * scale
            width = max((end_s - since_s) * scale - left, SHORTEST)
            rows.setdefault(span.row, []).append(
                Bar(span, f"{min(left, 100 - SHORTEST):.2f}%", f"{width:.2f}%")
            )
    ticks = [datetime.fromtimestamp(since_s + (now_s - since_s) * part / 3, UTC) for part in range(4)]
    return TimeAxis(rows, sorted(seen, key=lambda span: -span.start_s)[:LISTED], ticks)
