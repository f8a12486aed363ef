"""What the agent gives a cluster role."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any


class Context:
    """Keeps the newest sample."""

    def __init__(self, device: str) -> None:
        self.device, self.role, self.state_dir = device, "cluster.member", Path()
        self.newest: Mapping[str, Sequence[Any]] = {}

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        raise AssertionError("only prepared relays send events")

    def sample(self, columns: Mapping[str, Sequence[Any]]) -> None:
        self.newest = columns
