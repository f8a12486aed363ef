"""What is copied to a steady link, and when."""

import struct
from collections.abc import Sequence
from itertools import product

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from apps.wan.pairs.engine.hedging import (
    AGAIN_S,
    BURST_S,
    RATE_SHARE,
    STALE_S,
    Hedge,
    Outstanding,
    hedged_links,
)
from apps.wan.pairs.engine.packet_repair import PIECE_BYTES, as_on_wire, stamps_of
from apps.wan.pairs.engine.silence_habit import LEARNED_COUNT, SilenceHabit
from apps.wan.pairs.engine.unacknowledged import LAYOUTS
from tests.unit.wan.engine.segments import data_ack, left_to_the_card, segment, with_options, with_stamps

FAST = Hedge("fiber", 10**15, 1.0)
SIZE = 100
# Of one of two flows, at a whole tick: "leaves" with the segment of that number, "acknowledges" all before it.
Event = tuple[str, int, int]
TICK_S = 0.0625


def data(number: int, flow: int = 1, origin: int = 0) -> bytes:
    return segment(4, flow, 9, origin + SIZE * number, SIZE)


def acknowledgement(number: int, flow: int = 1, origin: int = 0) -> bytes:
    return segment(4, 9, flow, origin + SIZE * number)


def copies(outstanding: Outstanding[str], now_s: float) -> list[bytes]:
    return [packet for hedge in outstanding.due(now_s) for packet in outstanding.take(hedge, now_s)]


def having_sent(count: int, hedge: Hedge[str] = FAST, at_s: float = 0.0) -> Outstanding[str]:
    outstanding = Outstanding[str]()
    for number in range(count):
        outstanding.leave(data(number), at_s, hedge)
    return outstanding


def test_what_is_not_acknowledged_in_time_is_copied_in_its_order() -> None:
    outstanding = having_sent(4)
    outstanding.arrive(acknowledgement(2))
    outstanding.arrive(acknowledgement(1))  # late, by a slower link
    assert copies(outstanding, 0.99) == []
    assert copies(outstanding, 1.0) == [data(2), data(3)]


def test_without_an_answer_one_copy_is_repeated_and_its_answer_proves_the_others_lost() -> None:
    outstanding = having_sent(4)
    assert len(copies(outstanding, 1.0)) == 4
    assert copies(outstanding, 1.0 + AGAIN_S / 2) == []
    assert copies(outstanding, 1.0 + 1.1 * AGAIN_S) == [data(0)]
    outstanding.arrive(acknowledgement(1))
    assert copies(outstanding, 1.0 + 2.2 * AGAIN_S) == [data(1), data(2), data(3)]


@pytest.mark.parametrize("origin", [0, -250])
def test_what_has_arrived_out_of_order_needs_no_copy(origin: int) -> None:
    outstanding = Outstanding[str]()
    for number in range(6):
        outstanding.leave(data(number, origin=origin), 0.0, FAST)
    for first, end in ((1, 3), (1, 2), (4, 5)):
        block = struct.pack("!II", *((origin + SIZE * number) % 2**32 for number in (first, end)))
        outstanding.arrive(acknowledgement(0, origin=origin)[:-12] + b"\1\1\5\x0a" + block)
    assert copies(outstanding, 1.0) == [data(number, origin=origin) for number in (0, 3, 5)]


def test_what_another_subflow_calls_delivered_needs_no_copy_unless_later_data_waits_behind_it() -> None:
    outstanding, begin = Outstanding[str](), 5 << 40
    sent = [
        with_options(
            4, SIZE * at, struct.pack("!4BQIH", 30, 18, 0x20, 0x0C, begin + 1000 * at, SIZE * at, SIZE), SIZE
        )
        for at in range(3)
    ]
    for packet in sent:
        outstanding.leave(packet, 0.0, FAST)
    heads = [data_ack(begin + 1000 + SIZE - 1), data_ack(begin + (1 << 40))]
    assert list(outstanding.take(FAST, 1.0, [data_ack(begin + 3000)])) == []
    assert list(outstanding.take(FAST, 1.0 + 1.1 * AGAIN_S, heads)) == sent[1:]
    assert list(outstanding.take(FAST, 1.0 + 2.2 * AGAIN_S, heads)) == sent[:1]


def test_after_an_overdue_segment_the_next_ones_wait_half_as_long_for_a_while() -> None:
    outstanding = Outstanding[str]()
    for number, (left_s, due_s) in enumerate(((0.0, 1.0), (1.0, 1.5), (1.75, 2.75), (3.0, 3.5))):
        outstanding.leave(data(number), left_s, FAST)
        assert (copies(outstanding, due_s - 0.01), copies(outstanding, due_s)) == ([], [data(number)])
        outstanding.arrive(acknowledgement(number + 1))


def test_a_flow_that_nobody_answers_is_asked_ever_less_often() -> None:
    outstanding = having_sent(2)
    sent = [packet for tick in range(100, 500) for packet in copies(outstanding, tick / 100)]
    assert sent == [data(0), data(1), *[data(0)] * 5]


def test_a_new_connection_with_the_same_ports_is_not_taken_for_acknowledged() -> None:
    outstanding = having_sent(1)
    outstanding.arrive(acknowledgement(1))
    outstanding.leave(new := data(0, origin=-(1 << 30)), 0.0, FAST)
    assert copies(outstanding, 1.0) == [new]


def test_of_a_packet_for_the_network_card_only_the_missing_pieces_are_copied() -> None:
    outstanding, whole = Outstanding[str](), left_to_the_card(4, 0, bytes(5000))
    outstanding.leave(whole, 0.0, FAST)
    outstanding.arrive(segment(4, 2, 1, 2500))
    assert copies(outstanding, 1.0) == as_on_wire(whole)[2:]


@given(st.sampled_from([4, 6]), st.integers(0, 255), st.integers(0, 1300), st.binary(max_size=40))
@example(4, 0, 1149, b"")
def test_no_header_is_too_strange(version: int, words: int, size_bytes: int, options: bytes) -> None:
    def strange(packet: bytes) -> bytes:
        at = LAYOUTS[version][0]
        return (packet[: at + 12] + bytes([words]) + packet[at + 13 : at + 20] + options).ljust(
            len(packet), b"\0"
        )[: len(packet)]

    outstanding = Outstanding[str]()
    outstanding.leave(strange(left_to_the_card(version, 0, bytes(size_bytes))), 0.0, FAST)
    heads = [strange(segment(version, 2, 1, 0))]
    for hedge in outstanding.due(1.0):
        assert all(len(piece) <= PIECE_BYTES for piece in outstanding.take(hedge, 1.0, heads))


def test_a_copy_is_not_older_than_what_its_receiver_has_taken() -> None:
    outstanding = Outstanding[str]()
    for number, stamp in enumerate((10, 20, 40)):
        outstanding.leave(with_stamps(data(number), stamp, 0), 0.0, FAST)
    for echoed in (30, 10):
        outstanding.arrive(with_stamps(acknowledgement(1), 0, echoed))
    assert [stamps_of(packet) for packet in copies(outstanding, 1.0)] == [(30, 0), (40, 0)]


def test_copies_take_their_share_of_the_steady_link_and_do_not_wait_for_those_of_another() -> None:
    slow = Hedge("dsl", 100_000, 1.0)
    outstanding = having_sent(1000, slow)
    outstanding.leave(data(0, flow=2), 0.5, FAST)
    sent = [packet for tick in range(100) for packet in copies(outstanding, 1 + tick * BURST_S)]
    assert sent[0] == data(0)
    assert data(0, flow=2) in sent
    sent_bits = 8 * sum(len(packet) for packet in sent if packet != data(0, flow=2))
    assert sent_bits == pytest.approx(RATE_SHARE * slow.rate_bps, rel=0.05)


@pytest.mark.parametrize("now_s", [1000 + STALE_S, 0.0])
def test_what_nobody_answers_is_forgotten_also_when_the_clock_is_set_back(now_s: float) -> None:
    outstanding = having_sent(3, at_s=1000.0)
    assert copies(outstanding, 1001.0)
    assert copies(outstanding, now_s) == []
    outstanding.leave(data(7, flow=2), now_s, FAST)
    assert copies(outstanding, now_s + 1) == [data(7, flow=2)]
    for times in (2, 4):
        outstanding.due(now_s + times * STALE_S)
    assert (outstanding._flows, outstanding._lanes) == ({}, {})


def first_copies(ticks: Sequence[Sequence[Event]], origin: int) -> dict[tuple[int, int], int]:
    """Return (flow, segment) -> the tick of its first copy."""
    hedge, outstanding = Hedge("fiber", 10**15, 2 * TICK_S), Outstanding[str]()
    names = {data(number, flow, origin): (flow, number) for flow in (1, 2) for number in range(30)}
    found: dict[tuple[int, int], int] = {}
    for tick, events in enumerate([*ticks, [], []]):
        for kind, flow, number in events:
            if kind == "leaves":
                outstanding.leave(data(number, flow, origin), tick * TICK_S, hedge)
            else:
                outstanding.arrive(acknowledgement(number, flow, origin))
        for packet in copies(outstanding, tick * TICK_S):
            found.setdefault(names[packet], tick)
    return found


def twin(ticks: Sequence[Sequence[Event]]) -> dict[tuple[int, int], int]:
    """Look at each tick, for each segment, through all that came before."""
    found: dict[tuple[int, int], int] = {}
    overdue: list[int] = []
    for tick in range(len(ticks) + 2):
        before = [(at, *event) for at, events in enumerate(ticks[: tick + 1]) for event in events]
        for at, kind, flow, number in before:
            is_hurried = any(tick - copied < 2 for copied in overdue)
            is_missing = not any(each[1:3] == ("acknowledges", flow) and each[3] > number for each in before)
            if kind == "leaves" and is_missing and tick - at >= (1 if is_hurried else 2):
                overdue += [tick] if (flow, number) not in found and tick - at >= 2 else []
                found.setdefault((flow, number), tick)
    return found


def world(steps: Sequence[tuple[int, int | None]]) -> list[list[Event]]:
    """Return ticks of one step each: a flow sends its next segment, or hears of all but so many of its last."""
    ticks, counts = [], {1: 0, 2: 0}
    for flow, missing in steps:
        if missing is None:
            ticks.append([("leaves", flow, counts[flow])])
            counts[flow] += 1
        else:
            ticks.append([("acknowledges", flow, max(0, counts[flow] - missing))])
    return ticks


def test_all_small_worlds_are_copied_as_the_twin_says() -> None:
    for steps in product([(1, None), (2, None), (1, 0), (1, 1)], repeat=5):
        assert first_copies(world(steps), -SIZE - 1) == twin(world(steps))


@given(
    st.lists(st.tuples(st.sampled_from([1, 2]), st.none() | st.integers(0, 3)), max_size=30),
    st.sampled_from([0, -250, 2**31 - 250]),
)
def test_any_world_is_copied_as_the_twin_says_wherever_numbers_wrap(
    steps: list[tuple[int, int | None]], origin: int
) -> None:
    assert first_copies(world(steps), origin) == twin(world(steps))


def test_only_bulk_data_on_links_that_pause_all_the_time_is_hedged_and_only_by_steady_ones() -> None:
    habits = {name: SilenceHabit(0.01, 0.03, 0.0) for name in ("fiber", "lte", "stick")}
    for name, count in (("fiber", 3), ("lte", LEARNED_COUNT), ("stick", LEARNED_COUNT)):
        for _ in range(count):
            habits[name].add(0.1)
    assert hedged_links(habits, {"fiber", "lte"}, habits) == ({"lte"}, {"fiber"})
    assert hedged_links(habits, {"fiber"}, habits) == (set(), set())
    assert hedged_links(habits, habits, {"lte", "stick"}) == (set(), set())
