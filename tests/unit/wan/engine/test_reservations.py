"""Grants of links and rates, and delay histograms."""

import math
from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st

from apps.wan.reservations.engine.delay_histogram import bucket_of, merged, percentile_ms
from apps.wan.reservations.engine.grants import Demand, Rates, allocate

LINKS = {"x": Rates(10, 20), "y": Rates(10, 10), "z": Rates(5, 5)}
link_lists = st.lists(st.sampled_from(sorted(LINKS)), unique=True).map(tuple)
rates = st.builds(Rates, st.integers(1, 10), st.integers(1, 10))


@given(st.lists(st.builds(Demand, st.just(0), st.integers(0, 2), link_lists, rates), max_size=8), link_lists)
def test_grants_fit_and_lower_priorities_never_affect_higher_ones(drawn, working):
    demands = [replace(each, number=at) for at, each in enumerate(drawn)]
    grants = allocate(demands, LINKS, [working])
    assert grants == allocate(demands[::-1], LINKS, [working])
    for each in demands:
        assert grants[each.number].link in (set(each.links) & set(working) or {None})
    for link, capacity in LINKS.items():
        for direction in (0, 1):
            assert (
                sum(each.rates[direction] for each in grants.values() if each.link == link)
                <= capacity[direction]
            )
    assert allocate([each for each in demands if each.priority], LINKS, [working]).items() <= grants.items()


def test_a_displaced_reservation_does_not_displace_its_equal():
    top, displaced, booked = (
        Demand(1, 9, ("x", "y"), Rates(9, 9)),
        Demand(2, 1, ("y", "z"), Rates(5, 5)),
        Demand(3, 1, ("z",), Rates(3, 3)),
    )
    assert allocate([top, displaced, booked], LINKS, ["yz"]) == {
        1: ("y", (9, 9)),
        2: ("z", (2, 2)),
        3: ("z", (3, 3)),
    }


def test_a_worse_tier_is_a_last_resort():
    demands = [Demand(1, 0, ("x", "y"), Rates(1, 1)), Demand(2, 0, ("x",), Rates(1, 1))]
    assert allocate(demands, LINKS, ["y", "xy"]) == {1: ("y", (1, 1)), 2: ("x", (1, 1))}


@given(st.lists(st.floats(1, 2000), min_size=1), st.sampled_from([50, 99]))
def test_percentiles_are_at_most_one_step_too_high(delays_ms, percent):
    exact = sorted(delays_ms)[math.ceil(len(delays_ms) * percent / 100) - 1]
    assert (
        0.999 <= percentile_ms(merged([(bucket_of(each), 1)] for each in delays_ms), percent) / exact <= 1.051
    )
