"""A line with a queue behind a shaper that ``RateControl`` sets, as a fluid in steps of 10 ms."""

from collections import deque
from dataclasses import dataclass, field

from apps.wan.uplinks.engine.rate_control import STEP_S, RateControl

TICK_S, FEEDBACK_TICKS = 0.01, 3


@dataclass
class Run:
    """A value for each tick."""

    queue_s: list = field(default_factory=list)
    delivered_bps: list = field(default_factory=list)
    capacity_bps: list = field(default_factory=list)

    def during(self, name, from_s, until_s):
        return getattr(self, name)[round(from_s / TICK_S) : round(until_s / TICK_S)]


def play(
    ceiling_bps,
    rate_at,
    seconds,
    *,
    offered_at=None,
    delay_at=None,
    loss=0.0,
    buffer_bits=5e6,
    is_shaped=True,
):
    """``rate_at``, ``offered_at`` and ``delay_at`` take a time. By default, the sender always has more."""
    control, run = RateControl(ceiling_bps), Run()
    entered = left = stepped_bits = stepped_s = 0.0
    probes, delays_s, shapers = deque(), [], deque([ceiling_bps] * FEEDBACK_TICKS)
    for tick in range(round(seconds / TICK_S)):
        now_s, allowed_bps = tick * TICK_S, shapers.popleft()
        sent_bps = min(offered_at(now_s) if offered_at else ceiling_bps, allowed_bps if is_shaped else 1e12)
        entered = min(entered + sent_bps * (1 - loss) * TICK_S, left + buffer_bits)
        probes.append((entered, now_s))
        carried = min(entered - left, rate_at(now_s) * TICK_S)
        left += carried
        while probes and probes[0][0] <= left + 1e-6:
            delays_s.append(now_s - probes.popleft()[1] + (delay_at(now_s) if delay_at else 0))
        if delays_s and now_s - stepped_s >= STEP_S - 1e-9:
            control.step(now_s, (left - stepped_bits) / (now_s - stepped_s), min(delays_s))
            delays_s, stepped_bits, stepped_s = [], left, now_s
        shapers.append(control.shaper_bps)
        run.queue_s.append(now_s - probes[0][1] if probes else 0.0)
        run.delivered_bps.append(carried / TICK_S)
        run.capacity_bps.append(control.capacity_bps)
    return run


def recorded_rate(times_ms):
    """Return the rate over time of a recording in Mahimahi's format, which repeats."""
    rates = [0.0] * (times_ms[-1] // 10 + 1)
    for at_ms in times_ms:
        rates[at_ms // 10] += 12_000 / TICK_S
    return lambda now_s: rates[round(now_s / TICK_S) % len(rates)]
