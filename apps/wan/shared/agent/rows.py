"""Rows of samples, and the columns in which they are sent."""

from collections.abc import Sequence
from typing import Any, Final

Row = dict[str, Any]
ROWS_PER_BATCH: Final = 1000


def batches_of(rows: Sequence[Row]) -> list[dict[str, list[object]]]:
    """Return rows with the same keys as batches of columns."""
    shares = (rows[at : at + ROWS_PER_BATCH] for at in range(0, len(rows), ROWS_PER_BATCH))
    return [{name: [row[name] for row in share] for name in share[0]} for share in shares]
