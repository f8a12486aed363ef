"""Alarms in the database: one per cause whoever reports it, taken by people, closed and forgotten in time."""

import random
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.test.utils import CaptureQueriesContext

from nfvportal.plugins import AlarmKind
from nfvportal.portal.alarms import services
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_list, alarms_snapshot, open_alarms
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.models import Event

pytestmark = pytest.mark.django_db(transaction=True)
START = datetime(2026, 5, 4, 3, 0, tzinfo=UTC)


class Clock:
    """The services' clock: a millisecond later each time one looks; tests move it further."""

    def __init__(self) -> None:
        self.at = START

    def now(self) -> datetime:
        self.at += timedelta(milliseconds=1)
        return self.at

    def pass_(self, seconds: float) -> None:
        """Let time pass, then sweep."""
        self.at += timedelta(seconds=seconds)
        services.alarms_sweep()


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    monkeypatch.setitem(
        KINDS, "test.down", AlarmKind("It is down", "warning", 30, 60, "/things/{thing}/{name}/")
    )
    monkeypatch.setitem(KINDS, "test.cut", AlarmKind("It is cut off", "critical", 0, 0, "/things/"))
    clock = Clock()
    monkeypatch.setattr(services.timezone, "now", clock.now)
    return clock


def report(key: str = "thing:7", kind: str = "test.down", **changes: Any) -> None:
    told = {"subject": "dsl", "words": "dsl is down. Ask the provider.", "data": {"name": "dsl"}}
    services.alarm_report(kind=kind, key=key, **{**told, **changes})


def test_opens_and_closes_by_itself_and_says_so(clock: Clock) -> None:
    report()
    assert not alarm_list().exists()
    clock.pass_(30)
    state = alarms_snapshot(None, "alarms")  # type: ignore[arg-type]
    [alarm], [] = state["open"], state["closed"]
    assert (alarm["page"], alarm["is_active"], alarm["count"]) == ("/things/7/dsl/", True, 1)
    services.alarm_clear(kind="test.down", key="thing:7")
    assert alarm_list(state="open").exists()
    clock.pass_(60)
    state = alarms_snapshot(None, "alarms")  # type: ignore[arg-type]
    [], [alarm] = state["open"], state["closed"]
    assert [step["action"] for step in alarm["history"]] == ["opened", "closed"]
    types = Event.objects.order_by("id").values_list("type", flat=True)
    assert list(types) == ["alarms.opened", "alarms.closed"]


def test_a_restore_may_overtake_its_failure(clock: Clock) -> None:
    for _ in range(2):
        services.alarm_clear(kind="test.down", key="thing:7", at=START)
        report(at=START - timedelta(seconds=5))
    clock.pass_(600)
    assert not alarm_list().exists()


def test_a_look_that_finds_nothing_new_writes_nothing() -> None:
    services.alarm_clear(kind="test.down", key="thing:7")
    assert not Alarm.objects.exists()
    report()
    with CaptureQueriesContext(
        connection,
    ) as queries:
        report(data={"name": "newer"})
    assert len(queries) == 1
    report(words="dsl and fiber are down.")
    assert Alarm.objects.get().words == "dsl and fiber are down."


@pytest.mark.slow
def test_workers_at_once_make_one_alarm_with_every_beginning(clock: Clock) -> None:
    clock.at += timedelta(seconds=300)
    moments = [(START + timedelta(seconds=second), second % 2 == 0) for second in range(40)] * 2
    random.Random(7).shuffle(moments)

    def tell(moment: tuple[datetime, bool]) -> None:
        try:
            if moment[1]:
                report(at=moment[0])
            else:
                services.alarm_clear(kind="test.down", key="thing:7", at=moment[0])
        finally:
            connection.close()

    with ThreadPoolExecutor(4) as workers:
        list(workers.map(tell, moments))
    alarm = Alarm.objects.get()
    assert (alarm.is_open, alarm.count, alarm.lasts) == (True, 20, False)


def test_who_takes_it_first_has_it_until_it_is_given_back_or_taken_over(clock: Clock) -> None:
    ann, bob = User.objects.create_user("ann"), User.objects.create_user("bob")
    report(kind="test.cut")
    alarm = open_alarms().get()
    assert services.alarm_take(alarm=alarm, user=ann).taken_by == "ann"
    assert services.alarm_take(alarm=alarm, user=bob).taken_by == "ann"
    assert services.alarm_release(alarm=alarm, user=bob).taken_by == "ann", "only ann gives it back"
    assert services.alarm_release(alarm=alarm, user=ann).taken_by == ""
    assert services.alarm_take(alarm=alarm, user=bob, taken_from="ann").taken_by == "", "ann has it no more"
    assert services.alarm_take(alarm=alarm, user=ann).taken_by == "ann"
    assert services.alarm_take(alarm=alarm, user=bob, taken_from="ann").taken_by == "bob"
    steps = [(step["what"], step["by"]) for step in open_alarms().get().history]
    assert steps == [
        ("opened", ""), ("taken", "ann"), ("released", "ann"), ("taken", "ann"), ("taken", "bob"),
    ]  # fmt: skip
    assert AuditEntry.objects.filter(action__startswith="alarms.").count() == 4
    services.alarm_clear(kind="test.cut", key="thing:7")
    assert services.alarm_release(alarm=alarm, user=bob).taken_by == "bob", "what is closed stays as it is"
    clock.pass_(800)
    report(kind="test.cut")
    assert open_alarms().get().taken_by == "bob", "the same fault again"
    services.alarm_clear(kind="test.cut", key="thing:7")
    clock.pass_(1000)
    report(kind="test.cut")
    assert open_alarms().get().taken_by == "", "a new one"


def test_what_is_deleted_has_no_alarms(clock: Clock) -> None:
    for key in ("thing:7", "thing:7/part:1", "thing:70", "thing:8"):
        report(key, kind="test.cut", device_id=int(key[-1]))
    report("thing:7/part:2")
    assert services.alarms_clear_where(about="thing:7") == 3
    assert services.alarms_clear_where(device_id=8) == 1
    clock.pass_(60)
    assert [alarm.key for alarm in open_alarms()] == ["thing:70"]


def test_worst_first_then_newest(clock: Clock) -> None:
    report("thing:1")
    report("thing:2", kind="test.cut")
    clock.pass_(30)
    report("thing:3", kind="test.cut")
    assert [alarm.key for alarm in open_alarms()] == ["thing:3", "thing:2", "thing:1"]
    assert [alarm.key for alarm in alarm_list(severity="warning")] == ["thing:1"]
    assert [alarm.key for alarm in alarm_list(about="thing:2")] == ["thing:2"]


def test_closed_alarms_are_kept_by_age_and_number(clock: Clock) -> None:
    for number in range(5):
        report(f"thing:{number}", kind="test.cut")
        services.alarm_clear(kind="test.cut", key=f"thing:{number}")
        clock.pass_(86_400)
    report("thing:9", kind="test.cut")
    report("thing:8")
    services.alarm_clear(kind="test.down", key="thing:8")
    assert services.alarms_retain(keep=timedelta(days=4, hours=1)) == 1
    assert services.alarms_retain(keep_count=2) == 2
    assert set(alarm_list().values_list("key", flat=True)) == {"thing:3", "thing:4", "thing:9"}
    clock.pass_(4000)
    assert services.alarms_retain() == 1, "a cause that never was an alarm is forgotten after an hour"
    assert Alarm.objects.count() == 3


def test_sweep_passes_over_what_others_hold_and_unknown_kinds(
    clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    report()
    with monkeypatch.context() as older:
        older.delitem(KINDS, "test.down")
        clock.pass_(30)
        assert not alarm_list().exists()
    clock.pass_(0)
    assert alarm_list().exists()
