"""What the agent gives an MPTCP role."""

import asyncio
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from apps.mptcp.engine.packets.record_batch import columns_to_records
from apps.mptcp.engine.packets.records import PacketRecords
from tests.support.waiting import PATIENCE_S


class Context:
    """Keeps what a role tells."""

    device, role, state_dir = "t", "mptcp.sensor", Path("/nowhere")

    def __init__(self) -> None:
        self.samples: list[Mapping[str, Sequence[Any]]] = []
        self.events: list[tuple[str, Mapping[str, object]]] = []

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        self.events.append((event, data))

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        self.samples.append(columns)

    def records(self) -> PacketRecords:
        """Return all records told so far."""
        return PacketRecords.joined([columns_to_records(columns) for columns in self.samples])


async def until(condition: Any, within_s: float = PATIENCE_S) -> None:
    """Wait for a condition."""
    deadline_s = asyncio.get_running_loop().time() + within_s
    while not condition():
        assert asyncio.get_running_loop().time() < deadline_s, "not in time"
        await asyncio.sleep(0.02)
