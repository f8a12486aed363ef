"""When a direct path is dialled and used."""

import pytest

from apps.wan.direct.engine.dialling import Phase, phase_at
from apps.wan.direct.engine.path_watch import PathWatch


def usable_at(arrivals, until, peer_hears=True):
    """Return the ticks of 1/128 s at which a path is usable. Each probe has the number of its tick."""
    watch, found = PathWatch(1 / 128, 3), []
    for tick in range(until):
        if tick in arrivals:
            watch.take(tick / 128, tick, peer_hears=peer_hears)
        watch.judge(tick / 128)
        found += [tick] * watch.is_usable
    return found


def test_a_path_fails_after_three_lost_probes_and_returns_after_a_growing_hold_down():
    usable = usable_at(set(range(1000)) - {*range(100, 110), *range(400, 410)}, 1000)
    assert usable == [*range(9, 102), *range(230, 402), *range(658, 1000)]


def test_a_path_that_works_one_way_is_not_used():
    assert usable_at(range(100), 100, peer_hears=False) == []


@pytest.mark.parametrize(("every", "is_used"), [(100, True), (12, False)])
def test_a_lossy_path_is_left(every, is_used):
    assert (999 in usable_at({tick for tick in range(1000) if tick % every != 11}, 1000)) == is_used


def test_both_ends_prime_before_either_dials_and_pause_until_nats_forget():
    ticks = [[phase_at(tick / 10, is_first=each) for tick in range(1000)] for each in (True, False)]
    assert [each.index(Phase.DIAL) for each in ticks] == [3, 7]
    assert all(each[0] is each[499] is Phase.PRIME for each in ticks)
    assert ticks[0][30] is ticks[1][30] is Phase.DIAL_FORWARDED
    assert ticks[0][:500].count(Phase.PAUSE) > 300
