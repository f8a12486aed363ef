"""One row's error is nobody else's, and somebody is told of it."""

import logging

import pytest

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.jobs.each import for_each

pytestmark = pytest.mark.django_db


def test_rows_after_a_bad_one_are_served_and_an_alarm_names_it(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        assert for_each([4, 0, 2], lambda number: 8 // number, task="test.divide") == [2, 4]
    assert "test.divide failed for 0" in caplog.text
    alarm = Alarm.objects.get(kind="jobs.rows_failed", key="task:test.divide")
    assert alarm.lasts
    assert "0: integer division" in alarm.words
    assert for_each([4, 2], lambda number: 8 // number, task="test.divide") == [2, 4]
    alarm.refresh_from_db()
    assert not alarm.lasts, "all were served again"


def test_of_many_failures_a_few_are_named_and_all_are_counted() -> None:
    assert for_each(range(10), lambda number: [][number], task="test.index") == []
    words = Alarm.objects.get(key="task:test.index").words
    assert words.count("list index out of range") == 3
    assert "and 7 more" in words
