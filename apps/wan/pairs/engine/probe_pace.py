"""How often a metered link is probed: seldom while nothing depends on it, else as often as any other. Pure.

Each end says in its probes where seldom ones are enough for it; both send them seldom only where both agree. One that
does not know of this asks for nothing, and gets all.
"""

import math
from dataclasses import dataclass

# What a gateway sends of a probe: with IPv4 and UDP, and within a tunnel of WireGuard.
PLAIN_BYTES = 88
TUNNELLED_BYTES = 156
MONTH_S = 30.4 * 86_400

# What probing an idle link may take of its volume, and at most; the rest of a gigabyte is for doubts.
VOLUME_SHARE = 0.05
MOST_GB = 0.5
IDLE_STEPS_S = (1.0, 2.0, 5.0)

# Who asks for all probes waits so long for them; a cellular link may have to wake up first.
ANSWER_S = 1.0
# What is less is no use of a link: a phone call takes more.
USED_BPS = 20_000
LOOK_EVERY_S = 0.5


def probing_gb(interval_s: float, *, is_tunnelled: bool) -> float:
    """Return what a month of probes costs, both ways together.

    >>> round(probing_gb(0.01, is_tunnelled=False)), round(probing_gb(1, is_tunnelled=False), 2)
    (46, 0.46)
    """
    return 2 * MONTH_S / interval_s * (TUNNELLED_BYTES if is_tunnelled else PLAIN_BYTES) / 1e9


def idle_interval_s(volume_gb: float, *, is_tunnelled: bool) -> float:
    """Return how seldom a link with so much volume a month is probed while it is idle.

    >>> [idle_interval_s(volume, is_tunnelled=False) for volume in (100, 5, 1)]
    [1.0, 2.0, 5.0]
    """
    budget_gb = min(MOST_GB, VOLUME_SHARE * volume_gb)
    fitting = (each for each in IDLE_STEPS_S if probing_gb(each, is_tunnelled=is_tunnelled) <= budget_gb)
    return next(fitting, IDLE_STEPS_S[-1])


def idle_detection_s(interval_s: float) -> float:
    """Return after how long the failure of an idle link is known, at most."""
    return interval_s + ANSWER_S


@dataclass(slots=True)
class ProbePace:
    """What one end knows and wants of a link's pace.

    Args:
        idle_s: between two probes of an idle link; 0: it is not metered, all probes come always.
        asked_s: since when we ask for all; infinite: seldom ones are enough.
        is_answered: whether all come.
        is_peer_calm: whether seldom ones are enough for the peer.
        is_used: whether the link carries data.
    """

    idle_s: float
    asked_s: float = -math.inf
    is_answered: bool = True
    is_peer_calm: bool = False
    is_used: bool = False
    _sent_s: float = -math.inf
    _look: tuple[float, int] = (-math.inf, 0)

    @property
    def is_calm(self) -> bool:
        """Whether seldom probes are enough for us."""
        return self.asked_s == math.inf

    def ask(self, now_s: float, *, is_needed: bool) -> None:
        """Ask for all probes, or for seldom ones. The next probe says so, at once."""
        if is_needed == self.is_calm:
            self.asked_s, self.is_answered = (now_s if is_needed else math.inf), False
            self._sent_s = -math.inf

    def is_due(self, now_s: float) -> bool:
        """Whether to send a probe; it counts as sent."""
        if self.is_calm and self.is_peer_calm and now_s - self._sent_s < self.idle_s:
            return False
        self._sent_s = now_s
        return True

    def hear(self, gap_s: float, interval_s: float, *, is_calm: bool) -> None:
        """Take a probe that arrived so long after the one before, and whether the peer is calm."""
        self.is_peer_calm = is_calm
        self.is_answered |= not self.is_calm and gap_s < 3 * interval_s

    def owed_s(self, heard_s: float) -> float:
        """Return from when on silence after a probe means something; never, while we have not asked for more."""
        if self.is_calm:
            return math.inf
        return heard_s if self.is_answered else max(heard_s, self.asked_s + ANSWER_S)

    def look(self, at_s: float, carried_bytes: int) -> None:
        """Take what the link's interface has carried, both ways and without probes."""
        before_s, before = self._look
        if at_s - before_s >= LOOK_EVERY_S:
            self.is_used = 8 * (carried_bytes - before) >= USED_BPS * (at_s - before_s)
            self._look = at_s, carried_bytes
