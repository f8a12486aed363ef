"""When a cause is an alarm: examples, any order of messages, and a twin that looks again and again."""

from dataclasses import dataclass
from math import inf

import pytest
from hypothesis import given
from hypothesis import strategies as st

from nfvportal.plugins import AlarmKind
from nfvportal.portal.alarms.engine import LATE_S, MAX_MESSAGES, WINDOW_S, Memory, Message, judge, remember

LINK = AlarmKind("A link is down", "warning", opens_after_s=30, closes_after_s=60, page="/")
STEP_S = 30


def told(*messages: Message, kind: AlarmKind = LINK, start: Memory = Memory()) -> Memory:
    """Return what is known after messages that come at once."""
    memory = start
    for message in messages:
        memory = remember(memory, message, message[0], kind)
    return memory


def test_opens_after_its_time_and_closes_after_its_time() -> None:
    memory = told((1000, True))
    assert judge(memory, 1029, LINK).due_s == 1030
    assert [judge(memory, at_s, LINK).is_open for at_s in (1029, 1030, 99_999)] == [False, True, True]
    memory = told((1100, False), start=memory)
    assert judge(memory, 1159, LINK).due_s == 1160
    assert [judge(memory, at_s, LINK).is_open for at_s in (1100, 1159, 1160)] == [True, True, False]


def test_a_short_cause_is_no_alarm() -> None:
    verdict = judge(told((1000, True), (1029, False)), 1040, LINK)
    assert (verdict.is_open, verdict.lasts, verdict.count, verdict.due_s) == (False, False, 1, inf)


def test_fifty_short_flaps_in_an_hour_are_one_alarm_with_a_count() -> None:
    memory, states = Memory(), []
    for flap in range(50):
        for message in ((10_000 + 72.0 * flap, True), (10_001 + 72.0 * flap, False)):
            memory = told(message, start=memory)
            states.append(judge(memory, message[0], LINK).is_open)
    assert states == [False] * 8 + [True] * 92, "the fifth flap opens it, and it stays open"
    verdict = judge(memory, 13_600, LINK)
    assert (verdict.count, verdict.due_s) == (50, 10_001 + 72 * 49 + WINDOW_S / 5)


def test_an_hour_of_quiet_begins_a_new_count() -> None:
    memory = told((10_000, True), (10_100, False), (10_200, True), (10_300, False))
    assert judge(memory, 10_300, LINK).count == 2
    assert judge(told((10_300 + WINDOW_S, True), start=memory), 20_000, LINK).count == 1


def test_silence_ends_what_nobody_ends() -> None:
    flood = AlarmKind("Flood", "warning", opens_after_s=0, closes_after_s=0, page="/", silence_s=300)
    memory = told((10_000, True), (10_200, True), kind=flood)
    assert judge(memory, 10_499, flood).is_open
    assert not judge(memory, 10_500, flood).is_open


def test_a_storm_of_messages_stays_small() -> None:
    memory = told(*((10_000 + index / 10, index % 2 == 0) for index in range(1000)))
    assert len(memory.messages) == MAX_MESSAGES
    assert judge(memory, 10_100, LINK).count == 500


@pytest.mark.parametrize("clock_s", [0.0, 1e12])
def test_a_wrong_clock_neither_hides_nor_keeps_an_alarm(clock_s: float) -> None:
    memory = remember(Memory(), (clock_s, True), 5000, LINK)
    assert judge(memory, 5040, LINK).is_open
    memory = remember(memory, (clock_s + 1, False), 5100, LINK)
    assert not judge(memory, 5160, LINK).is_open


kinds = st.builds(
    AlarmKind,
    title=st.just("any"),
    severity=st.just("warning"),
    opens_after_s=st.sampled_from([0, 30, 60, 300]),
    closes_after_s=st.sampled_from([0, 30, 60, 900]),
    page=st.just("/"),
    flaps=st.sampled_from([0, 2, 3, 5]),
    silence_s=st.sampled_from([inf, 315.0, 1215.0]),
)
histories = st.dictionaries(st.integers(0, 300), st.booleans(), max_size=40).map(
    lambda moments: sorted((100_000.0 + STEP_S * step, lasts) for step, lasts in moments.items())
)


@given(kinds, histories, st.data())
def test_agrees_with_the_twin_in_any_order_of_messages(
    kind: AlarmKind, history: list[Message], data: st.DataObject
) -> None:
    late = [data.draw(st.integers(0, int(LATE_S))) for _ in history]
    arrivals = sorted(
        (at_s + late_s, (at_s, lasts)) for late_s, (at_s, lasts) in zip(late, history, strict=True)
    )
    memory = Memory()
    for now_s, message in arrivals:
        memory = remember(remember(memory, message, now_s, kind), message, now_s, kind)
    now_s = 100_000.0 + STEP_S * data.draw(st.integers(321, 500))
    verdict = judge(memory, now_s, kind)
    assert (verdict.is_open, verdict.lasts, verdict.count) == twin(kind, history, now_s)
    if verdict.due_s < inf:
        before, after = (judge(memory, at_s, kind) for at_s in (verdict.due_s - 0.001, verdict.due_s))
        assert (before.is_open, before.lasts) == (verdict.is_open, verdict.lasts)
        assert (after.is_open, after.lasts) != (verdict.is_open, verdict.lasts)


@dataclass
class Twin:
    is_open: bool = False
    lasts: bool = False
    count: int = 0
    ended_s: float = -inf


def twin(kind: AlarmKind, history: list[Message], until_s: float) -> tuple[bool, bool, int]:
    """Look at every quarter of a minute, with all messages at hand: silence ends between two messages."""
    state, begins, at_s = Twin(), [], 100_000.0
    while at_s <= until_s:
        newest = max((message for message in history if message[0] <= at_s), default=(0.0, False))
        lasted, state.lasts = state.lasts, newest[1] and at_s < newest[0] + kind.silence_s
        if state.lasts and not lasted:
            state.count = 1 if at_s >= state.ended_s + WINDOW_S else state.count + 1
            begins.append(at_s)
        if lasted and not state.lasts:
            silent_s = (
                max(heard_s for heard_s, is_report in history if heard_s < at_s and is_report)
                + kind.silence_s
            )
            state.ended_s = min(at_s, silent_s)
        flaps = [begin_s for begin_s in begins if begin_s > begins[-1] - WINDOW_S]
        is_flapping = 0 < kind.flaps <= len(flaps)
        if state.lasts and (is_flapping or at_s >= begins[-1] + kind.opens_after_s):
            state.is_open = True
        quiet_s = max(kind.closes_after_s, WINDOW_S / kind.flaps) if is_flapping else kind.closes_after_s
        if not state.lasts and at_s >= state.ended_s + quiet_s:
            state.is_open = False
        at_s += STEP_S / 2
    return state.is_open, state.lasts, state.count
