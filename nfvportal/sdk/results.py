"""What the client returns."""

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Event:
    """An entry of the event log. ``at_s`` is Unix time; ``data`` follows the schema of its type."""

    id: int
    type: str
    at_s: float
    severity: str
    subject: str
    device: str
    data: dict[str, Any]


@dataclass(frozen=True, slots=True)
class ActionRun:
    """An action that succeeded. ``output`` follows the action's schema."""

    id: int
    action: str
    subject: str
    input: dict[str, Any]
    output: dict[str, Any]
    can_undo: bool
