"""Whether a provider that replies is too lossy or slow for break-out. No clock, no socket.

Pings to the Internet and the tunnel's probes must agree, as long as the tunnel works. Pings alone may meet a target's
rate limit, and probes alone a fault at the headquarters. What happens under the site's own load does not count.
"""

import math
from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median

from apps.wan.uplinks.engine.link_condition import LinkCondition
from apps.wan.uplinks.engine.provider_health import TICK_S, TUNNEL_WORKS

LOSSY, SLOW = IMPAIRMENTS = ("lossy", "slow")
MEMORY_S, DELAY_MEMORY_S, REPLY_WITHIN_S = 30.0, 8.0, 2.0
# Losses that follow each other are one event, so an outage is none of this. Probes see one direction, pings both.
PING_LOSS_RATIO, PING_LOSS_COUNT, PROBE_LOSS_RATIO = 0.025, 3, 0.008
# Replies are read once per tick, so one that misses a tick took longer than that.
SLOW_RTT_MS, SLOW_PING_COUNT = 1000 * TICK_S, 5
# The hold-down doubles if the provider is impaired again before the longest one would have ended.
HOLD_DOWN_S, MAX_HOLD_DOWN_S = 30.0, 960.0


@dataclass(slots=True)
class _Ping:
    target: str
    sent_s: float
    delay_s: float = math.inf


@dataclass(slots=True)
class ProviderQuality:
    """``impairment`` is one of ``IMPAIRMENTS``, or empty."""

    impairment: str = ""
    _pings: deque[_Ping] = field(default_factory=deque)
    _hold_down_s: float = HOLD_DOWN_S
    _until_s: float = -math.inf

    def record_request(self, target: str, now_s: float) -> None:
        """Record a ping to a target that is known to reply."""
        self._pings.append(_Ping(target, now_s))

    def record_reply(self, target: str, sent_s: float, delay_s: float) -> None:
        """Record a reply."""
        for ping in reversed(self._pings):
            if ping.target == target and abs(ping.sent_s - sent_s) < TICK_S / 4:
                ping.delay_s = delay_s
                return

    def judge(self, now_s: float, tunnel: LinkCondition, *, has_slowed: bool = False) -> None:
        """Update ``impairment``.

        Args:
            has_slowed: whether its measured rate has fallen far below that of another provider.
        """
        pings = self._pings
        while pings and pings[0].sent_s < now_s - MEMORY_S:
            pings.popleft()
        while tunnel.is_loaded and pings and pings[-1].sent_s > now_s - REPLY_WITHIN_S:
            pings.pop()
        found = self._fault(now_s, tunnel) or SLOW * has_slowed
        if found and not self.impairment:
            is_again = now_s - self._until_s < MAX_HOLD_DOWN_S
            self._hold_down_s = min(MAX_HOLD_DOWN_S, 2 * self._hold_down_s) if is_again else HOLD_DOWN_S
        if found:
            self.impairment, self._until_s = found, now_s + self._hold_down_s
        elif now_s >= self._until_s:
            self.impairment = ""

    def _fault(self, now_s: float, tunnel: LinkCondition) -> str:
        has_tunnel = tunnel.state in TUNNEL_WORKS
        probes_are_lost = tunnel.state == LOSSY or tunnel.loss_ratio >= PROBE_LOSS_RATIO
        due = [each for each in self._pings if each.sent_s <= now_s - REPLY_WITHIN_S]
        events = sum(one.delay_s < math.inf == other.delay_s for one, other in pairwise(due))
        # An idle provider is pinged less often, so one loss is enough to keep it out.
        needed = 1 if self.impairment == LOSSY else PING_LOSS_COUNT
        if events >= max(needed, PING_LOSS_RATIO * len(due)) and (probes_are_lost or not has_tunnel):
            return LOSSY
        recent = (each for each in self._pings if each.sent_s > now_s - DELAY_MEMORY_S)
        delays_s = [each.delay_s for each in recent if each.delay_s < math.inf]
        is_late = len(delays_s) >= SLOW_PING_COUNT and median(delays_s) > 1.5 * TICK_S
        return SLOW if is_late and ((tunnel.rtt_ms or 0) >= SLOW_RTT_MS or not has_tunnel) else ""
