"""Clocks of devices: what they tell of times is said in the portal's clock before anybody reads it.

House rule of names: a field that ends with ``at_s``, ``since_s`` or ``until_s`` is a moment in epoch seconds.
"""

from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final

MOMENTS: Final = ("at_s", "since_s", "until_s")
# Below this the way of the message matters as much as the clock; machines that keep time are far better.
CLOCK_SLACK_S: Final = 1.0
# An agent gives a portal up that is silent for fewer pings than this.
PINGS_REMEMBERED: Final = 5
# A busy portal reads a message up to this late, but not several in a row with the same delay.
LONGEST_DELAY_S, STEADY_COUNT, STEADY_WITHIN_S = 20.0, 3, 0.25


@dataclass(slots=True)
class DeviceClock:
    """How far a device's clock is off: ``offset_s`` is the portal's clock minus the device's, 0 within the slack.

    A ping that had to wait makes the clock look late, never early. So the smallest difference of the last pings counts:
    a portal that hung for ten seconds must not move the times of everything it then reads.

    >>> clock = DeviceClock()
    >>> clock.showed(100.0, now_s=100.1), clock.showed(105.0, now_s=118.0), clock.offset_s
    (False, False, 0.0)
    """

    offset_s: float = 0.0
    _late_s: deque[float] = field(default_factory=lambda: deque(maxlen=PINGS_REMEMBERED))

    def showed(self, at_s: float, now_s: float) -> bool:
        """Take what the clock showed in a ping read at ``now_s``; return whether ``offset_s`` changed."""
        self._late_s.append(now_s - at_s)
        late_s = min(self._late_s)
        is_steady = sum(each - late_s < STEADY_WITHIN_S for each in self._late_s) >= STEADY_COUNT
        if abs(late_s) > CLOCK_SLACK_S and 0 < late_s - self.offset_s < LONGEST_DELAY_S and not is_steady:
            return False
        offset_s = late_s if abs(late_s) > CLOCK_SLACK_S else 0.0
        if bool(offset_s) == bool(self.offset_s) and abs(offset_s - self.offset_s) <= CLOCK_SLACK_S:
            return False
        self.offset_s = offset_s
        return True


def in_portal_time(data: Any, offset_s: float, name: str = "") -> Any:
    """Return what a device said with every moment moved by ``offset_s`` (portal's clock minus the device's).

    Nothing changes while the offset is within ``CLOCK_SLACK_S``. Complexity: linear in the values.

    >>> in_portal_time({"link": "dsl", "up_at_s": 100.0, "rows": [{"since_s": 1}]}, 3600.0)
    {'link': 'dsl', 'up_at_s': 3700.0, 'rows': [{'since_s': 3601.0}]}
    """
    if abs(offset_s) <= CLOCK_SLACK_S:
        return data
    if isinstance(data, dict):
        return {key: in_portal_time(value, offset_s, str(key)) for key, value in data.items()}
    if isinstance(data, list):
        return [in_portal_time(value, offset_s, name) for value in data]
    is_moment = name.endswith(MOMENTS) and isinstance(data, int | float) and not isinstance(data, bool)
    return data + offset_s if is_moment else data
