"""What a device tells of times, in the portal's clock: right whatever the messages had to wait for."""

from hypothesis import given
from hypothesis import strategies as st

from nfvportal.portal.fleet.southbound.clocks import CLOCK_SLACK_S, PINGS_REMEMBERED, DeviceClock

HUNG_S = st.floats(0, 60)


@given(
    true_s=st.floats(-1e6, 1e6), waits_s=st.lists(HUNG_S, min_size=1, max_size=20), known_s=st.floats(-10, 10)
)
def test_offset_is_right_as_soon_as_one_recent_ping_came_at_once(
    true_s: float, waits_s: list[float], known_s: float
) -> None:
    clock = DeviceClock(known_s)
    for index, wait_s in enumerate(waits_s):
        clock.showed(5.0 * index - true_s, now_s=5.0 * index + wait_s)
        recent_s = min(waits_s[max(0, index + 1 - PINGS_REMEMBERED) : index + 1])
        assert abs(clock.offset_s - true_s) <= recent_s + CLOCK_SLACK_S + 1e-6


def test_portal_that_hung_does_not_move_a_right_clock() -> None:
    clock = DeviceClock()
    assert not any(
        clock.showed(at_s, now_s) for at_s, now_s in ((0, 0.1), (5, 18), (10, 18), (15, 18), (20, 20.1))
    )
    assert clock.offset_s == 0


def test_clock_that_was_set_is_followed() -> None:
    clock = DeviceClock()
    clock.showed(100, 100)
    assert [clock.showed(100 + 5 * beat - 3600, 100 + 5 * beat) for beat in range(1, 6)] == [False] * 4 + [
        True
    ]
    assert clock.offset_s == 3600
    assert clock.showed(130, 130)  # set right again: seen at once
    assert clock.offset_s == 0
