"""Creates, changes and deletes slices, and carries them through their windows.

Each step is one transaction that includes the other apps' actions, so a process that dies leaves all of it or nothing.
One lock serialises the steps, so admission always sees every booking.
"""

import time
from collections.abc import Collection, Mapping
from itertools import takewhile
from math import inf
from typing import Any, Final

from django.core.cache import cache
from django.db import connection, transaction
from django.db.models import Max, Q, QuerySet
from django.utils import timezone

from apps.slices.formats.request import FIXED, Json
from apps.slices.models.slices import BUILT, Slice, State
from apps.slices.services.admission import checked_request, path_names, slice_named, slice_plan
from apps.slices.services.enforcement import plan_enforce, plan_progress
from apps.slices.services.network import RejectedError, legs_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.interfaces.contract import NotProvidedError, StateConflictError
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.jobs.each import for_each

GATEWAY_TIMEOUT_S: Final = 60
# A chain server may have to compile its kernels first.
CHAIN_TIMEOUT_S: Final = 300
RETRY_S, MAX_RETRY_S = 10, 3600
SWEEP_BUDGET_S, SWEEP_LIMIT = 1.5, 200
# Rejections that are no matter of capacity, as on a portal that was just restored from a configuration file.
NOT_READY: Final = ("app", "route", "link", "attachment", "device", "window")
# After these, a pending slice may fit.
WAKING_EVENTS: Final = (
    "chains.deployment_removed",
    "inventory.device_online",
    "slices.deleted",
    "slices.suspended",
    "wan.hearing_again",
    "wan.link_restored",
    "wan.link_undrained",
)
_WOKEN_BY: Final = "slices:woken_by"
_LOCK: Final = int.from_bytes(b"slices")


def slices_lock(*, wait: bool = True) -> bool:
    """Take the lock until the transaction ends; return whether that succeeded. Take it before locking a row."""
    with connection.cursor() as cursor:
        cursor.execute(
            "SELECT pg_advisory_xact_lock(%s)" if wait else "SELECT pg_try_advisory_xact_lock(%s)", [_LOCK]
        )
        return wait or bool(cursor.fetchone()[0])


@recorded("row")
def slice_save(
    row: Slice | None, fields: Mapping[str, Any], actor: AnyUser | None, *, may_wait: bool = False
) -> Slice:
    """Admit a new or changed slice, and build it if its window is open.

    Args:
        may_wait: store a slice that has no plan yet as pending if the network is not ready.

    Raises:
        InvalidInputError: names the field.
        StateConflictError: usually a ``RejectedError``.
    """
    slices_lock()
    row = _current(row) if row else None
    before, request = row.request if row else None, checked_request(fields, row)
    if row is None:
        if slice_named(request["name"]):
            raise InvalidInputError("name", "a slice with this name already exists")
        sites = {end: Site.objects.get(name=request[end]) for end in ("source", "destination")}
        row = Slice.objects.create(**request | sites)
    elif request == before:
        return row
    if before and request == before | {"title": request["title"]}:
        row.title = request["title"]
    else:
        try:
            plan = slice_plan(request, row.plan)
        except RejectedError as error:
            if not may_wait or row.plan or error.rejection["resource"] not in NOT_READY:
                raise
            _assign(row, request)
            _enter(row, State.PENDING if row.period(_now_s()) else State.EXPIRED, str(error))
        else:
            _publish(row, "slices.admitted", ", ".join(path_names(plan)))
            _adopt(row, request, plan)
    _store(row)
    return row


@recorded("row")
def slice_delete(row: Slice, actor: AnyUser | None) -> None:
    """Delete a slice and release its parts. Raises ``StateConflictError`` if an app that holds one is disabled."""
    slices_lock()
    row = _current(row)
    plan_enforce(row, _built(row), None)
    alarms_clear_where(about=f"slice:{row.pk}")
    _publish(row, "slices.deleted")
    row.delete()


@transaction.atomic
def slice_replan(
    row: Slice, *, reason: str, avoid: Collection[str] = (), actor: AnyUser | None = None
) -> bool:
    """Repeat admission with current measurements; return whether the slice was moved or rebuilt.

    Args:
        avoid: links and attachment points to move away from, even if their measurements fit.

    Raises:
        StateConflictError: nothing fits, and the slice stays as it is.
    """
    slices_lock()
    row = _current(row)
    if row.state == State.DEPLOYING:
        return False
    before, plan = row.plan, slice_plan(row.request, row.plan, avoid)
    has_same_links = [set(leg["links"]) for leg in legs_of(row)] == [
        set(leg["links"]) for leg in plan["legs"]
    ]
    is_broken = row.state == State.FAILED or (row.is_built and plan_progress(plan).failed)
    if path_names(plan) == path_names(before) and has_same_links and not is_broken:
        return False
    _adopt(row, row.request, plan)
    _store(row)
    _publish(row, "slices.replanned", reason)
    audit_record(actor=actor, action="slices.slice_replan", subject=row.name, before=before, after=plan)
    return True


def slices_advance() -> None:
    """Take the steps that are due. Where one window ends as another begins, the end comes first."""
    due = Slice.objects.filter(due_s__lte=_now_s()).select_related("source", "destination")
    rows = list(due.alias(built=Q(state__in=BUILT)).order_by("due_s", "-built", "-priority")[:SWEEP_LIMIT])
    deadline_s = time.monotonic() + SWEEP_BUDGET_S

    @transaction.atomic
    def advance(stale: Slice) -> None:
        nonlocal deadline_s
        if not slices_lock(wait=False):  # a long configuration run must not block a worker
            deadline_s = -inf
        elif row := due.filter(pk=stale.pk).first():
            try:
                with transaction.atomic():
                    _step(row)
                    _store(row)
            except (StateConflictError, NotProvidedError, InvalidInputError) as error:
                _postpone(_current(stale), str(error))

    for_each(takewhile(lambda _: time.monotonic() < deadline_s, rows), advance, task="slices.advance")


def _postpone(row: Slice, problem: str) -> None:
    """Schedule the next attempt at a step that failed. Admission is costly, so a pending slice backs off."""
    row.problem = problem
    if row.state == State.PENDING:
        row.failure_count += 1
        _store(row)
    else:
        row.due_s = _now_s() + RETRY_S
        row.save(update_fields=["problem", "due_s"])


def slices_wake() -> None:
    """Restart the back-off of pending slices if the configuration or the network has changed since the last call."""
    newest_ids = [
        ChangeSet.objects.aggregate(newest=Max("pk"))["newest"],
        Event.objects.filter(type__in=WAKING_EVENTS).aggregate(newest=Max("pk"))["newest"],
    ]
    if cache.get(_WOKEN_BY) == newest_ids:
        return
    with transaction.atomic():
        if not slices_lock(wait=False):
            return
        backing_off().update(failure_count=0, due_s=_now_s())
    cache.set(_WOKEN_BY, newest_ids, None)


def backing_off() -> QuerySet[Slice]:
    """Return the pending slices whose admission has failed again."""
    return Slice.objects.filter(state=State.PENDING, failure_count__gt=0)


def _step(row: Slice) -> None:
    if row.state == State.PENDING and row.period(_now_s()):
        _adopt(row, row.request, slice_plan(row.request, None))
        _publish(row, "slices.admitted", ", ".join(path_names(row.plan)))
    elif not _is_open(row):
        _close(row, _built(row))
    elif row.state == State.DEPLOYING:
        _confirm(row)
    elif not row.is_built:
        _open(row)


def _adopt(row: Slice, request: Json, plan: Json) -> None:
    """Make an admitted request and its plan the slice's goal."""
    built = _built(row)
    if row.state == State.ACTIVE:
        row.previous = {"request": row.request, "plan": row.plan}
    _assign(row, request)
    row.plan = plan
    if _is_open(row):
        plan_enforce(row, built, plan)
        _enter(row, State.DEPLOYING)
    else:
        _close(row, built)


def _open(row: Slice) -> None:
    assert row.plan is not None
    try:
        plan = slice_plan(row.request, row.plan)
    except (RejectedError, InvalidInputError):
        plan = row.plan  # the booking stands even if its link is down; the gateways then decide by priority
    try:
        _adopt(row, row.request, plan)
    except (StateConflictError, InvalidInputError) as error:
        _fail(row, None, str(error))


def _close(row: Slice, built: Json | None) -> None:
    plan_enforce(row, built, None)
    if built:
        _publish(row, "slices.suspended")
    if row.period(_now_s()) is None:
        row.plan = None
    _enter(row, State.SCHEDULED if row.plan else State.EXPIRED)


def _confirm(row: Slice) -> None:
    assert row.plan is not None
    failed, awaited = plan_progress(row.plan)
    timeout_s = CHAIN_TIMEOUT_S if row.functions else GATEWAY_TIMEOUT_S
    if failed:
        _roll_back(row, "; ".join(failed))
    elif not awaited:
        _enter(row, State.ACTIVE)
        _publish(row, "slices.active")
    elif _now_s() > row.state_since.timestamp() + timeout_s:
        _roll_back(row, f"timed out after {timeout_s} s, {'; '.join(awaited)}")


def _roll_back(row: Slice, problem: str) -> None:
    built = row.plan
    if row.previous:
        _assign(row, row.previous["request"])
        row.plan = row.previous["plan"]
        try:
            plan_enforce(row, built, row.plan)
        except (StateConflictError, InvalidInputError) as error:
            problem += f"; the previous version cannot be restored: {error}"
        else:
            # Not deploying: a second timeout would remove a slice that an unreachable gateway still enforces.
            _enter(row, State.ACTIVE, f"The last change was rolled back: {problem}")
            _publish(row, "slices.rolled_back", problem)
            return
    _fail(row, built, problem)


def _fail(row: Slice, built: Json | None, problem: str) -> None:
    plan_enforce(row, built, None)
    row.failure_count += 1
    _enter(row, State.FAILED, problem)
    _publish(row, "slices.failed", problem)


def _enter(row: Slice, state: State, problem: str = "") -> None:
    if row.state == State.PENDING or state in (State.ACTIVE, State.SCHEDULED):
        row.failure_count = 0
    row.state, row.state_since, row.problem = state, timezone.now(), problem
    if state != State.DEPLOYING:
        row.previous = None


def _store(row: Slice) -> None:
    """Save a slice that was read under the lock, with the time of its next step."""
    now_s = _now_s()
    start_s, end_s = row.period(now_s) or (now_s, now_s)
    retry_s = now_s + min(MAX_RETRY_S, RETRY_S * 2**row.failure_count)
    due_s = {
        State.PENDING: min(retry_s, start_s if start_s > now_s else end_s),
        State.SCHEDULED: start_s,
        State.DEPLOYING: now_s,
        State.ACTIVE: end_s if start_s <= now_s else now_s,
        State.FAILED: min(end_s, retry_s),
        State.EXPIRED: inf,
    }[State(row.state)]
    row.due_s = None if due_s == inf else due_s
    row.save(force_update=True)


def _current(row: Slice) -> Slice:
    if found := slice_named(row.name):
        return found
    raise StateConflictError(f"slice {row} has been deleted")


def _assign(row: Slice, request: Json) -> None:
    for name in request.keys() - FIXED:
        setattr(row, name, request[name])


def _built(row: Slice) -> Json | None:
    return row.plan if row.is_built else None


def _is_open(row: Slice) -> bool:
    period = row.period(now_s := _now_s())
    return period is not None and period[0] <= now_s


def _now_s() -> float:
    return timezone.now().timestamp()


def _publish(row: Slice, event: str, reason: str = "") -> None:
    data, severity = {"slice": row.name, "reason": reason}, registry().events[event].severity
    event_publish(type=event, at_s=_now_s(), severity=severity, subject=row.name, data=data)
