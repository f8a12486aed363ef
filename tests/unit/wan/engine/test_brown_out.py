"""Lossy links: the prediction against what was measured, the choice against all choices, and its steadiness."""

from itertools import combinations, pairwise
from math import prod
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.wan.pairs.engine.brown_out import DWELL_S, BrownOuts, LossyPath, prospect, worth_using

few = settings(max_examples=30, deadline=None)  # small worlds: more find nothing new

RATE_BPS = 47e6
HEALTHY = LossyPath("healthy", RATE_BPS, 0.02, 0.0)


def total_bps(paths: tuple[LossyPath, ...]) -> float:
    """Return what one connection gets over some links together."""
    prospects = [prospect(path) for path in paths]
    return sum(
        goodput_bps * prod(1 - waiting for other, (_, waiting) in enumerate(prospects) if other != at)
        for at, (goodput_bps, _) in enumerate(prospects)
    )


def test_two_percent_on_one_of_two_links_is_as_bad_as_measured() -> None:
    """36 to 38 Mbit/s on Linux 6.18, where the healthy link alone brings 47."""
    assert total_bps((HEALTHY, LossyPath("lossy", RATE_BPS, 0.02, 0.02))) == pytest.approx(37e6, rel=0.1)


paths = st.lists(
    st.tuples(
        st.floats(1e6, 1e9), st.floats(0.001, 0.3), st.sampled_from([0.0, 1e-4, 1e-3, 0.01, 0.05, 0.5])
    ),
    min_size=1,
    max_size=4,
)


@given(paths)
@few
def test_the_choice_is_nearly_the_best_of_all(links: list[tuple[float, float, float]]) -> None:
    known = {str(at): LossyPath(str(at), *link) for at, link in enumerate(links)}
    chosen = worth_using(list(known.values()), known)
    assert chosen
    best_bps = max(
        total_bps(some) for count in range(1, len(known) + 1) for some in combinations(known.values(), count)
    )
    # Links are judged one by one, and a change must gain a tenth.
    assert total_bps(tuple(known[name] for name in chosen)) >= 0.65 * best_bps


def watch(
    watcher: BrownOuts, from_s: int, to_s: int, loss_ratio: float, carried_bps: float = 0.0
) -> list[bool]:
    """Live through some seconds of a lossy link beside a healthy one; return whether it was avoided, by second."""
    draw, avoided = Random(from_s), []
    for second in range(from_s, to_s):
        for number in range(second * 100, second * 100 + 100):
            watcher.hear("healthy", number, 20.0)
            if draw.random() >= loss_ratio:
                watcher.hear("lossy", number, 20.0)
        assert watcher.is_due(second + 1)
        watcher.look("lossy", second + 1, int(carried_bps / 8 * (second + 1)))
        watcher.weigh({"healthy", "lossy"}, second + 1)
        avoided.append("lossy" in watcher.avoided)
    return avoided


def test_a_lossy_link_is_left_within_ten_seconds_and_taken_back() -> None:
    watcher = BrownOuts({"healthy": RATE_BPS, "lossy": RATE_BPS}, 0.0)
    assert not any(watch(watcher, 0, 60, 0.0005))
    assert watch(watcher, 60, 80, 0.02).index(True) < 10
    assert watch(watcher, 80, 180, 0.0)[-1] is False


def test_a_link_that_carries_its_rate_is_used_whatever_it_loses() -> None:
    """It is full, or its senders get along with the loss, as BBR does."""
    watcher = BrownOuts({"healthy": RATE_BPS, "lossy": RATE_BPS}, 0.0)
    assert not any(watch(watcher, 0, 30, 0.05, carried_bps=0.9 * RATE_BPS))


def test_on_the_edge_the_choice_dwells() -> None:
    watcher = BrownOuts({"healthy": RATE_BPS, "lossy": RATE_BPS}, 0.0)
    avoided = watch(watcher, 0, 600, 0.008)
    changes = [second for second in range(1, 600) if avoided[second] != avoided[second - 1]]
    assert all(later - earlier >= DWELL_S for earlier, later in pairwise(changes))
