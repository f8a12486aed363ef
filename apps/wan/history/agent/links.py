"""The samples of one link: its summary per minute, its incidents, and its changes of state. No clock, no network."""

import math
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import fmean, median
from typing import Final

from apps.wan.qos.engine.class_limits import JUDGED_OVER_S, RETURN_SHARE
from apps.wan.shared.agent.rows import Row

AROUND_INCIDENT_S: Final = 120.0
# A link that flaps all day must not use up a metered uplink: fast samples for 20 minutes, and an hour a day.
INCIDENT_BURST_S, INCIDENT_SHARE = 1200.0, 1 / 24
# Seconds after a change of state. The first repetition outlasts the portal's wait for an event; the others cover loss.
STATE_AGAIN_S: Final = (0.0, 4.0, 10.0, 60.0, 300.0)
COMPARE_EVERY_S: Final = 2.0
# Column -> decimal places. Those of ``WITH_EXTREMES`` also get a minimum and a maximum.
DIGITS: Final = {
    "rtt_ms": 3,
    "jitter_ms": 3,
    "loss_ratio": 5,
    "rx_bps": None,
    "tx_bps": None,
    "peer_rx_bps": None,
}
WITH_EXTREMES: Final = ("rtt_ms", "rx_bps", "tx_bps")


def minute_summary(rows: Sequence[Row], key: str = "link") -> Row:
    """Return the summary of one minute's samples. Means are weighted by time: an idle link is sampled less often."""
    last = rows[-1]
    summary = {key: last[key], "since_s": minute_of(last["at_s"]), "sample_count": len(rows)}
    for name, digits in DIGITS.items():
        known = [row for row in rows if row.get(name) is not None]
        values = [row[name] for row in known]
        summary[name] = round(fmean(values, [row["interval_s"] for row in known]), digits) if known else None
        if name in WITH_EXTREMES:
            summary[f"{name}_min"], summary[f"{name}_max"] = (
                min(values, default=None),
                max(values, default=None),
            )
    return summary


def minute_of(at_s: float) -> int:
    """Return the start of a moment's minute."""
    return int(at_s // 60 * 60)


@dataclass(slots=True)
class StateReports:
    """When to report a link's state. Some states, such as ``lossy``, have no event of their own."""

    _state: str = ""
    _due_s: list[float] = field(default_factory=list)

    def is_due(self, state: str, now_s: float) -> bool:
        """Take the state of a sample, and return whether to report it."""
        if state != self._state:
            self._state, self._due_s = state, [now_s + after_s for after_s in STATE_AGAIN_S]
        if not self._due_s or now_s < self._due_s[0]:
            return False
        self._due_s = [due_s for due_s in self._due_s if due_s > now_s]
        return True


@dataclass(slots=True)
class LinkRecorder:
    """Records a link at its branch. ``now_s`` is monotonic, and a row's ``at_s`` is the wall clock.

    An incident is the first sample, a change of state, or the crossing of a limit by which the portal steers traffic.
    """

    _minutes: dict[int, list[Row]] = field(default_factory=dict)
    _recent: deque[tuple[float, Row]] = field(default_factory=deque)
    _unsent_count: int = 0
    _state: str = ""
    _beyond: tuple[bool, ...] = ()
    _compared_s: float = -math.inf
    _incident_until_s: float = -math.inf
    _repaid_s: float = -math.inf  # when the budget for incidents is full again

    def add(
        self, row: Row, now_s: float, rtt_limits_ms: Sequence[float], loss_limits: Sequence[float]
    ) -> None:
        """Take a sample."""
        self._minutes.setdefault(minute_of(row["at_s"]), []).append(row)
        self._recent.append((now_s, row))
        while self._recent[0][0] < now_s - AROUND_INCIDENT_S:
            self._recent.popleft()
        self._unsent_count = min(self._unsent_count + 1, len(self._recent))
        before = self._state, self._beyond
        self._state = "up" if row["state"] == "pausing" else row["state"]  # normal for cellular links
        if (rtt_limits_ms or loss_limits) and now_s >= self._compared_s + COMPARE_EVERY_S:
            self._compared_s = now_s
            self._beyond = self._compare("rtt_ms", rtt_limits_ms) + self._compare("loss_ratio", loss_limits)
        if before != (self._state, self._beyond):
            self._begin_incident(now_s)

    def has_incident(self, now_s: float) -> bool:
        """Whether its samples are worth keeping now."""
        return now_s < self._incident_until_s

    def take_unsent(self) -> list[Row]:
        """Return the recent samples that no earlier call has returned."""
        count, self._unsent_count = self._unsent_count, 0
        return [self._recent[at][1] for at in range(-count, 0)]

    def take_summaries(self, current_minute: int | None) -> list[Row]:
        """Return the summaries of all other minutes; those of later ones too, in case the clock was set back."""
        return [
            minute_summary(self._minutes.pop(each))
            for each in sorted(self._minutes)
            if each != current_minute
        ]

    def _compare(self, name: str, limits: Sequence[float]) -> tuple[bool, ...]:
        """Judge as the portal does, including the lower limit at which traffic returns."""
        since_s = self._compared_s - JUDGED_OVER_S
        values = [row[name] for at_s, row in self._recent if at_s >= since_s and row[name] is not None] or [0]
        value = median(values) if name == "rtt_ms" else fmean(values)
        return tuple(value > share * limit for limit in limits for share in (1, RETURN_SHARE))

    def _begin_incident(self, now_s: float) -> None:
        until_s = now_s + AROUND_INCIDENT_S
        added_s = until_s - max(self._incident_until_s, now_s - AROUND_INCIDENT_S)
        repaid_s = max(self._repaid_s, now_s) + added_s / INCIDENT_SHARE
        if repaid_s - now_s <= INCIDENT_BURST_S / INCIDENT_SHARE:
            self._repaid_s, self._incident_until_s = repaid_s, until_s


@dataclass(slots=True)
class UplinkRecorder:
    """Records an uplink that has no tunnel."""

    _minutes: dict[int, list[Row]] = field(default_factory=dict)

    def add(self, row: Row) -> None:
        """Take a sample."""
        self._minutes.setdefault(minute_of(row["at_s"]), []).append(row)

    def take_summaries(self, current_minute: int | None) -> list[Row]:
        """Return the summaries of all other minutes, each with the rates that were measured last."""
        minutes = [self._minutes.pop(each) for each in sorted(self._minutes) if each != current_minute]
        return [
            minute_summary(rows, "uplink") | {name: rows[-1][name] for name in ("up_bps", "down_bps")}
            for rows in minutes
        ]
