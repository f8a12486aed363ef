"""How much a device may send: one agent that runs wild must not fill the disk or keep others waiting."""

from dataclasses import dataclass
from typing import Final


@dataclass(slots=True)
class Quota:
    """A bucket that fills with ``rate`` per second up to ``burst``.

    >>> quota = Quota(rate=10.0, burst=20.0)
    >>> quota.take(20.0, 0.0), quota.take(5.0, 0.0), quota.take(5.0, 1.0)
    (0.0, 0.5, 0.0)
    """

    rate: float
    burst: float
    _level: float | None = None
    _at_s: float = 0.0

    def take(self, amount: float, now_s: float) -> float:
        """Take an amount, of which there may be too little; return for how many seconds whoever sent it must wait."""
        level = self.burst if self._level is None else self._level + (now_s - self._at_s) * self.rate
        self._level, self._at_s = min(self.burst, level) - amount, now_s
        return max(0.0, -self._level / self.rate)


@dataclass(slots=True)
class DeviceQuotas:
    """What one device may send. Events wait, since none may be lost; samples beyond the quota are dropped."""

    events: Quota
    event_bytes: Quota
    sample_bytes: Quota


EVENTS_PER_S: Final = 50.0
EVENT_BYTES_PER_S: Final = 100_000.0
SAMPLE_BYTES_PER_S: Final = 2_000_000.0


def quotas_make() -> DeviceQuotas:
    """Return full buckets: what an agent kept during an outage of a day goes through at once."""
    return DeviceQuotas(
        Quota(EVENTS_PER_S, 10_000),
        Quota(EVENT_BYTES_PER_S, 10_000_000),
        Quota(SAMPLE_BYTES_PER_S, 20_000_000),
    )
