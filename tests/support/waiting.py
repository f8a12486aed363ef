"""Wait for a condition with a deadline; never for a time to pass."""

import asyncio
import time
from collections.abc import Callable
from typing import Any, Final, TypeVar

T = TypeVar("T")

# For what surely comes: the limit only ends a test that hangs. On a busy machine what takes a second may take half a
# minute.
PATIENCE_S: Final = 120.0
# One wait may cover many steps, such as a deployment to several devices beside other tests.
WAIT_S: Final = 2 * PATIENCE_S
EVERY_S: Final = 0.02
PAUSE_MAX_S: Final = 0.3
COSTLY_PAUSE_MAX_S: Final = 4.0


def wait_until(
    condition: Callable[[], T],
    what: str,
    *,
    every_s: float = EVERY_S,
    within_s: float = WAIT_S,
    is_costly: bool = False,
) -> T:
    """Return the condition's first true value.

    Args:
        every_s: the pause between checks. One below the default is kept exactly.
        within_s: for work that is known to take long. Less than the usual would test the machine.
        is_costly: each check makes a portal work, so a long wait spends at most a tenth of its time on checks.

    Raises:
        AssertionError: it did not become true within ``within_s`` seconds; names ``what`` and its last value.
    """
    assert within_s >= PATIENCE_S
    started_s = time.monotonic()
    deadline_s = started_s + within_s
    while True:
        checked_s = time.monotonic()
        value = condition()
        if value:
            return value
        now_s = time.monotonic()
        assert now_s < deadline_s, f"not within {within_s:.0f} s: {what} (last: {value!r})"
        # Polling takes CPU time from the work that it waits for, so a long wait slows down, most with a costly check.
        slowed_s = min(
            PAUSE_MAX_S, (now_s - started_s) / 20, (now_s - started_s) / 100 + 3 * (now_s - checked_s)
        )
        if is_costly:
            slowed_s = min(COSTLY_PAUSE_MAX_S, (now_s - started_s) / 6, 9 * (now_s - checked_s))
        time.sleep(every_s if every_s < EVERY_S else max(every_s, slowed_s))


async def eventually(condition: Callable[[], Any], within_s: float = WAIT_S) -> Any:
    """Wait until ``condition`` (plain, or a coroutine function) returns something true, and return that."""
    deadline_s = asyncio.get_running_loop().time() + within_s
    pause_s = 0.01
    while True:
        value = condition()
        if asyncio.iscoroutine(value):
            value = await value
        if value:
            return value
        if asyncio.get_running_loop().time() > deadline_s:
            raise AssertionError(f"not within {within_s:g} s: {condition}")
        await asyncio.sleep(pause_s)
        pause_s = min(0.2, 1.05 * pause_s)  # polling takes CPU time from the work that it waits for
