"""Availability: examples, and second by second as oracle."""

from hypothesis import given
from hypothesis import strategies as st

from apps.wan.history.engine.availability import Span, availability

SPANS = st.lists(st.tuples(st.integers(-5, 45), st.integers(-5, 45)).map(lambda span: (min(span), max(span))))


def test_a_month_without_failure_is_whole_and_one_without_measurement_unknown() -> None:
    assert availability([], 3600, (0, 3600)).ratio == 1
    assert availability([], 0, (0, 3600)).ratio is None


def test_what_one_end_did_not_measure_and_the_other_called_down_is_known() -> None:
    found = availability([(0, 60)], 540, (0, 3600))
    assert (found.known_s, found.ratio) == (600, 0.9)


def test_a_failure_that_only_the_other_end_saw_is_known_time() -> None:
    found = availability([(0, 60)], 0, (0, 3600))
    assert (found.known_s, found.ratio, found.longest_s) == (60, 0, 60)


@given(failures=SPANS, heard_s=st.integers(0, 40))
def test_every_second_is_down_once_or_not_at_all(failures: list[Span], heard_s: int) -> None:
    found = availability(failures, heard_s, (0, 40))
    down = [any(start <= second < end for start, end in failures) for second in range(40)]
    assert found.down_s == sum(down)
    assert [any(start <= second < end for start, end in found.failures) for second in range(40)] == down
    assert all(
        before[1] < after[0] for before, after in zip(found.failures, found.failures[1:], strict=False)
    )
    assert found.ratio is None or 0 <= found.ratio <= 1
    assert max(heard_s, found.down_s) <= found.known_s <= 40
