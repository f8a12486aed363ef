"""Writes of alarms: apps report causes, people take alarms, a sweep lets time pass."""

import logging
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from math import inf
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.engine import WINDOW_S, Course, Memory, judge, remember
from nfvportal.portal.alarms.incidents import QUIET, alarms_announce
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import about_filter
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import events_publish

logger = logging.getLogger(__name__)
KEEP: Final = timedelta(days=90)
KEEP_COUNT: Final = 10_000
STEPS_KEPT: Final = 50
SWEEP_LIMIT: Final = 5000
MAX_MESSAGE_LENGTH: Final = 500
KEY_PATTERN: Final = re.compile(r"[a-z_]+:[^/]+(/[^/]+)*")
_WRITTEN: Final = [each.name for each in Alarm._meta.fields if each.name not in ("id", "kind", "key")]


@dataclass(frozen=True, slots=True)
class AlarmReport:
    """The arguments of ``alarm_report``. ``seen_at``: it still held then, even if it was cleared after ``at``."""

    kind: str
    key: str
    subject: str
    words: str
    data: Mapping[str, Any] | None = None
    causes: Sequence[str] = ()
    device_id: int | None = None
    site_id: int | None = None
    at: datetime | None = None
    seen_at: datetime | None = None

    @property
    def texts(self) -> dict[str, Any]:
        """The fields of its row that describe it."""
        return {
            "subject": self.subject[:200],
            "words": self.words[:MAX_MESSAGE_LENGTH],
            "causes": [str(each) for each in self.causes],
        }


@dataclass(slots=True)
class _Writes:
    """Locked rows that have changed, each with whether pages show it, and their events."""

    rows: dict[Alarm, bool] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)

    def save(self, row: Alarm, *, is_news: bool) -> None:
        row.version, row.changed_at = row.version + 1, timezone.now()
        self.rows[row] = is_news or self.rows.get(row, False)


@contextmanager
def _writing() -> Iterator[_Writes]:
    """Open a transaction at whose end all changes are written together."""
    with transaction.atomic():
        yield (writes := _Writes())
        rows_update(writes.rows, _WRITTEN)
        events_publish(writes.events)
        alarms_announce([row for row, is_news in writes.rows.items() if is_news])


def alarm_report(
    *,
    kind: str,
    key: str,
    subject: str,
    words: str,
    data: Mapping[str, Any] | None = None,
    causes: Iterable[str] = (),
    device_id: int | None = None,
    site_id: int | None = None,
    at: datetime | None = None,
) -> None:
    """Say that a cause of alarm lasts.

    Args:
        kind: a row of ``KINDS``.
        key: ``thing:id``, and after slashes what tells causes of this kind at one thing apart; ids, never names.
        subject: what people call the thing.
        words: what is wrong and what can be done, for an operator at three in the morning.
        data: figures of the moment when it began.
        causes: what may lie behind it, in words, e.g. ``provider Telco``: alarms that share one are told as one.
        at: when a message says it was so; ``None``: it is so now.
    """
    report = AlarmReport(kind, key, subject, words, data, list(causes), device_id, site_id, at)
    known = Alarm.objects.filter(
        kind=kind, key=key, lasts=True, device_id=device_id, site_id=site_id, **report.texts
    )
    if at is not None or KINDS[kind].silence_s != inf or not known.exists():
        alarms_update(reported=[report])


def alarms_update(
    *,
    reported: Sequence[AlarmReport] = (),
    reworded: Sequence[AlarmReport] = (),
    cleared: Sequence[tuple[str, str]] = (),
) -> None:
    """Do ``alarm_report`` and ``alarm_clear`` for many alarms, in a constant number of queries.

    Args:
        reworded: only their ``texts`` change, and neither count nor history.
        cleared: kind and key of each.
    """
    assert all(KEY_PATTERN.fullmatch(each.key) for each in reported), "a key does not begin with thing:id"
    if not (names := {*cleared, *((each.kind, each.key) for each in (*reported, *reworded))}):
        return
    now = timezone.now()
    with _writing() as writes:
        rows = _locked(names)
        for report in reported:
            row = rows[report.kind, report.key]
            if not row.lasts:
                row.data = dict(report.data or {})
            if report.at is None or row.began_at is None or report.at >= row.began_at:
                row.subject, row.words, row.causes = report.texts.values()
                row.device_id, row.site_id = report.device_id, report.site_id
            _hear(writes, row, report.at or now, True, now)
            if report.seen_at and not row.lasts:
                _hear(writes, row, report.seen_at, True, now)
        for report in reworded:
            row = rows[report.kind, report.key]
            row.subject, row.words, row.causes = report.texts.values()
            writes.save(row, is_news=row.is_open)
        for name in cleared:
            _hear(writes, rows[name], now, False, now)


def alarm_clear(*, kind: str, key: str, at: datetime | None = None) -> None:
    """Say that a cause is over; one that was never reported may be cleared too.

    Args:
        at: when a message says it ended, so that an older report that comes later changes nothing; ``None``: now.
    """
    if at is None and not Alarm.objects.filter(kind=kind, key=key, lasts=True).exists():
        return
    now = timezone.now()
    with _writing() as writes:
        _hear(writes, _locked({(kind, key)})[kind, key], at or now, False, now)


def alarms_clear_where(
    *, about: str = "", kind: str = "", device_id: int | None = None, site_id: int | None = None
) -> int:
    """Close at once all alarms about a thing that is no more, e.g. ``device:12``; return how many causes ended.

    Reports from before that come later open nothing.
    """
    wanted: dict[str, Any] = {"kind": kind or None, "device_id": device_id, "site_id": site_id}
    condition = Q(**{name: value for name, value in wanted.items() if value is not None})
    if about:
        condition &= about_filter(about)
    assert condition, "which alarms?"
    now = timezone.now()
    with _writing() as writes:
        rows = Alarm.objects.select_for_update().filter(condition, Q(lasts=True) | Q(due_at__isnull=False))
        doomed = list(rows.order_by("id"))
        ended = Memory(messages=((now.timestamp(), False),))
        for row in doomed:
            if row.kind in KINDS:
                _settle(writes, row, ended, now)
            else:
                _close_silently(writes, row, ended, now)
    return len(doomed)


def alarm_take(*, alarm: Alarm, user: User, taken_from: str = "") -> Alarm:
    """Note that somebody looks after an open alarm; of two who take it at once, the first one counts.

    Args:
        taken_from: who has it, as far as the user knows; empty: nobody. If somebody else has it, it stays there.
    """
    return _hand_over(alarm, user, taken_from, user.get_username())


def alarm_release(*, alarm: Alarm, user: User) -> Alarm:
    """Give an open alarm back, so that somebody else can take it; one that others have stays with them."""
    return _hand_over(alarm, user, user.get_username(), "")


def alarms_hand_over(*, ids: Iterable[int], verb: str, user: User, taken_from: str = "") -> list[Alarm]:
    """Take alarms that belong together, or give them back: all or none."""
    with transaction.atomic():
        rows = Alarm.objects.filter(pk__in=list(ids), opened_at__isnull=False).order_by("pk")
        if verb == "take":
            return [alarm_take(alarm=row, user=user, taken_from=taken_from) for row in rows]
        return [alarm_release(alarm=row, user=user) for row in rows]


def alarms_sweep() -> int:
    """Open and close alarms whose time has come; return how many."""
    now = timezone.now()
    with _writing() as writes:
        due = Alarm.objects.select_for_update(skip_locked=True).filter(due_at__lte=now, kind__in=KINDS)
        rows = list(due.order_by("due_at")[:SWEEP_LIMIT])
        for row in rows:
            _settle(writes, row, _memory(row), now)
    return len(rows)


def alarms_retain(*, keep: timedelta = KEEP, keep_count: int = KEEP_COUNT) -> int:
    """Delete closed alarms older than ``keep`` or beyond ``keep_count``, and causes that never became one."""
    now = timezone.now()
    closed = Alarm.objects.filter(closed_at__isnull=False)
    beyond = (
        closed.order_by("-closed_at").values_list("closed_at", flat=True)[keep_count : keep_count + 1].first()
    )
    doomed = Q(closed_at__lt=now - keep)
    if beyond is not None:
        doomed |= Q(closed_at__lte=beyond)
    doomed |= Q(opened_at=None, lasts=False, changed_at__lt=now - timedelta(seconds=WINDOW_S))
    # A kind that its app no longer declares is obsolete. The alarms of a disabled app stay until it is enabled again.
    owners = {kind.partition(".")[0] for kind in KINDS} | registry().apps.keys()
    enabled = Alarm.objects.filter(kind__regex=rf"^({'|'.join(owners)})\.")
    return enabled.filter(doomed | ~Q(kind__in=KINDS)).delete()[0]


def _locked(names: set[tuple[str, str]]) -> dict[tuple[str, str], Alarm]:
    """Return the rows of causes by kind and key, made when they are new, locked until the transaction ends."""
    kinds, keys = map(set, zip(*names, strict=True))
    locked = Alarm.objects.select_for_update().filter(kind__in=kinds, key__in=keys).order_by("pk")
    while missing := names - (rows := {(row.kind, row.key): row for row in locked.all()}).keys():
        Alarm.objects.bulk_create(
            [Alarm(kind=kind, key=key) for kind, key in sorted(missing)], ignore_conflicts=True
        )
    return rows


def _hear(writes: _Writes, row: Alarm, at: datetime, lasts: bool, now: datetime) -> None:
    message = (at.timestamp(), lasts)
    _settle(writes, row, remember(_memory(row), message, now.timestamp(), KINDS[row.kind]), now)


def _settle(writes: _Writes, row: Alarm, memory: Memory, now: datetime) -> None:
    """Store what is known of a cause, open or close its alarm accordingly, and tell who follows it."""
    verdict = judge(memory, now.timestamp(), KINDS[row.kind])
    was_open = row.is_open
    row.memory = _memory_as_json(memory)
    row.due_at = None if verdict.due_s == inf else _moment(verdict.due_s)
    row.lasts = verdict.lasts
    if verdict.count:
        row.count, row.began_at = verdict.count, _moment(verdict.began_s)
    if verdict.is_open and not was_open:
        if row.closed_at is not None and now - row.closed_at >= QUIET:
            # Its incident may last for weeks because of others: people hear of this as of any new fault.
            row.incident, row.taken_by, row.taken_at = None, "", None
        row.opened_at, row.closed_at = now, None
        _step(writes, row, "opened", now)
    elif was_open and not verdict.is_open:
        row.closed_at = now
        _step(writes, row, "closed", now)
    writes.save(row, is_news=was_open or verdict.is_open)


def _close_silently(writes: _Writes, row: Alarm, memory: Memory, now: datetime) -> None:
    """End an alarm of a disabled app, which no page shows and no notification can describe."""
    row.memory, row.due_at, row.lasts = _memory_as_json(memory), None, False
    if row.is_open:
        row.closed_at = now
    writes.save(row, is_news=False)


def _hand_over(alarm: Alarm, user: User, giver: str, holder: str) -> Alarm:
    now = timezone.now()
    with _writing() as writes:
        row = Alarm.objects.select_for_update().get(pk=alarm.pk)
        if not row.is_open or row.taken_by != giver or giver == holder:
            return row
        verb, before = ("take" if holder else "release"), {"taken_by": row.taken_by}
        row.taken_by, row.taken_at = holder, now if holder else None
        audit_record(
            actor=user, action=f"alarms.{verb}", subject=str(row), before=before, after={"taken_by": holder}
        )
        _step(writes, row, "taken" if holder else "released", now, user.get_username())
        writes.save(row, is_news=True)
    return row


def _step(writes: _Writes, row: Alarm, what: str, at: datetime, by: str = "") -> None:
    """Add a step to the history; openings and closings go to the event log too."""
    row.history = [*row.history, {"at_s": at.timestamp(), "what": what, "by": by}][-STEPS_KEPT:]
    if what in ("opened", "closed"):
        writes.events.append(
            Event(
                type=f"alarms.{what}",
                at=at,
                severity="alarm" if what == "opened" else "info",
                subject=row.subject,
                data={"alarm": row.pk, "kind": row.kind, "key": row.key, "words": row.words},
            )
        )


def _memory(row: Alarm) -> Memory:
    if not row.memory:
        return Memory()
    try:
        course = row.memory["course"]
        ended_s = inf if course["ended_s"] is None else float(course["ended_s"])
        known = Course(**{**course, "begins_s": tuple(map(float, course["begins_s"])), "ended_s": ended_s})
        return Memory(known, tuple((float(at_s), lasts) for at_s, lasts in row.memory["messages"]))
    except (KeyError, TypeError, ValueError):  # all alarms are swept together, so this one must not fail
        logger.exception("the past of alarm %d is unreadable, so only its last state counts", row.pk)
        since = row.began_at if row.lasts and row.began_at else row.changed_at
        return Memory(messages=((since.timestamp(), row.lasts),))


def _memory_as_json(memory: Memory) -> dict[str, Any]:
    course = memory.course
    return {
        "course": {
            "count": course.count,
            "begins_s": course.begins_s,
            "ended_s": None if course.ended_s == inf else course.ended_s,
            "opens_s": course.opens_s,
        },
        "messages": memory.messages,
    }


def _moment(at_s: float) -> datetime:
    return datetime.fromtimestamp(at_s, UTC)
