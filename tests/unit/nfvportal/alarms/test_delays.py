"""The setting ``ALARM_DELAYS``. ``tests/system/branch_lab`` runs a portal with it."""

import pytest

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.delays import check_delays, with_delays
from nfvportal.portal.alarms.engine import Memory, judge
from nfvportal.portal.alarms.kinds import KINDS


@pytest.mark.parametrize(
    ("text", "opens_s", "closes_s"),
    [
        ("", 30, 60),
        ("wan.link_down=10", 10, 60),
        ("wan.link_down=0/0", 0, 0),
        ("wan.bgp_down=1, wan.link_down = 10s / 120s,", 10, 120),
    ],
)
def test_an_alarm_opens_and_closes_after_its_delays(text, opens_s, closes_s):
    kind = with_delays(KINDS, text)["wan.link_down"]
    began, ended = (1000, True), (1100, False)
    open_s = [
        now_s
        for now_s in range(1000, 1300)
        if judge(Memory(messages=(began, ended) if now_s >= 1100 else (began,)), now_s, kind).is_open
    ]
    assert open_s == list(range(1000 + opens_s, 1100 + closes_s))


def test_the_defaults_of_the_alarms_that_scenarios_shorten():
    delays_s = {name: (kind.opens_after_s, kind.closes_after_s) for name, kind in KINDS.items()}
    assert delays_s["wan.forwarding_blocked"] == (10, 10)
    assert delays_s["slices.degraded"] == (5, 10)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("wan.link_down", "must be KIND=OPENS"),
        ("wan.link_down=-1", "must be KIND=OPENS"),
        ("wan.link_down=1,5", "must be KIND=OPENS"),
        ("wan.link_down=5min", "must be KIND=OPENS"),
        ("wan.link_down=1/3601", "longest delay, 3600 s"),
        ("wan.linkdown=1", "did you mean wan.link_down"),
        ("wan.link_down=1,wan.link_down=2", "given twice"),
    ],
)
def test_a_wrong_entry_is_named(text, message):
    with pytest.raises(InvalidInputError, match=message):
        check_delays(text)


def test_an_app_can_be_disabled_without_editing_the_setting():
    others = {name: kind for name, kind in KINDS.items() if not name.startswith("wan.")}
    assert with_delays(others, "wan.link_down=1") == others
