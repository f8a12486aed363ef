"""Whether a late link is full rather than dead, from what its interface has received.

When a transfer starts, a queue may grow faster than probes follow each other. A full queue is emptied at the link's
rate, a dead link brings nothing. So silence is excused while data arrives at a good share of the rate, for ``EXCUSE_S``
at most. A link that dies under load brings nothing either: its failure is found as early as without this.
"""

import math
from dataclasses import dataclass, field

EXCUSE_SHARE = 0.25
EXCUSE_S = 1.0
MAX_LOOKS = 4


@dataclass(slots=True)
class FullQueue:
    """Looks at one late link.

    Args:
        rate_bps: of the link; infinite: its silence is never excused, and nobody needs to look.
        interval_s: between two probes. A window of this length holds enough data to tell.
    """

    rate_bps: float
    interval_s: float
    excused_until_s: float = -math.inf
    _looks: list[tuple[float, int]] = field(default_factory=list)

    @property
    def is_known(self) -> bool:
        """Whether the link's rate is known, so that looking makes sense."""
        return self.rate_bps < math.inf

    def is_look_due(self, now_s: float) -> bool:
        """Whether a look would tell something new."""
        return not self._looks or now_s - self._looks[-1][0] >= self.interval_s / 2

    def look(self, at_s: float, received_bytes: int, late_since_s: float) -> None:
        """Take the interface's counter, without probes.

        Args:
            late_since_s: looks from before say nothing about this silence.
        """
        self._looks = [look for look in self._looks[-MAX_LOOKS:] if look[0] > late_since_s]
        whole = [look for look in self._looks if at_s - look[0] >= self.interval_s - 1e-9]
        earlier = (whole[-1:] or self._looks[:1] or [(at_s, received_bytes)])[0]
        self._looks.append((at_s, received_bytes))
        needed = EXCUSE_SHARE * self.rate_bps * (at_s - earlier[0]) / 8
        if needed and received_bytes - earlier[1] >= needed:
            self.excused_until_s = min(at_s + self.interval_s, late_since_s + EXCUSE_S)
