"""Measures an uplink that has no tunnel, from its health checks and byte counters. No clock, no socket.

A ping cannot show in which direction it has waited. Its extra delay counts for the direction that is fuller.
"""

from collections import deque
from dataclasses import dataclass
from statistics import fmean, pstdev
from typing import Any, Final

from apps.wan.reservations.engine.grants import Rates
from apps.wan.uplinks.engine.link_condition import LinkCondition
from apps.wan.uplinks.engine.link_meter import LinkMeters
from apps.wan.uplinks.engine.provider_health import TICK_S
from apps.wan.uplinks.engine.rate_control import DRIFT, LEAST_BPS
from nfvportal.common.probe_exchange import ProbeHeard

WINDOW_S, LOST_AFTER_S = 1.0, 2.0
# Without traffic, a longer RTT is no queue of ours. The base follows it by this share with each reply.
FOLLOW_SHARE: Final = 0.1
# Pings are too rare to see a queue rise: it can fill between two of them.
OWN_QUEUE_S: Final = 0.1


@dataclass(slots=True)
class _Ping:
    target: str
    sent_s: float
    is_answered: bool = False


class PingMeter:
    """``condition`` is that of the last window."""

    def __init__(self, name: str, ceiling: Rates) -> None:
        self.name, self.ceiling, self.condition = name, ceiling, LinkCondition()
        self._meters = LinkMeters({name: ceiling}, OWN_QUEUE_S)
        self._pings: deque[_Ping] = deque()
        self._rtts_s: list[float] = []
        # By target: the RTT of the empty line, and its time.
        self._bases_s: dict[str, tuple[float, float]] = {}
        self._load = Rates(0, 0)
        # The time and both counters at the last step, and at the start of the window.
        self._last: tuple[float, int, int] | None = None
        self._began: tuple[float, int, int] | None = None

    @property
    def rates(self) -> Rates:
        """What the line delivers."""
        return self._meters.rates(self.name)

    @property
    def shaped(self) -> Rates:
        """What may be sent now."""
        return self._meters.shaped(self.name)

    def record_request(self, target: str, now_s: float) -> None:
        """Record a ping to a target that is known to reply."""
        self._pings.append(_Ping(target, now_s))

    def record_reply(self, target: str, sent_s: float, rtt_s: float) -> None:
        """Record a reply. Those to other pings are ignored."""
        own = (
            each for each in self._pings if each.target == target and abs(each.sent_s - sent_s) < TICK_S / 4
        )
        if (ping := next(own, None)) is None:
            return
        ping.is_answered = True
        self._rtts_s.append(rtt_s)
        base_s, since_s = self._bases_s.get(target, (rtt_s, sent_s))
        base_s = min(rtt_s, base_s + DRIFT * (sent_s - since_s))
        if max(self._load) < LEAST_BPS:
            base_s += FOLLOW_SHARE * (rtt_s - base_s)
        self._bases_s[target] = base_s, sent_s
        up_share, down_share = (used / most for used, most in zip(self._load, self.rates, strict=True))
        extra_s, at_s = rtt_s - base_s, sent_s + rtt_s
        down_s = extra_s if down_share > up_share else 0.0
        self._meters.hear(ProbeHeard(self.name, at_s, at_s - down_s, sent_s, rtt_ms=1000 * extra_s))

    def step(self, now_s: float, received_bytes: int, sent_bytes: int) -> None:
        """Take the interface's counters, after the replies that have arrived."""
        now = now_s, received_bytes, sent_bytes
        self._load, self._last = _rates(self._last or now, now), now
        self._began = self._began or now
        self._meters.step(self.name, *now)

    def window(self) -> dict[str, Any] | None:
        """Return the measurements since the last window, once that is long enough ago."""
        if not (self._began and self._last) or (interval_s := self._last[0] - self._began[0]) < WINDOW_S:
            return None
        due = []
        while self._pings and self._pings[0].sent_s < self._last[0] - LOST_AFTER_S:
            due.append(self._pings.popleft())
        load, rtts_ms = _rates(self._began, self._last), [1000 * each for each in self._rtts_s]
        self._began, self._rtts_s = self._last, []
        rtt_ms = round(fmean(rtts_ms), 3) if rtts_ms else None
        loss_ratio = fmean(not each.is_answered for each in due) if due else None
        self.condition.add(interval_s, rtt_ms, loss_ratio, load, self.rates)
        return {
            "interval_s": round(interval_s, 2),
            "rtt_ms": rtt_ms,
            "jitter_ms": round(pstdev(rtts_ms), 3) if rtts_ms[1:] else None,
            "loss_ratio": loss_ratio,
            "rx_bps": load.down_bps,
            "tx_bps": load.up_bps,
        }


def _rates(before: tuple[float, int, int], now: tuple[float, int, int]) -> Rates:
    """A counter that has fallen belongs to a new interface."""
    if (elapsed_s := now[0] - before[0]) <= 0:
        return Rates(0, 0)
    return Rates(*(int(8 * max(0, now[at] - before[at]) / elapsed_s) for at in (2, 1)))
