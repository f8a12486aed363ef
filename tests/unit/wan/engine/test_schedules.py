"""Schedules as people type them, and at the changes of daylight saving time."""

from datetime import datetime

import pytest

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.zones.agent.clock import idle_rules
from apps.wan.zones.engine.rules import parse_rule
from nfvportal.common.errors import InvalidInputError


def rule(times):
    return parse_rule("rules", f"deny any to internet tcp:80 during {times}")


@pytest.mark.parametrize(
    ("typed", "stored"),
    [
        ("22:00-6:00", "daily 22:00-06:00"),
        ("Weekdays 8 – 18", "mon-fri 08:00-18:00"),
        ("sat, Sunday", "sat-sun 00:00-24:00"),
        ("fri-mon 18:30-0:00", "mon,fri-sun 18:30-24:00"),
        ("mon wed 8-9, 14-15, daily 0-1", "mon,wed 08:00-09:00, mon,wed 14:00-15:00, daily 00:00-01:00"),
    ],
)
def test_a_schedule_is_stored_in_a_form_that_reads_the_same(typed, stored):
    assert str(rule(typed)).partition(" during ")[2] == stored
    assert parse_rule("rules", str(rule(typed))) == rule(typed)


@pytest.mark.parametrize(
    "typed", ["", "night", "25:00-06:00", "8:00", "8-8", "8am-5pm", "s", "mon-", "8:60-9"]
)
def test_an_unclear_schedule_is_refused(typed):
    with pytest.raises(InvalidInputError, match="like"):
        rule(typed)


@pytest.mark.parametrize(
    ("times", "utc", "applies"),
    [
        # In Paris, 02:00 becomes 03:00 on 28 March 2027, and 03:00 becomes 02:00 on 31 October.
        ("22:00-06:00", "2027-03-27T20:59", False),
        ("22:00-06:00", "2027-03-27T21:00", True),
        ("22:00-06:00", "2027-03-28T03:59", True),
        ("22:00-06:00", "2027-03-28T04:00", False),
        ("22:00-06:00", "2027-03-28T20:00", True),
        ("22:00-06:00", "2027-10-31T04:59", True),
        ("22:00-06:00", "2027-10-31T05:00", False),
        ("02:30-04:00", "2027-03-28T00:59", False),
        ("02:30-04:00", "2027-03-28T01:00", True),
        ("02:00-02:30", "2027-10-31T00:15", True),
        ("02:00-02:30", "2027-10-31T00:45", False),
        ("02:00-02:30", "2027-10-31T01:15", True),
        ("sun 22:00-06:00", "2027-01-11T04:59", True),
        ("sun 22:00-06:00", "2027-01-10T04:59", False),
    ],
)
def test_a_schedule_follows_the_wall_clock(times, utc, applies):
    lan = LanSpec(rules=(rule(times),), time_zone="Europe/Paris")
    assert (not idle_rules(lan, datetime.fromisoformat(f"{utc}Z").timestamp())) == applies
