"""Waiting for emulated machines, whose work takes ten to fifty times as long as native work."""

import os
from collections.abc import Callable
from typing import Final, TypeVar

from tests.support.waiting import wait_until

T = TypeVar("T")

# Only ends a test that hangs.
PATIENCE_S: Final = float(os.environ.get("VM_PATIENCE_S", "900"))


def wait_for(condition: Callable[[], T], what: str) -> T:
    """Return the condition's first true value."""
    return wait_until(condition, what, every_s=1, within_s=PATIENCE_S)


def wait_for_value(ask: Callable[[], T], expected: T, what: str) -> None:
    """Wait until ``ask`` returns the expected value; a failure shows the last one."""
    answers: list[T] = []

    def is_expected() -> bool:
        answers.append(ask())
        return answers[-1] == expected

    try:
        wait_for(is_expected, what)
    except AssertionError as error:
        raise AssertionError(f"{error}: expected {expected!r}, got {answers[-1:]!r}") from None
