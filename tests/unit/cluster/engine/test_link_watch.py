"""A link is judged by its probes: how soon, how long, and what is no fault of the link."""

from collections.abc import Callable

import pytest

from apps.cluster.engine.link_watch import CLEAN_S, FIRST_RTT_S, INTERVAL_S, LinkWatch

RTT_S = 0.0005


def play(
    watch: LinkWatch,
    from_s: float,
    until_s: float,
    is_lost: Callable[[int], bool],
    rtt_s: float = RTT_S,
) -> list[tuple[float, bool]]:
    """Probe for some time; return the judgements that differ from the one before."""
    arriving: list[tuple[float, int]] = []
    seen = [(from_s, watch.is_fit(from_s))]
    for tick in range(round(from_s / INTERVAL_S), round(until_s / INTERVAL_S)):
        now_s = tick * INTERVAL_S
        for arrival in [arrival for arrival in arriving if arrival[0] <= now_s]:
            arriving.remove(arrival)
            watch.receive(arrival[1], rtt_s)
        if watch.is_fit(now_s) != seen[-1][1]:
            seen.append((now_s, not seen[-1][1]))
        watch.send(tick, now_s)
        if not is_lost(tick):
            arriving.append((now_s + rtt_s, tick))
    return seen


@pytest.mark.parametrize("rtt_s", [RTT_S, 0.035])
def test_silence_counts_at_once_and_a_link_must_be_clean_before_it_is_used(rtt_s: float) -> None:
    watch = LinkWatch()
    assert play(watch, 0, 5, lambda _: False, rtt_s) == [(0, True)]
    (_, before), (found_s, after) = play(watch, 5, 6, lambda _: True, rtt_s)
    assert (before, after) == (True, False)
    assert found_s - 5 <= 5 * INTERVAL_S + rtt_s
    (_, _), (back_s, is_fit) = play(watch, 6, 10, lambda _: False, rtt_s)
    assert is_fit
    assert CLEAN_S <= back_s - 6 <= CLEAN_S + 5 * INTERVAL_S + rtt_s


def test_a_part_of_the_packets_is_enough_and_a_single_one_is_not() -> None:
    watch = LinkWatch()
    play(watch, 0, 1, lambda _: False)
    assert play(watch, 1, 3, lambda tick: tick % 20 == 0) == [(1, True)]
    assert play(watch, 3, 9, lambda tick: tick % 3 == 0)[1:] == [(pytest.approx(3.1, abs=0.05), False)]


def test_a_link_that_was_broken_before_anybody_looked_is_unfit_soon() -> None:
    (_, before), (found_s, after) = play(LinkWatch(), 0, 5, lambda _: True)
    assert (before, after) == (True, False)
    assert found_s <= FIRST_RTT_S + 5 * INTERVAL_S


def test_answers_that_take_longer_from_now_on_are_learnt() -> None:
    watch = LinkWatch()
    play(watch, 0, 1, lambda _: False)
    assert play(watch, 1, 8, lambda _: False, rtt_s=0.08)[-1][1]


def test_a_pause_of_our_own_is_no_fault_of_the_link() -> None:
    watch = LinkWatch()
    play(watch, 0, 1, lambda _: False)
    for number in range(5):
        watch.send(-number, 1 + number / 1000)
    for number in range(5):
        watch.receive(-number, RTT_S)  # all waited in the socket while we slept
    assert watch.is_fit(4)
