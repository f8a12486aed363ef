"""The last result of each suite, kept in the state directory for ``make paper``."""

import json
from pathlib import Path
from typing import Any


def result_write(state: Path, result: dict[str, Any], *, is_part: bool) -> None:
    """Keep a suite's result; a part's rows replace their like and leave all others."""
    suite = result["suite"]
    if is_part and (before := result_read(state, suite)):
        fresh = {row["figure"] for row in result["rows"]}
        kept = [row for row in before["rows"] if row["figure"] not in fresh]
        result = {**result, "rows": [*kept, *result["rows"]]}
    folder = state / "bench"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / f"{suite}.json").write_text(json.dumps(result) + "\n")


def result_read(state: Path, suite: str) -> dict[str, Any] | None:
    """Return a suite's last result; ``None`` when it never ran here."""
    try:
        result: dict[str, Any] = json.loads((state / "bench" / f"{suite}.json").read_text())
    except FileNotFoundError:
        return None
    return result
