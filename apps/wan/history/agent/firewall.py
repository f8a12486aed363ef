"""Sums the hits of zone rules, and limits the rate of the log of denied connections. No clock, no network."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Final

from apps.wan.shared.agent.rows import Row

HITS_EVERY_S: Final = 300.0
# Log entries: this many at once, and then one every few seconds. One source gets only a share of a report.
BURST_COUNT, ENTRY_EVERY_S, PER_SOURCE_COUNT = 100, 15.0, 10
# A connection that is denied again and again is reported this often, with the sum of its hits.
AGAIN_S: Final = 300.0
MAX_WAITING: Final = 500
_CONNECTION: Final = ("denied_by", "source", "destination", "service")
Key = tuple[str, ...]


@dataclass(slots=True)
class FirewallRecorder:
    """What has not been sent. ``now_s`` is monotonic. ``columns`` identify an entry of the log."""

    columns: Key = _CONNECTION
    _hits: dict[Key, Row] = field(default_factory=dict)
    _hits_s: float = -inf
    _denied: dict[Key, Row] = field(default_factory=dict)
    _sent_s: dict[Key, float] = field(default_factory=dict)
    _repaid_s: float = -inf  # when the budget for entries is full again

    def add_hits(self, rows: Iterable[Row]) -> None:
        """Take the hits of rules."""
        for row in rows:
            _add(self._hits, (row["rule_key"],), row)

    def add_denied(self, rows: Iterable[Row]) -> None:
        """Take denied connections. A scan must not push those of other hosts out."""
        waiting = Counter(row["source"] for row in self._denied.values())
        for row in rows:
            key = tuple(row[name] for name in self.columns)
            if key not in self._denied:
                if len(self._denied) >= MAX_WAITING or waiting[row["source"]] >= 2 * PER_SOURCE_COUNT:
                    continue
                waiting[row["source"]] += 1
            _add(
                self._denied,
                key,
                row | {"first_at_s": self._denied.get(key, {}).get("first_at_s", row["at_s"])},
            )

    def forget_denied(self) -> None:
        """Drop the connections that wait."""
        self._denied.clear()

    def take_hits(self, now_s: float, *, is_urgent: bool) -> list[Row]:
        """Return the sums, if they are due."""
        if not self._hits or not (is_urgent or now_s >= self._hits_s + HITS_EVERY_S):
            return []
        rows, self._hits, self._hits_s = list(self._hits.values()), {}, now_s
        return rows

    def take_denied(self, now_s: float) -> list[Row]:
        """Return the connections that the limits allow now; the sources take turns."""
        self._sent_s = {key: at_s for key, at_s in self._sent_s.items() if at_s > now_s - AGAIN_S}
        turns, due = Counter[str](), []
        for key, row in self._denied.items():
            if key not in self._sent_s and turns[row["source"]] < PER_SOURCE_COUNT:
                turns[row["source"]] += 1
                due.append((turns[row["source"]], key))
        self._repaid_s = max(self._repaid_s, now_s)
        allowed = int(BURST_COUNT - (self._repaid_s - now_s) / ENTRY_EVERY_S)
        keys = [key for _, key in sorted(due, key=lambda each: each[0])[:allowed]]
        self._repaid_s += ENTRY_EVERY_S * len(keys)
        self._sent_s |= dict.fromkeys(keys, now_s)
        return [self._denied.pop(key) for key in keys]


def _add(rows: dict[Key, Row], key: Key, row: Row) -> None:
    rows[key] = row | {"hit_count": row["hit_count"] + rows.get(key, {}).get("hit_count", 0)}
