"""Reads of alarms."""

from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, Literal, TypedDict

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db.models import Case, Q, QuerySet, Value, When

from nfvportal.common.time_axis import Span
from nfvportal.plugins.manifest import AlarmSeverity
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm

OPEN_SHOWN = 200
CLOSED_SHOWN = 50
StateName = Literal["open", "closed"]
# The stored names of history steps that differ from their standard names.
STEP_ACTIONS = {"taken": "acknowledged", "released": "unacknowledged"}


class StepData(TypedDict):
    """One step of an alarm's history; ``by`` is a user's name, empty for the portal."""

    at_s: float
    action: Literal["opened", "closed", "acknowledged", "unacknowledged"]
    by: str


class AlarmData(TypedDict):
    """An alarm as browsers and REST see it. Times are epoch seconds.

    ``count`` is how often the condition began, ``is_active`` whether it holds now; ``page`` has the details.
    """

    id: int
    version: int
    kind: str
    title: str
    severity: AlarmSeverity
    state: StateName
    key: str
    subject: str
    message: str
    data: dict[str, Any]
    device_id: int | None
    site_id: int | None
    page: str
    count: int
    is_active: bool
    began_at_s: float
    opened_at_s: float
    closed_at_s: float | None
    acknowledged_by: str
    acknowledged_at_s: float | None
    history: list[StepData]


def alarm_data(row: Alarm) -> AlarmData:
    """Return an alarm that was opened as plain data."""
    assert row.opened_at is not None
    assert row.began_at is not None
    kind = KINDS[row.kind]
    acknowledged_at_s = row.taken_at.timestamp() if row.taken_at else None
    history: list[Any] = [
        {"at_s": step["at_s"], "action": STEP_ACTIONS.get(step["what"], step["what"]), "by": step["by"]}
        for step in row.history
    ]
    return {
        "id": row.pk,
        "version": row.version,
        "kind": row.kind,
        "title": kind.title,
        "severity": kind.severity,
        "state": "open" if row.is_open else "closed",
        "key": row.key,
        "subject": row.subject,
        "message": row.words,
        "data": row.data,
        "device_id": row.device_id,
        "site_id": row.site_id,
        "page": _page(kind.page, row),
        "count": row.count,
        "is_active": row.lasts,
        "began_at_s": row.began_at.timestamp(),
        "opened_at_s": row.opened_at.timestamp(),
        "closed_at_s": row.closed_at.timestamp() if row.closed_at else None,
        "acknowledged_by": row.taken_by,
        "acknowledged_at_s": acknowledged_at_s,
        "history": history,
    }


def _page(pattern: str, row: Alarm) -> str:
    """Return the page's address: what stands in braces is an id of the key, or a value of the data."""
    things = dict(part.split(":", 1) for part in row.key.split("/") if ":" in part)
    try:
        return pattern.format_map({**things, **row.data})
    except (LookupError, TypeError, ValueError):  # an alarm of no such thing, or an app's faulty pattern
        return ""


def alarm_list(*, state: str = "", severity: str = "", kind: str = "", about: str = "") -> QuerySet[Alarm]:
    """Return what is or was an alarm, newest first; filters that are empty do not count.

    Args:
        about: the thing at the beginning of the key, e.g. ``device:12``.
    """
    kinds = [name for name, row in KINDS.items() if severity in ("", row.severity) and kind in ("", name)]
    rows = Alarm.objects.filter(kind__in=kinds, opened_at__isnull=False)
    if state:
        rows = rows.filter(closed_at__isnull=state == "open")
    return rows.filter(about_filter(about)) if about else rows


def about_filter(about: str) -> Q:
    """Return the condition that an alarm is about a thing, e.g. ``device:12``, or about what belongs to it."""
    return Q(key=about) | Q(key__startswith=f"{about}/")


def open_alarms(user: AbstractBaseUser | AnonymousUser | None = None) -> QuerySet[Alarm]:
    """Return the open alarms, those that a user may see, worst first, then those that last, then newest."""
    critical = [name for name, kind in KINDS.items() if kind.severity == "critical"]
    is_worst = Case(When(kind__in=critical, then=Value(0)), default=Value(1))
    rows = within_sites(alarm_list(state="open"), user, "site_id", device="device_id")
    return rows.order_by(is_worst, "-lasts", "-opened_at", "-id")


def alarm_spans(rows: Iterable[Alarm]) -> Iterator[Span]:
    """Yield when alarms were open, as far as their history tells."""
    for row in rows:
        kind = KINDS[row.kind]
        turns = [step for step in row.history if step["what"] in ("opened", "closed")]
        for step, after in pairwise([*turns, {"at_s": None}]):
            if step["what"] == "opened":
                state = "down" if kind.severity == "critical" else "warning"
                yield Span(kind.title, state, step["at_s"], after["at_s"], row.subject)


def alarms_snapshot(user: AbstractBaseUser | AnonymousUser, topic: str) -> dict[str, Any]:
    """Return what the topic ``alarms`` starts with: open alarms, worst first, and those that closed last."""
    del topic
    closed = within_sites(alarm_list(state="closed"), user, "site_id", device="device_id")
    closed = closed.order_by("-closed_at", "-id")
    return {
        "open": [alarm_data(row) for row in open_alarms(user)[:OPEN_SHOWN]],
        "closed": [alarm_data(row) for row in closed[:CLOSED_SHOWN]],
    }
