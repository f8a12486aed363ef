"""Finds the path MTU through a provider by ping, because a PPPoE line beyond the modem may drop without an error.

A round sends the known size and the interface's. If neither returns, all sizes are tried, until two such searches
agree. Source: RFC 8899.
"""

from dataclasses import dataclass
from typing import Final

from nfvportal.common.probe_codec import SIZES

REPLY_WITHIN_S: Final = 1.0
LEAST_BYTES: Final = 1280
MAX_SEARCHES: Final = 4
# After a search without a result: the target ignores large pings, or the line is congested.
PAUSE_FACTOR: Final = 12


@dataclass(slots=True)
class ProviderMtu:
    """One provider. ``limit_bytes`` is 0 while the path takes all that the interface does."""

    limit_bytes: int = 0
    next_s: float = 0.0
    _is_waiting: bool = False
    _largest_bytes: int = 0
    _searches: tuple[int, ...] | None = None

    def record_reply(self, size_bytes: int) -> None:
        """Record that a request of this size has passed."""
        self._largest_bytes = max(self._largest_bytes, size_bytes)

    def due(self, now_s: float, interface_bytes: int, interval_s: float) -> list[int]:
        """Return the sizes to send now. Call it once ``next_s`` has come."""
        full = min(interface_bytes, SIZES[-1])
        known, largest, self._largest_bytes = min(self.limit_bytes or full, full), self._largest_bytes, 0
        self.next_s = now_s + REPLY_WITHIN_S
        if not self._is_waiting:
            self._is_waiting = True
            return sorted({full, known}, reverse=True)
        earlier = self._searches
        if largest >= known or (largest and earlier and largest == earlier[-1]):
            self.limit_bytes = largest if largest < full else 0
        elif earlier and (len(earlier) >= MAX_SEARCHES or not largest):
            interval_s *= PAUSE_FACTOR
        else:
            self._searches = () if earlier is None else (*earlier, largest)
            return [full, *(size for size in reversed(SIZES) if LEAST_BYTES <= size < full)]
        self._is_waiting, self._searches, self.next_s = False, None, now_s + interval_s
        return []
