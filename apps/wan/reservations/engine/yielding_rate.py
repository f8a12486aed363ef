"""The sending rate of a speed test, which yields to other traffic. No clock, no socket.

It fills an idle link, but keeps the queue short. Ordinary senders build a longer queue or cause losses, and both make
this rate fall. The idea is that of LEDBAT (RFC 6817).
"""

from dataclasses import dataclass
from typing import Final

FIRST_BPS, LEAST_BPS = 1e6, 64e3
# Queueing delays: below the first, the rate grows; above the second, it falls.
LOW_S, HIGH_S = 0.015, 0.025
STARTUP_GAIN, GAIN, DRAIN, BACKOFF = 1.5, 1.04, 0.9, 0.7
# The test's own queue and a spike of jitter are gone after this many steps. What lasts longer is another sender's.
PATIENT_STEPS: Final = 4
# The rate never exceeds this multiple of what arrives, so that a limit elsewhere leaves no reserve for a burst.
HEADROOM: Final = 3.0


@dataclass(slots=True)
class YieldingRate:
    """Call ``step`` once per round trip, and at most every 50 ms."""

    rate_bps: float = FIRST_BPS
    _mean_bps: float = 0.0
    _ceiling_bps: float = float("inf")  # the highest mean at which a queue has formed
    _congested_count: int = 0

    def step(self, delivered_bps: float, queue_s: float, *, has_loss: bool) -> float:
        """Take what arrived since the last step, and the queueing delay; return the new rate."""
        self._mean_bps += (delivered_bps - self._mean_bps) / 4
        self._congested_count = self._congested_count + 1 if has_loss or queue_s > HIGH_S else 0
        if self._congested_count == 1:
            known_bps = self._ceiling_bps if self._ceiling_bps < float("inf") else 0
            self.rate_bps = DRAIN * min(self.rate_bps, max(self._mean_bps, delivered_bps, known_bps))
            self._ceiling_bps = max(known_bps, self._mean_bps, min(delivered_bps, self.rate_bps))
        elif self._congested_count > PATIENT_STEPS:
            self.rate_bps *= BACKOFF
        elif not self._congested_count and queue_s < LOW_S and self.rate_bps < HEADROOM * delivered_bps:
            fast_bps = min(STARTUP_GAIN * self.rate_bps, DRAIN * self._ceiling_bps)
            self.rate_bps = max(GAIN * self.rate_bps, fast_bps)
        self.rate_bps = max(LEAST_BPS, self.rate_bps)
        return self.rate_bps
