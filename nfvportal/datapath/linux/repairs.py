"""Collects what a role had to restore in the kernel, and reports it as an event.

A repair restores state that was correct before. First installations and configuration changes are not repairs.
"""

import logging
import math
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Final

logger = logging.getLogger(__name__)
# Repairs within this time share an event and count once: one firewall reload may take several passes.
REPORT_EVERY_S: Final = 10.0
REPEAT_COUNT, REPEAT_WINDOW_S = 3, 600.0
MAX_NAMED: Final = 6


@dataclass(slots=True)
class _Pass:
    wanted_before: Mapping[str, object]
    # Shared by all passes, since a task that one of them started may repair something later.
    repaired: set[str]
    wanted: dict[str, object] = field(default_factory=dict)


# ``asyncio.to_thread`` passes it on to the thread.
_current: ContextVar[_Pass | None] = ContextVar("reconciliation_pass", default=None)


def record_repair(what: str) -> None:
    """Record that something was restored, e.g. ``tunnel wg40001a``."""
    logger.warning("restored %s", what)
    if current := _current.get():
        current.repaired.add(what)


def record_check(what: str, wanted: object, *, is_intact: bool) -> None:
    """Record that something is now as wanted. If it was not, although the last pass left it so, that is a repair."""
    if current := _current.get():
        current.wanted[what] = wanted
        if not is_intact and what in current.wanted_before and current.wanted_before[what] == wanted:
            record_repair(what)


class RepairLog:
    """The repairs of one role."""

    def __init__(
        self,
        event: str,
        emit: Callable[[str, Mapping[str, object]], None],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._event, self._emit, self._clock = event, emit, clock
        self._wanted: Mapping[str, object] = {}
        self._unreported: set[str] = set()
        self._reports: list[tuple[float, set[str]]] = []

    @contextmanager
    def collecting(self) -> Iterator[None]:
        """Enclose one reconciliation pass."""
        current = _Pass(self._wanted, self._unreported)
        token = _current.set(current)
        try:
            yield
        finally:
            _current.reset(token)
            self._wanted = current.wanted
            self._report(self._clock())

    def _report(self, now_s: float) -> None:
        last_s = self._reports[-1][0] if self._reports else -math.inf
        if not self._unreported or now_s - last_s < REPORT_EVERY_S:
            return
        items = self._unreported.copy()
        self._unreported -= items
        self._reports = [
            each for each in (*self._reports, (now_s, items)) if now_s - each[0] < REPEAT_WINDOW_S
        ]
        repeated = [item for item in items if sum(item in each for _, each in self._reports) >= REPEAT_COUNT]
        self._emit(self._event, {"what": _summary(items), "repeated": _summary(repeated)})


def _summary(items: Collection[str]) -> str:
    more = len(items) - MAX_NAMED
    return ", ".join(sorted(items)[:MAX_NAMED]) + (f" and {more} more" if more > 0 else "")
