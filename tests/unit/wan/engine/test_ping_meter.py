"""An uplink without a tunnel, measured by its health checks."""

import heapq

import pytest

from apps.wan.reservations.engine.grants import Rates
from apps.wan.uplinks.engine.ping_meter import PingMeter
from apps.wan.uplinks.engine.provider_health import TICK_S

CEILING, TARGET, BASE_S = Rates(10_000_000, 50_000_000), "192.0.2.1", 0.02
UP, DOWN = 0, 1


def play(seconds, direction=UP, line_bps=0, is_lost=lambda tick: False):
    """Fill one direction of a line as far as the shaper allows. Return the meter, its windows and the last queue."""
    meter, replies, windows = PingMeter("wan1", CEILING), [], []
    counters, queue_bits = [0, 0], 0.0
    for tick in range(round(seconds / TICK_S)):
        now_s, queue_s = tick * TICK_S, 0.0
        if line_bps and now_s > 2:
            waiting_bits = min(queue_bits + meter.shaped[direction] * TICK_S, line_bps)
            carried_bits = min(waiting_bits, line_bps * TICK_S)
            counters[direction] += int((carried_bits if direction == DOWN else waiting_bits - queue_bits) / 8)
            queue_bits = waiting_bits - carried_bits
            queue_s = queue_bits / line_bps
        meter.record_request(TARGET, now_s)
        if not is_lost(tick):
            heapq.heappush(replies, (now_s + BASE_S + queue_s, now_s))
        while replies and replies[0][0] <= now_s:
            arrived_s, sent_s = heapq.heappop(replies)
            meter.record_reply(TARGET, sent_s, arrived_s - sent_s)
        meter.step(now_s, counters[DOWN], counters[UP])
        windows += filter(None, [meter.window()])
    return meter, windows, queue_s


def test_an_idle_line_keeps_its_bandwidth_and_shows_its_loss():
    meter, windows, _ = play(60, is_lost=lambda tick: tick % 10 == 0)
    assert meter.rates == meter.shaped == CEILING
    assert windows[-1]["rtt_ms"] == pytest.approx(1000 * BASE_S)
    losses = [each["loss_ratio"] for each in windows[5:]]
    assert sum(losses) / len(losses) == pytest.approx(0.1, abs=0.02)


@pytest.mark.parametrize("direction", [UP, DOWN])
def test_the_shaper_follows_a_line_that_delivers_less_in_that_direction_alone(direction):
    line_bps = CEILING[direction] * 0.4
    meter, _, queue_s = play(40, direction, line_bps)
    assert meter.rates[direction] == pytest.approx(line_bps, rel=0.25)
    assert meter.rates[1 - direction] == CEILING[1 - direction]
    assert queue_s < 0.1
