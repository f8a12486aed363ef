"""What an agent with ``--journal`` has written down so far."""

import json
from pathlib import Path
from typing import Any


def journal_of(state_dir: Path) -> list[dict[str, Any]]:
    """Return events and samples, oldest first. A line that is being written just now is left for later."""
    path = state_dir / "journal.jsonl"
    *whole, _ = path.read_bytes().split(b"\n") if path.exists() else [b""]
    return [json.loads(line) for line in whole]
