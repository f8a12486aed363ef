"""Measures both directions of a site pair's links at its branch, from probes and byte counters. No clock, no socket.

A probe gives the delay towards the branch, and with the round trip also the delay from it, each with the constant
offset between the two clocks. What the branch sent between two probes arrived between their arrivals, which gives the
rate of the upload. So break-out counts too, and the headquarters need not take part.
"""

import math
from bisect import bisect_left
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import fmean
from typing import Final

from apps.wan.reservations.engine.grants import Rates
from apps.wan.uplinks.engine.rate_control import STEP_S, RateControl
from nfvportal.common.probe_exchange import ProbeHeard

COUNTER_HISTORY: Final = 100
# A reading of another link says something about this moment for so long.
FRESH_S: Final = 0.5
# The settled rate follows a change of this share that has lasted so long. It outlasts the test for a foreign delay.
SETTLED_SHARE, SETTLE_S = 0.15, 4.0


@dataclass(slots=True)
class _Direction:
    """``mark`` is the time and the byte count up to which delivery was last measured."""

    control: RateControl
    settled_bps: int
    delay_s: float = math.inf
    mark: tuple[float, float] | None = None
    # When it last had no traffic to speak of, and by how much its delay then exceeded the usual one.
    idle: tuple[float, float] = (-math.inf, 0.0)
    differing: list[tuple[float, float]] = field(default_factory=list)

    def step(self, now_s: float, mark: tuple[float, float], foreign_s: float) -> None:
        before, delay_s = self.mark, self.delay_s
        if before and 0 <= mark[0] - before[0] < STEP_S / 2:
            return
        self.mark, self.delay_s = mark, math.inf
        if before and mark[0] > before[0] and mark[1] >= before[1]:
            self.control.step(now_s, 8 * (mark[1] - before[1]) / (mark[0] - before[0]), delay_s, foreign_s)
            self.idle = (-math.inf, 0.0) if self.control.is_busy else (now_s, self.control.queue_s(delay_s))
            self._settle(now_s)

    def _settle(self, now_s: float) -> None:
        rate_bps = self._rounded(self.control.capacity_bps)
        is_ceiling = rate_bps == self.control.ceiling_bps
        is_alike = abs(rate_bps - self.settled_bps) <= (0 if is_ceiling else SETTLED_SHARE * self.settled_bps)
        # Only traffic that goes on confirms a lower rate: it would have disproved a wrong one.
        if is_alike or (rate_bps < self.settled_bps and not self.control.is_busy):
            self.differing.clear()
            return
        self.differing.append((now_s, rate_bps))
        if now_s - self.differing[0][0] >= SETTLE_S:
            self.settled_bps = self._rounded(fmean(each for _, each in self.differing))
            self.differing.clear()

    def _rounded(self, rate_bps: float) -> int:
        ceiling_bps = self.control.ceiling_bps
        return int(ceiling_bps if rate_bps >= (1 - SETTLED_SHARE) * ceiling_bps else round(rate_bps, -3))


@dataclass(slots=True)
class _Link:
    """``echo`` is when our newest echoed probe left, and when it arrived on the peer's clock."""

    up: _Direction
    down: _Direction
    stepped_s: float = -math.inf
    echo: tuple[float, float] = (-math.inf, 0.0)
    sent: deque[tuple[float, int]] = field(default_factory=lambda: deque(maxlen=COUNTER_HISTORY))

    def sent_until(self, at_s: float) -> float:
        """Return the interface's counter at a past moment."""
        after = min(bisect_left(self.sent, (at_s, 0)), len(self.sent) - 1)
        (early_s, early), (late_s, late) = self.sent[max(0, after - 1)], self.sent[after]
        return early + (late - early) * (at_s - early_s) / (late_s - early_s) if late_s > early_s else early


class LinkMeters:
    """Takes the configured bandwidth of each link, by name, and ``own_queue_s`` of ``RateControl``."""

    def __init__(self, ceilings: Mapping[str, Rates], own_queue_s: float = math.inf) -> None:
        self._links = {
            name: _Link(
                _Direction(RateControl(up, own_queue_s), up), _Direction(RateControl(down, own_queue_s), down)
            )
            for name, (up, down) in ceilings.items()
        }

    def hear(self, probe: ProbeHeard) -> bool:
        """Take a probe; return whether its link is due for a ``step``."""
        link, down_s = self._links[probe.link], probe.at_s - probe.sent_s
        link.down.delay_s = min(link.down.delay_s, down_s)
        if probe.rtt_ms is not None and probe.echoed_s is not None and probe.echoed_s > link.echo[0]:
            up_s = probe.rtt_ms / 1000 - down_s
            link.up.delay_s, link.echo = min(link.up.delay_s, up_s), (probe.echoed_s, probe.echoed_s + up_s)
        return probe.at_s - link.stepped_s >= 0.9 * STEP_S

    def step(self, name: str, now_s: float, received_bytes: int, sent_bytes: int) -> None:
        """Take the counters of everything that a link's line has carried."""
        link = self._links[name]
        link.stepped_s = now_s
        link.sent.append((now_s, sent_bytes))
        others = [each for each in self._links.values() if each is not link]
        if link.down.delay_s < math.inf:
            link.down.step(now_s, (now_s, received_bytes), _shared_s([each.down for each in others], now_s))
        if link.up.delay_s < math.inf:
            mark = link.echo[1], link.sent_until(link.echo[0])
            link.up.step(now_s, mark, _shared_s([each.up for each in others], now_s))

    def rates(self, name: str) -> Rates:
        """Return what a link delivers. It changes every few seconds at most."""
        link = self._links[name]
        return Rates(link.up.settled_bps, link.down.settled_bps)

    def shaped(self, name: str) -> Rates:
        """Return what may be sent over a link now."""
        link = self._links[name]
        return Rates(int(link.up.control.shaper_bps), int(link.down.control.shaper_bps))


def _shared_s(others: list[_Direction], now_s: float) -> float:
    """Return the extra delay that all idle links have too. It arises at a gateway, or on the headquarters' line."""
    return min((each.idle[1] for each in others if now_s - each.idle[0] < FRESH_S), default=0.0)
