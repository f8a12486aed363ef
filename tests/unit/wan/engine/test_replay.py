"""The replay's parts: links against a twin that carries packet by packet, Multipath TCP against what was measured."""

from pathlib import Path

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from apps.wan.pairs.engine.detector import LinkDown
from tests.benchmarks import wan_multipath
from tests.benchmarks.wan_multipath import delivered_packets
from tests.benchmarks.wan_recordings import PACKET_BYTES, Direction, Times, recorded, steady
from tests.benchmarks.wan_replay_pair import Replay, sent_ms

few = settings(max_examples=30, deadline=None)  # small worlds: more find nothing new

DELAY_MS = 7.0


def twin_ms(carried_ms: list[int], packets: list[tuple[int, int]]) -> list[float]:
    """Carry packets (sent, size) one after the other; each opportunity takes what waits, up to its bytes."""
    waiting = [[at, sent, size] for at, (sent, size) in enumerate(packets)]
    arrived_ms = [float("inf")] * len(packets)
    for now_ms in carried_ms:
        room = PACKET_BYTES
        while room and waiting and waiting[0][1] <= now_ms:
            taken = min(room, waiting[0][2])
            room -= taken
            waiting[0][2] -= taken
            if not waiting[0][2]:
                arrived_ms[waiting.pop(0)[0]] = now_ms + DELAY_MS
    return arrived_ms


@given(
    st.lists(st.integers(0, 60), max_size=30),
    st.lists(st.tuples(st.integers(0, 40), st.sampled_from([100, 750, 1500])), min_size=1, max_size=20),
)
@few
def test_packets_arrive_as_the_twin_carries_them(
    carried_ms: list[int], packets: list[tuple[int, int]]
) -> None:
    carried_ms, packets = sorted(carried_ms), sorted(packets, key=lambda packet: packet[0])
    direction = Direction(np.array(carried_ms, np.int64), DELAY_MS)
    sent, sizes = (np.array(column, np.float64) for column in zip(*packets, strict=True))
    assert direction.arrivals_ms(sent, sizes).tolist() == twin_ms(carried_ms, packets)


def test_a_recording_begins_anew_at_its_end(tmp_path: Path) -> None:
    path = tmp_path / "x.up"
    path.write_text("1\n1\n4\n10\n")
    assert recorded(path, 25).tolist() == [1, 1, 4, 10, 11, 11, 14, 20, 21, 21, 24]


def lost_ms(left_after_ms: int | None, *, is_sent_again: bool = False, patience_ms: int = 0) -> float:
    """Return what a black hole of one of two links of 50 Mbit/s costs in the two seconds after it."""
    rate_bps, cut_ms, end_ms = 47e6, 1000, 3000
    healthy = np.bincount(steady(rate_bps, end_ms), minlength=end_ms)
    broken = np.where(np.arange(end_ms) < cut_ms, healthy, 0)
    routes = np.stack([np.zeros(end_ms, np.int64), np.ones(end_ms, np.int64)])
    again = np.zeros_like(routes)
    if left_after_ms is not None:
        routes[0, cut_ms + left_after_ms :] = 1
        again[0, cut_ms + left_after_ms] = end_ms * is_sent_again
    window = int(rate_bps * 0.04 / 8 / PACKET_BYTES)
    acks_ms = np.full((2, end_ms), 10)
    delivered = delivered_packets(
        np.stack([broken, healthy]),
        np.array([10, 10]),
        acks_ms,
        routes,
        again,
        np.full(end_ms, patience_ms),
        np.array([window] * 2),
    )
    # Until the cut both links deliver what they carry, but for what is on its way.
    return end_ms - cut_ms - (delivered - 2 * healthy[:cut_ms].sum()) * PACKET_BYTES * 8 / rate_bps * 1000


@pytest.mark.slow
def test_multipath_tcp_loses_what_was_measured_of_the_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    """In ms of the healthy link: 752 alone, 46 to 60 when the subflow is moved soon, 76 when after 150 ms."""
    # Not worth compiling for so few packets.
    monkeypatch.setattr(wan_multipath, "_deliver", wan_multipath._deliver.py_func)
    assert lost_ms(None) == pytest.approx(752, rel=0.1)
    assert lost_ms(60) < 60
    assert lost_ms(150) == pytest.approx(76, rel=0.1)
    assert lost_ms(300, is_sent_again=True) < 120
    assert lost_ms(None, patience_ms=100) < 120


def replay_of(pauses_ms: list[tuple[int, int]], until_ms: int, *, is_hedging: bool = False) -> Replay:
    """Return two gateways with a link that pauses beside a steady one."""
    healthy = Direction(steady(10e6, until_ms), DELAY_MS)
    pausing = healthy
    for from_ms, to_ms in pauses_ms:
        pausing = pausing.cut(from_ms, to_ms)

    def ways(direction: Direction) -> tuple[Times, Times]:
        sent = [sent_ms(end, until_ms) for end in range(2)]
        a, b = (direction.arrivals_ms(times_ms, np.full(len(times_ms), 102.0)) for times_ms in sent)
        return a, b

    return Replay({"radio": ways(pausing), "steady": ways(healthy)}, until_ms, is_hedging=is_hedging)


def test_people_hear_of_no_habit_and_traffic_leaves_long_silences_at_once() -> None:
    short = [(at, at + 60) for at in range(300, 4500, 300)]
    replay = replay_of([*short, (5000, 5900)], 6500)
    replay.run(6500)
    for end in replay.ends:
        assert len([action for _, action in end.told if isinstance(action, LinkDown)]) <= 2
        late = [choice for choice in end.choices if choice.at_ms > 5000]
        left_ms = next(choice.at_ms for choice in late if "radio" not in choice.multipath)
        back_ms = next(
            choice.at_ms for choice in late if choice.at_ms > left_ms and "radio" in choice.multipath
        )
        assert left_ms < 5200
        assert 5900 < back_ms < 5980


def test_bulk_data_sits_out_the_pauses_that_acknowledgements_flee_and_leaves_a_black_hole() -> None:
    replay = replay_of([(at, at + 150) for at in range(300, 9000, 300)], 10_000)
    replay.run(9000)
    for end in replay.ends:
        learned = [choice for choice in end.choices if choice.at_ms > 6000]
        assert all("radio" in choice.bulk for choice in learned)
        assert sum("radio" not in choice.multipath for choice in learned) >= 7
        assert end.detector.pausing == {"radio"}
    for end in replay.cut("radio", 500):
        assert "radio" not in end.choices[-1].bulk


@pytest.mark.slow
def test_hedged_data_stays_until_the_link_is_called_down() -> None:
    pauses_ms = [(at, at + 40 + at % 1100 // 3) for at in range(500, 15_000, 500)]
    replay = replay_of(pauses_ms, 27_000, is_hedging=True)
    replay.run(16_000)
    for end in replay.cut("radio", 10_500):
        (told_ms,) = (at_ms for at_ms, action in end.told if isinstance(action, LinkDown))
        assert {choice.hedged for choice in end.choices} == {frozenset({"radio"})}
        assert next(choice.at_ms for choice in end.choices if "radio" not in choice.bulk) == told_ms
        assert next(choice.at_ms for choice in end.choices if "radio" in choice.lost) < told_ms


def test_after_a_long_pause_bulk_data_stays_away_while_the_old_queue_drains() -> None:
    usual = [(at, at + 150) for at in range(300, 9000, 300)]
    replay = replay_of([*usual, (9500, 11_000), (11_300, 11_450)], 12_500)
    replay.run(12_500)
    for end in replay.ends:
        late = [choice for choice in end.choices if choice.at_ms > 10_900]
        assert next(choice.at_ms for choice in late if "radio" in choice.multipath) < 11_100
        assert 11_500 < next(choice.at_ms for choice in late if "radio" in choice.bulk) < 11_600


def test_just_after_a_long_pause_only_the_acknowledgements_of_bulk_data_sit_out_the_next_one() -> None:
    usual = [(at, at + 40 + at % 1100 // 3) for at in range(500, 15_000, 500)]
    replay = replay_of([*usual, (15_500, 16_700), (17_500, 17_800), (19_500, 19_800)], 20_000)
    replay.run(17_750)
    for end in replay.ends:
        assert "radio" in end.choices[-1].multipath
        assert "radio" not in end.detector.usable(is_multipath=True)
    for end in replay.cut("radio", 2000):
        lost = next(choice for choice in end.choices if "radio" in choice.lost)
        assert "radio" not in lost.multipath, "what was under way is sent again only where it has left"
    replay.run(19_750)
    assert not any("radio" in end.choices[-1].multipath for end in replay.ends)


def test_a_bad_moment_does_not_make_bulk_data_wait_at_the_next_failure() -> None:
    replay = replay_of([(500, 1000), (1500, 2000)], 7000)
    replay.run(6000)
    for end in replay.cut("radio", 60):
        assert "radio" not in end.choices[-1].bulk


def test_a_black_hole_is_found_at_both_ends_and_the_replay_goes_on_without() -> None:
    replay = replay_of([], 3000)
    replay.run(1500)
    for end in replay.cut("radio", 500):
        assert ["radio" in choice.multipath for choice in end.choices] == [True, False]
        assert end.choices[-1].at_ms < 1500 + 60
    replay.run(3000)
    assert all("radio" in choice.single_path for end in replay.ends for choice in end.choices[1:])
