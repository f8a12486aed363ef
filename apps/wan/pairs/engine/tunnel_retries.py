"""Decides when a tunnel that carries no probes gets another attempt."""

from collections.abc import Collection
from typing import Final

FIRST_S, LONGEST_S = 15.0, 120.0
# A headquarters that loses its uplink has thousands of such tunnels, and each attempt runs a command.
MAX_AT_ONCE: Final = 32


class TunnelRetries:
    """The wait doubles with each attempt, and starts over once a tunnel has worked.

    >>> retries = TunnelRetries()
    >>> [at_s for at_s in range(0, 240, 5) if retries.due(["dsl"], at_s)]
    [15, 45, 105, 225]
    """

    def __init__(self) -> None:
        self._waits: dict[str, tuple[float, float]] = {}

    def due(self, failed: Collection[str], now_s: float) -> set[str]:
        """Return those of the failed links whose attempt is due, and record it."""
        waits = self._waits = {name: self._waits.get(name, (now_s + FIRST_S, FIRST_S)) for name in failed}
        due = sorted((name for name in waits if waits[name][0] <= now_s), key=waits.__getitem__)[:MAX_AT_ONCE]
        for name in due:
            wait_s = min(2 * waits[name][1], LONGEST_S)
            waits[name] = now_s + wait_s, wait_s
        return set(due)
