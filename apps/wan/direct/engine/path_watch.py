"""Decides from probes whether a direct path carries traffic.

Unlike a link, it needs no evidence that another path is better: the headquarters is always there to fall back on.
"""

from collections import deque
from math import inf
from typing import Final

CLEAN_COUNT: Final = 10
# A path is lossy if this many of its last probes are missing.
WINDOW, MOST_LOST = 200, 10
# After each failure the hold-down doubles, up to the second. It starts again after that long without one.
HOLD_S: Final = (1.0, 60.0)


class PathWatch:
    """One end of a path. Times are on the monotonic clock.

    Attributes:
        hears: the peer's probes arrive, and the hold-down is over. Each of our probes tells the peer.
        has_worked: it has been usable.
    """

    def __init__(self, interval_s: float, multiplier: int) -> None:
        self.interval_s, self.multiplier = interval_s, multiplier
        self.hears = self.has_worked = self._is_heard = False
        self.heard_s = self._held_until_s = self._failed_s = -inf
        self._sequence, self._clean_count, self._hold_s = -1, 0, HOLD_S[0]
        self._lost: deque[int] = deque(maxlen=MOST_LOST)

    @property
    def is_usable(self) -> bool:
        """Whether both directions work."""
        return self.hears and self._is_heard

    @property
    def deadline_s(self) -> float:
        """When it fails without another probe."""
        return self.heard_s + self.interval_s * self.multiplier

    def take(self, now_s: float, sequence: int, *, peer_hears: bool) -> None:
        """Take a probe. A much lower number than the last is from a restarted peer."""
        missing = sequence - self._sequence - 1
        if -WINDOW < missing < 0 and now_s < self.deadline_s:
            if sequence in self._lost:  # it was only late
                self._lost.remove(sequence)
            return
        if 0 <= missing < self.multiplier:
            self._lost.extend(range(sequence - missing, sequence))
            self._clean_count += 1
        else:  # an outage, which is judged by its time
            self._lost.clear()
            self._clean_count = 1
        self._sequence, self.heard_s, self._is_heard = sequence, now_s, peer_hears

    def judge(self, now_s: float) -> None:
        """Update ``hears``."""
        is_lossy = len(self._lost) == MOST_LOST and self._lost[0] > self._sequence - WINDOW
        if now_s < self.deadline_s and not is_lossy:
            self.hears |= self._clean_count >= CLEAN_COUNT and now_s >= self._held_until_s
        else:
            if self.hears:
                is_repeated = now_s - self._failed_s < 2 * HOLD_S[1]
                self._hold_s = min(2 * self._hold_s, HOLD_S[1]) if is_repeated else HOLD_S[0]
                self._failed_s, self._held_until_s = now_s, now_s + self._hold_s
            self.hears, self._clean_count = False, 0
        self.has_worked |= self.is_usable
