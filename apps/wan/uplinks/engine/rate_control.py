"""Estimates the rate of one direction of a link from its delay and what it delivers. No clock, no socket.

While every probe waits in a queue, the link is busy, so what it delivers is its rate. The shaper is then set below that
until the queue is gone, and rises again for as long as traffic uses it. Loss is ignored. A delay is not taken for our
queue if there is too little traffic to build one, or if it stays although much less is sent.
"""

import math
from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

STEP_S: Final = 0.1
# Queueing delay that counts as congestion. A link whose rate keeps changing needs a queue to be of use.
STEADY_QUEUE_S, VARIABLE_QUEUE_S = 0.015, 0.15
FRAME_BITS: Final = 12_000
# Less than this is probes and a few calls. It is also the lowest estimate.
LEAST_BPS: Final = 500_000
# The shaper's share of the rate: at most and at least while a queue drains, and the time in which it should.
CRUISE_SHARE, DRAIN_SHARE, DRAIN_S = 0.95, 0.4, 0.5
# The shaper rises while this share of it is used: slowly up to NEAR times a known rate, and ever faster beyond.
USED_SHARE, NEAR = 0.7, 1.2
SLOW_GAIN_PER_S, FAST_GAIN_PER_S, ACCELERATION_PER_S = 0.1, 1.2, 1.5
# Without congestion for so long, both rise without traffic too: steering would never try the link again.
FORGET_AFTER_S, FORGET_GAIN_PER_S = 30.0, 0.03
# Two clocks may drift apart this fast. The base delay follows a delay that is not ours within about FOLLOW_S.
DRIFT, FOLLOW_S, CLOCK_JUMP_S = 0.0002, 5.0, 60.0
# Traffic far below the estimate has built a queue only if the delay rose in so many steps, each by so much.
RISE_COUNT, RISE_S = 3, 0.01
# A delay is foreign if it stays within this share for so long, while the delivered rate falls below the other share.
FLAT_SHARE, FLAT_S, FALLEN_SHARE = 0.25, 1.5, 0.6
MEAN_OVER_S, BUSY_MEMORY_S = 0.4, 3.0
# The link is variable if half of the last rates that were found differ this much from the one before.
FOUND_COUNT, CHANGE = 4, 1.25


@dataclass(slots=True)
class _Congestion:
    """A run of steps with a queue. ``before`` has capacity and shaper at its start."""

    before: tuple[float, float]
    highest_s: float
    flat_queue_s: float
    flat_since_s: float
    flat_bps: float
    rise_count: int = 1
    delivered_bps: float | None = None
    is_ours: bool = False


@dataclass(slots=True)
class RateControl:
    """Call ``step`` at most every ``STEP_S``.

    Attributes:
        own_queue_s: a longer queue counts as ours without having been seen to rise, if there is traffic.
        capacity_bps: the estimate.
        shaper_bps: what may be sent now. Neither exceeds ``ceiling_bps``.
    """

    ceiling_bps: float
    own_queue_s: float = math.inf
    capacity_bps: float = field(init=False)
    shaper_bps: float = field(init=False)
    _base_s: float = math.inf
    _stepped_s: float = math.nan
    _mean_bps: float = 0.0
    _busy_s: float = -math.inf
    _congested_s: float = -math.inf
    _gain_per_s: float = SLOW_GAIN_PER_S
    _congestion: _Congestion | None = None
    _found_bps: deque[float] = field(default_factory=lambda: deque(maxlen=FOUND_COUNT + 1))

    def __post_init__(self) -> None:
        self.capacity_bps = self.shaper_bps = self.ceiling_bps

    def step(self, now_s: float, delivered_bps: float, delay_s: float, foreign_s: float = 0.0) -> None:
        """Take what happened since the last step.

        Args:
            delay_s: the lowest one-way delay, plus any constant.
            foreign_s: a part of it that is known to arise elsewhere.
        """
        elapsed_s = STEP_S if math.isnan(self._stepped_s) else now_s - self._stepped_s
        self._stepped_s = now_s
        if delay_s - self._base_s > CLOCK_JUMP_S:  # the peer has restarted
            self._base_s = delay_s
        self._base_s = min(delay_s, self._base_s + DRIFT * elapsed_s)
        self._mean_bps += (delivered_bps - self._mean_bps) * min(1.0, elapsed_s / MEAN_OVER_S)
        if self._mean_bps >= self.capacity_bps / 2:
            self._busy_s = now_s
        queue_s = self.queue_s(delay_s) - foreign_s
        if queue_s > self._tolerated_s:
            self._on_queue(now_s, elapsed_s, delivered_bps, queue_s)
        else:
            self._on_clear(now_s, elapsed_s, delivered_bps)
        least_bps = min(LEAST_BPS, self.ceiling_bps)
        self.capacity_bps = min(self.ceiling_bps, max(least_bps, self.capacity_bps))
        self.shaper_bps = min(self.ceiling_bps, max(least_bps, self.shaper_bps))

    def queue_s(self, delay_s: float) -> float:
        """Return by how much a delay exceeds that of the empty link."""
        return max(0.0, delay_s - self._base_s)

    @property
    def is_busy(self) -> bool:
        """Whether traffic may have built a queue."""
        return self._mean_bps >= min(LEAST_BPS, self.ceiling_bps / 2)

    @property
    def _tolerated_s(self) -> float:
        changes = sum(max(pair) > CHANGE * min(pair) for pair in pairwise(self._found_bps))
        limit_s = VARIABLE_QUEUE_S if 2 * changes >= FOUND_COUNT else STEADY_QUEUE_S
        return limit_s + FRAME_BITS / self.capacity_bps

    def _on_queue(self, now_s: float, elapsed_s: float, delivered_bps: float, queue_s: float) -> None:
        if (run := self._congestion) is None:  # the queue may have formed at the end of this step
            before = self.capacity_bps, self.shaper_bps
            self._congestion = _Congestion(before, queue_s, queue_s, now_s, self._mean_bps)
            return
        if queue_s > 1.1 * run.highest_s + RISE_S:
            run.highest_s, run.rise_count = queue_s, run.rise_count + 1
        if abs(queue_s - run.flat_queue_s) > FLAT_SHARE * run.flat_queue_s:
            run.flat_queue_s, run.flat_since_s, run.flat_bps = queue_s, now_s, self._mean_bps
        if run.delivered_bps is None:
            run.delivered_bps = delivered_bps
        run.delivered_bps += (delivered_bps - run.delivered_bps) * min(1.0, elapsed_s / MEAN_OVER_S)
        was_full = now_s - self._busy_s < BUSY_MEMORY_S
        has_built_up = run.rise_count >= RISE_COUNT or queue_s > self.own_queue_s
        run.is_ours |= self.is_busy and (was_full or has_built_up)
        is_flat = now_s - run.flat_since_s > FLAT_S + queue_s
        if not run.is_ours:
            self._base_s += queue_s * min(1.0, elapsed_s / FOLLOW_S)
        elif is_flat and run.delivered_bps < max(FALLEN_SHARE * run.flat_bps, 1.1 * LEAST_BPS):
            self._base_s += queue_s
            self.capacity_bps, self.shaper_bps = run.before
            self._congestion, self._busy_s = None, -math.inf
        else:
            excess_s = queue_s - self._tolerated_s
            share = max(DRAIN_SHARE, CRUISE_SHARE - excess_s / DRAIN_S)
            self.capacity_bps, self.shaper_bps = run.delivered_bps, share * run.delivered_bps
            self._congested_s = now_s

    def _on_clear(self, now_s: float, elapsed_s: float, delivered_bps: float) -> None:
        run, self._congestion = self._congestion, None
        if run and run.is_ours:
            self._found_bps.append(self.capacity_bps)
            self.shaper_bps, self._gain_per_s = CRUISE_SHARE * self.capacity_bps, SLOW_GAIN_PER_S
            return
        self.capacity_bps = max(self.capacity_bps, self._mean_bps)
        step_s = min(elapsed_s, 2 * STEP_S)
        if delivered_bps >= USED_SHARE * self.shaper_bps:
            if not self._is_near_known_rate():
                self._gain_per_s = min(FAST_GAIN_PER_S, self._gain_per_s + ACCELERATION_PER_S * step_s)
            self.shaper_bps *= 1 + self._gain_per_s * step_s
        elif now_s - self._congested_s > FORGET_AFTER_S:
            growth = 1 + FORGET_GAIN_PER_S * min(elapsed_s, FORGET_AFTER_S)
            self.capacity_bps *= growth
            self.shaper_bps = max(self.shaper_bps, self.capacity_bps)

    def _is_near_known_rate(self) -> bool:
        """A rate is known once it has been found twice in a row."""
        last = list(self._found_bps)[-2:]
        is_known = len(last) == 2 and max(last) <= CHANGE * min(last) and self._tolerated_s < VARIABLE_QUEUE_S
        return is_known and self.shaper_bps < NEAR * last[-1]
