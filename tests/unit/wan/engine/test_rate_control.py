"""The rate controller on simulated lines and on a recording."""

from statistics import fmean, quantiles

import pytest

from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.lab.traces import mean_rate_bps, read_trace
from tests.unit.wan.engine.shaped_line import play, recorded_rate


def slowed(now_s):
    return 5e6 if 5 <= now_s < 35 else 25e6


def test_the_queue_of_a_line_that_falls_to_a_fifth_is_gone_in_three_seconds_and_the_line_is_used():
    run = play(25e6, slowed, 50)
    assert quantiles(run.during("queue_s", 8, 35), n=20)[-1] < 0.04
    assert fmean(run.during("delivered_bps", 8, 35)) > 0.9 * 5e6
    assert run.during("capacity_bps", 8, 35) == pytest.approx([5e6] * 2700, rel=0.1)
    assert min(run.during("delivered_bps", 42, 50)) > 0.9 * 25e6


def test_the_rate_is_found_without_a_shaper_and_after_an_idle_fall():
    assert play(25e6, slowed, 12, is_shaped=False).capacity_bps[-1] == pytest.approx(5e6, rel=0.1)
    late = play(25e6, slowed, 24, offered_at=lambda now_s: 8e6 * (now_s > 20))
    assert late.capacity_bps[-1] == pytest.approx(5e6, rel=0.1)


@pytest.mark.parametrize("offered_bps", [2e5, 2e6])
@pytest.mark.parametrize("extra_s", [0.04, 0.5])
def test_a_delay_spike_on_a_lightly_used_line_changes_nothing(offered_bps, extra_s):
    run = play(
        25e6,
        lambda _: 25e6,
        15,
        offered_at=lambda _: offered_bps,
        delay_at=lambda at_s: extra_s * (5 < at_s < 9),
    )
    assert set(run.capacity_bps) == {25e6}


@pytest.mark.parametrize("extra_s", [0.04, 0.3])
def test_a_longer_route_under_load_is_told_from_a_queue(extra_s):
    run = play(25e6, lambda _: 25e6, 20, delay_at=lambda at_s: extra_s * (at_s > 5))
    assert set(run.during("capacity_bps", 9, 20)) == {25e6}


def test_random_loss_and_drifting_clocks_change_nothing():
    run = play(25e6, lambda _: 25e6, 300, loss=0.08, delay_at=lambda at_s: 0.0001 * at_s)
    assert set(run.capacity_bps) == {25e6}


def test_an_unused_line_is_tried_again():
    run = play(25e6, slowed, 150, offered_at=lambda now_s: 25e6 * (now_s < 10))
    assert (run.during("capacity_bps", 30, 31)[0], run.capacity_bps[-1]) == (
        pytest.approx(5e6, rel=0.1),
        25e6,
    )


def test_on_a_recording_the_queue_shrinks_and_most_of_the_line_is_used():
    times_ms = read_trace("trace", "traces/phone.down", TOPOLOGIES)
    mean_bps, rate_at = mean_rate_bps(times_ms), recorded_rate(times_ms)
    shaped, free = (play(2 * mean_bps, rate_at, 120, is_shaped=each) for each in (True, False))
    assert fmean(shaped.queue_s) < fmean(free.queue_s) / 5
    assert fmean(shaped.delivered_bps) > 0.65 * fmean(free.delivered_bps)
