"""Validates telemetry: turns the columns that agents send into rows that can be stored.

A batch whose columns differ in length, or that lacks a required column, is rejected as a whole. A row in which a value
breaks its column's limit is left out. Both are counted, and neither is an error: an agent cannot fix a measurement.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Columns = Mapping[str, Sequence[Any]]
Check = Callable[[object], bool]
_NUMBER = (int, float)


def number(low: float, high: float) -> Check:
    """Accept numbers from ``low`` to ``high``; NaN is in no range."""
    return lambda value: isinstance(value, _NUMBER) and not isinstance(value, bool) and low <= value <= high


def count(low: int, high: int) -> Check:
    """Accept integers from ``low`` to ``high``."""
    return lambda value: isinstance(value, int) and not isinstance(value, bool) and low <= value <= high


def text(pattern: re.Pattern[str]) -> Check:
    """Accept text that matches a pattern entirely."""
    return lambda value: isinstance(value, str) and pattern.fullmatch(value) is not None


@dataclass(frozen=True, slots=True)
class Batch:
    """A kind of batch: column -> check. ``optional`` columns may be missing or hold ``None``; others are ignored."""

    name: str
    required: Mapping[str, Check]
    optional: Mapping[str, Check]


def valid_rows(
    batch: Batch, columns: Columns, count_rejected: Callable[[int], None]
) -> list[dict[str, Any]] | None:
    """Return the rows within all limits, with a value or ``None`` for each column; ``None`` for a rejected batch.

    Args:
        count_rejected: receives the number of rows that were left out.
    """
    lengths = {len(values) if isinstance(values, list) else -1 for values in columns.values()}
    if len(lengths) != 1 or lengths == {-1} or not batch.required.keys() <= columns.keys():
        count_rejected(max(0, *lengths, 0))
        return None
    (length,) = lengths
    absent = [None] * length
    names = {**batch.required, **batch.optional}.keys()
    rows = [
        dict(zip(names, values, strict=True))
        for values in zip(*(columns.get(name, absent) for name in names), strict=True)
    ]
    good = rows if _all_keep_limits(batch, columns) else [row for row in rows if keeps_limits(batch, row)]
    if len(good) < length:
        count_rejected(length - len(good))
    return good


def _all_keep_limits(batch: Batch, columns: Columns) -> bool:
    """Check by column, which is faster than by row."""
    return all(all(map(check, columns[name])) for name, check in batch.required.items()) and all(
        value is None or check(value)
        for name, check in batch.optional.items()
        for value in columns.get(name, ())
    )


def keeps_limits(batch: Batch, row: Mapping[str, Any]) -> bool:
    """Return whether each value of a row, or of an event's data, is within the limit of its column."""
    return all(check(row.get(name)) for name, check in batch.required.items()) and all(
        row.get(name) is None or check(row[name]) for name, check in batch.optional.items()
    )
