"""What a link's silences teach: against a twin that keeps them all, and on tails whose answer is known."""

import math
from random import Random

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.wan.pairs.engine.silence_habit import (
    BUCKET_COUNT,
    FAILURE_EVERY_S,
    FAILURE_S,
    GROWTH,
    LONGEST_S,
    MEMORY_S,
    RARE_S,
    Patience,
    SilenceHabit,
)

few = settings(max_examples=30, deadline=None)  # small worlds: more find nothing new

INTERVAL_S = 0.01
LEAST_S = 0.03
COST_S = 0.3


def habit_of(silences_s: list[float]) -> SilenceHabit:
    habit = SilenceHabit(INTERVAL_S, LEAST_S, now_s=0.0)
    for silence_s in silences_s:
        habit.add(silence_s)
    return habit


@pytest.mark.parametrize(
    ("silences_s", "expected_s"),
    [
        ([], LEAST_S),
        ([0.05], LEAST_S),  # once is no habit
        ([0.05] * 100, 0.05),
        ([0.05] * 100 + [0.6] * 100, LEAST_S),  # every other one lasts: who waits, waits in vain
        ([0.05] * 100 + [0.6] * 10, 0.05),
        ([2.0] * 100, LEAST_S),
    ],
)
def test_a_silence_is_waited_for_while_it_is_likely_to_end(
    silences_s: list[float], expected_s: float
) -> None:
    patience_s = habit_of(silences_s).patience_s(COST_S, LEAST_S)
    assert expected_s <= patience_s <= expected_s * GROWTH**2


def twin_s(silences_s: list[float], cost_s: float) -> float:
    """Return the first edge of a bucket from which on enough silence is to be expected, from all silences at once."""
    edges_s = 1.5 * INTERVAL_S * GROWTH ** np.arange(BUCKET_COUNT + 1)
    ends_s = edges_s[np.searchsorted(edges_s, silences_s, side="right").clip(max=BUCKET_COUNT)]
    edges_s = edges_s[:-1][edges_s[1:] > LEAST_S]
    rests_s = ends_s - edges_s[:, np.newaxis]
    is_longer = rests_s > 1e-9
    counts = is_longer.sum(axis=1)
    due = np.minimum(1, counts) * edges_s**2
    longer = np.maximum(0, np.maximum.accumulate(due) / edges_s**2 - counts)
    failures = MEMORY_S / FAILURE_EVERY_S
    total_s = (rests_s * is_longer).sum(axis=1) + longer * edges_s + failures * FAILURE_S
    return max(LEAST_S, float(edges_s[np.argmax(total_s >= cost_s * (counts + longer + failures))]))


@given(st.lists(st.floats(0.0151, 9.99), max_size=40), st.floats(0.05, 2.0))
@few
def test_as_the_twin_that_keeps_all(silences_s: list[float], cost_s: float) -> None:
    assert habit_of(silences_s).patience_s(cost_s, LEAST_S) == pytest.approx(twin_s(silences_s, cost_s))


def test_what_happened_once_is_no_habit_and_what_happened_twice_is() -> None:
    assert habit_of([0.7]).rare_s(60.0) == 0
    assert 0.7 <= habit_of([0.7, 0.7]).rare_s(60.0) <= 0.7 * GROWTH


@pytest.mark.parametrize("index", [1.5, 2.0, 3.0])
def test_the_rare_silence_of_a_power_law_is_found_from_minutes(index: float) -> None:
    """Of 300 silences in ten minutes the one due once a day is far outside what was seen."""
    expected_s = min(LONGEST_S, 0.02 * (300 * RARE_S / MEMORY_S) ** (1 / index))
    found_s = []
    for seed in range(20):
        draw = Random(seed)
        habit = habit_of([0.02 * (1 - draw.random()) ** (-1 / index) for _ in range(300)])
        found_s.append(habit.rare_s(MEMORY_S))
    assert expected_s / 3 < sorted(found_s)[10] < expected_s * 3


def test_a_bad_time_is_forgotten() -> None:
    habit = habit_of([0.2] * 50)
    assert habit.patience(1.0).down_s > 0.2
    for now_s in range(2, int(10 * MEMORY_S), 10):
        patience = habit.patience(now_s)
    assert patience == Patience(LEAST_S, LEAST_S, LEAST_S)


@given(st.floats(0.015, 1e6), st.floats(0, 1e6))
@few
def test_any_silence_at_any_time_is_taken(silence_s: float, now_s: float) -> None:
    habit = habit_of([silence_s])
    patience = habit.patience(now_s)
    assert LEAST_S <= patience.late_s <= min(patience.lost_s, patience.down_s)
    assert max(patience) < math.inf


@pytest.mark.parametrize(("pause_count", "is_at_once"), [(0, True), (1, True), (4, True), (50, False)])
def test_a_few_pauses_do_not_delay_what_is_sent_again(pause_count: int, is_at_once: bool) -> None:
    patience = habit_of([0.04] * pause_count).patience(10.0)
    assert (patience.lost_s == patience.late_s) is is_at_once
