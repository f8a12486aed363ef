"""What the agent gives a cluster role."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any


class Context:
    """Keeps the newest sample."""

    def __init__(self, device: str, state_dir: Path = Path()) -> None:
        self.device, self.role, self.state_dir = device, "cluster.member", state_dir
        self.newest: Mapping[str, Sequence[Any]] = {}

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        raise AssertionError("only prepared relays send events")

    def sample(self, columns: Mapping[str, Sequence[Any]]) -> None:
        self.newest = columns
