"""The one place that writes desired states.

Who changes rows calls ``devices_mark`` in the same transaction. After the commit a worker computes the marked device
anew (``device_reconcile``), stores what changed and wakes the device's session. A lost message, a killed worker or a
broker that is away leave the mark in place, and the sweep finds it. Computing twice changes nothing, and the order of
changes does not matter: whoever computes last has read last.
"""

import json
import logging
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

import django.db
from django.core.cache import cache
from django.db import connection, transaction
from django.db.models import Min, Prefetch
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.parts import MAX_SPEC_BYTES, spec_text
from nfvportal.portal.accounts.fields import LostSecret
from nfvportal.portal.audit.journal import current_recorder
from nfvportal.portal.base.bulk_sql import rows_update, try_lock, unlock
from nfvportal.portal.events.bulk_reactions import many_events_wait, yields_to_storm
from nfvportal.portal.inventory.agent_messages import agent_tell, agents_tell
from nfvportal.portal.inventory.bulk import defer
from nfvportal.portal.inventory.desired import SPECS, Spec, specs_of
from nfvportal.portal.inventory.held import HELD, is_held
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, DeviceStatus
from nfvportal.portal.inventory.standby import inheritance, role_spec
from nfvportal.portal.web.live.publish import publish

logger = logging.getLogger(__name__)
_LOCK: Final = 0x6E6676  # "nfv": one computation per device at a time
_PAUSE_LOCK: Final = 0x6E667670  # "nfvp": shared by all computations, exclusive while migrations run
_BACKLOG_LOCK: Final = 0x6E667662  # "nfvb": one worker at a time works off many marks
# Devices are computed together from the first number, and count as a backlog from the second.
TOGETHER_FROM: Final = 5
BATCH_FROM: Final = 20
BATCH_SIZE: Final = 100
# A large spec is not computed again for a time that grows with its size, so that changes add up.
LARGE_SPEC_BYTES, REST_BYTES_PER_S = 200_000, 50_000
EDITED_FOR_S: Final = 60
RoleState = tuple[str, int, Spec | None]  # role, revision and spec
KnownSpecs = dict[tuple[int, str], Spec | None]  # by device id and role


def devices_mark(device_ids: Iterable[int | None]) -> None:
    """Note, in the transaction that changed rows, whose desired states may have changed; ``None`` is no device."""
    defer(_marks_write, (pk for pk in device_ids if pk is not None), is_last=True)


def _marks_write(device_ids: list[int]) -> None:
    if device_ids:
        standbys = Device.objects.order_by().filter(standby_for__in=set(device_ids))
        marked = sorted({*device_ids, *standbys.values_list("pk", flat=True)})
        DeviceMark.objects.bulk_create([DeviceMark(device_id=pk) for pk in marked])
        if recorder := current_recorder():
            recorder.device_ids.update(marked)
        is_edit = bool(recorder and recorder.is_listed)
        transaction.on_commit(lambda: _ask(marked, is_edit=is_edit), robust=True)


def roles_mark(*roles: str) -> None:
    """Mark every device that has one of these roles."""
    devices_mark(Device.objects.filter(roles__has_any_keys=list(roles)).values_list("pk", flat=True))


def device_announce(*device_ids: int) -> None:
    """Tell the pages of devices, after the commit, that what they say of some may have changed.

    One message serves many devices. It names none of them, so that every page looks again.
    """
    if device_ids:
        data = {"device": device_ids[0]} if len(set(device_ids)) == 1 else {}
        transaction.on_commit(lambda: publish("devices", "device_changed", data), robust=True)


def _ask(device_ids: list[int], *, is_edit: bool) -> None:
    try:
        if is_edit and len(device_ids) <= BATCH_SIZE:
            cache.set_many({f"edited:{pk}": True for pk in device_ids}, EDITED_FOR_S)
        app.send_task("inventory.reconcile", kwargs={"device_ids": device_ids}, queue="control", retry=False)
    except Exception as error:  # the broker's client raises errors of several libraries
        logger.warning(
            "the desired states of %d devices are deferred to the next sweep: %s", len(device_ids), error
        )


def marked_reconcile(device_ids: Iterable[int] | None = None, *, budget_s: float | None = None) -> int:
    """Compute the marked devices, of some or of all; return how many. One device's trouble leaves the others alone.

    Args:
        budget_s: when many are marked, start no further batch after this long, and none while another worker is at
            one. The sweep continues, and the queue stays free for failovers.
    """
    marks = (
        DeviceMark.objects.all()
        if device_ids is None
        else DeviceMark.objects.filter(device_id__in=device_ids)
    )
    marked = list(marks.order_by("device_id").values_list("device_id", flat=True).distinct())
    if budget_s is None:
        return (
            _each(marked, only_marked=True)
            if len(marked) < BATCH_FROM
            else sum(map(_batch, _batches(marked)))
        )
    large = DesiredState.objects.filter(device__in=marked, size_bytes__gte=LARGE_SPEC_BYTES).order_by()
    sizes = dict(large.values_list("device", "size_bytes"))
    small, count = [pk for pk in marked if pk not in sizes], 0
    if len(small) < BATCH_FROM:
        count = _each(small, only_marked=True) if len(small) < TOGETHER_FROM else _batch(small)
        small = []
    # Not to a crowd of agents: it may be waiting for just these states.
    if not (small or sizes) or yields_to_storm("desired_states", many_events_wait):
        return count
    until_s = time.monotonic() + budget_s
    with try_lock(_BACKLOG_LOCK) as is_mine:
        if not is_mine:
            return count
        for batch in _batches(small):
            count += _batch(batch)
            if time.monotonic() >= until_s:
                break
        return count + (_large_reconcile(sizes, until_s) if sizes else 0)


def has_backlog() -> bool:
    """Whether more devices are marked than one batch takes."""
    return DeviceMark.objects.order_by().values("device_id").distinct()[BATCH_SIZE:].exists()


def _large_reconcile(sizes: Mapping[int, int], until_s: float) -> int:
    """Compute the devices with large specs that have rested, longest waiting first; return how many.

    During a backlog, all share one rest. A few headquarters would otherwise take all the time from their branches.
    One that a user has just edited does not wait for its turn, because the edit may revoke access.
    """
    marks = DeviceMark.objects.filter(device_id__in=sizes).values("device_id").annotate(oldest=Min("pk"))
    waiting = marks.order_by("oldest").values_list("device_id", flat=True)
    count, is_crowded, edited = 0, has_backlog(), {pk for pk in sizes if f"edited:{pk}" in cache}
    for pk in sorted(waiting, key=lambda pk: pk not in edited):
        is_shared = is_crowded and pk not in edited
        if cache.add(f"computed:{'any' if is_shared else pk}", True, sizes[pk] // REST_BYTES_PER_S):
            count += _each([pk], only_marked=True)
            if time.monotonic() >= until_s:
                break
    return count


def devices_reconcile(device_ids: Iterable[int] | None = None) -> int:
    """Compute some devices or all, for what nobody marked; return how many."""
    ids = Device.objects.values_list("pk", flat=True) if device_ids is None else device_ids
    return sum(map(_batch, _batches(sorted(ids))))


def _batches(device_ids: list[int]) -> list[list[int]]:
    return [device_ids[at : at + BATCH_SIZE] for at in range(0, len(device_ids), BATCH_SIZE)]


def _batch(device_ids: list[int]) -> int:
    """Compute devices together; those that another worker holds, or all after an error, one by one."""
    try:
        done = _batch_reconcile(device_ids)
    except Exception:
        logger.exception("could not compute %d devices together", len(device_ids))
        connection.close_if_unusable_or_obsolete()
        done = set()
    return len(done) + _each(pk for pk in device_ids if pk not in done)


def _batch_reconcile(device_ids: list[int]) -> set[int]:
    """Do what ``device_reconcile`` does, for those of some devices that are not locked; return them."""
    with transaction.atomic():
        with connection.cursor() as cursor:
            cursor.execute(
                "SELECT pg_advisory_xact_lock_shared(%s); SELECT id FROM unnest(%s::bigint[]) AS id "
                "WHERE pg_try_advisory_xact_lock(%s, (id %% 2147483648)::int)",
                [_PAUSE_LOCK, device_ids, _LOCK],
            )
            locked = {pk for (pk,) in cursor.fetchall()}
        marks = dict(DeviceMark.objects.filter(device_id__in=locked).values_list("pk", "device_id"))
        rows = Device.objects.select_related("site").filter(pk__in=locked).order_by("pk")
        devices = list(rows.prefetch_related(Prefetch("desired_states", DesiredState.objects.order_by())))
        known = _bulk_specs(devices)
        changed = [device.pk for device in devices if _states_write(device, known)]
        if marks:
            DeviceMark.objects.filter(pk__in=marks).delete()
        device_announce(*marks.values(), *changed)
        if changed:
            transaction.on_commit(lambda: _sessions_wake(changed), robust=True)
    return locked


def _bulk_specs(devices: list[Device]) -> KnownSpecs:
    """Return the specs of the roles that compute many devices at once."""
    known: KnownSpecs = {}
    for role in (role for role, declared in SPECS.items() if declared.bulk_spec):
        if alike := [device for device in devices if role in device.roles]:
            try:
                known |= zip(((device.pk, role) for device in alike), specs_of(role, alike), strict=True)
            except django.db.Error:
                raise
            except Exception:  # one device's trouble; computed alone, it is shown on its page
                logger.exception("could not compute %s of all devices at once", role)
    return known


def _sessions_wake(device_ids: list[int]) -> None:
    """Wake the sessions of connected devices. One that connects later reads its desired states anyway."""
    online = Device.objects.filter(pk__in=device_ids, status=DeviceStatus.ONLINE)
    agents_tell(list(online.values_list("pk", flat=True)), "desired.changed")


def _each(device_ids: Iterable[int], *, only_marked: bool = False) -> int:
    count = 0
    for device_id in list(device_ids):
        try:
            device_reconcile(device_id, only_marked=only_marked)
            count += 1
        except Exception:
            logger.exception("could not compute the desired states of device %d", device_id)
            connection.close_if_unusable_or_obsolete()
    return count


@contextmanager
def reconciling_paused() -> Iterator[None]:
    """Make all other processes wait with their computations until the block ends.

    Between two migrations the rows that a spec is computed from may be missing, and the result would be a withdrawal.
    """
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_lock(%s)", [_PAUSE_LOCK])
    try:
        yield
    finally:
        unlock(_PAUSE_LOCK)


def device_reconcile(device_id: int, *, only_marked: bool = False) -> bool:
    """Compute what a device shall do, store what changed and wake its session; return whether anything changed.

    Complexity: the queries of the device's own functions, and five.

    Args:
        only_marked: do nothing if another worker has computed it while this one waited for the lock.
    """
    with transaction.atomic():
        with connection.cursor() as cursor:
            cursor.execute(
                "SELECT pg_advisory_xact_lock_shared(%s), pg_advisory_xact_lock(%s, %s)",
                [_PAUSE_LOCK, _LOCK, device_id % 2**31],
            )
        # Read before the rows: a change that commits from here on leaves a mark that stays.
        marks = list(DeviceMark.objects.filter(device_id=device_id).values_list("pk", flat=True))
        if only_marked and not marks:
            return False
        device = Device.objects.select_related("site").filter(pk=device_id).first()
        is_changed = device is not None and _states_write(device, {})
        if marks:
            DeviceMark.objects.filter(pk__in=marks).delete()
        if marks or is_changed:
            device_announce(device_id)
        if is_changed:
            transaction.on_commit(lambda: agent_tell(device_id, "desired.changed"), robust=True)
    return is_changed


def _states_write(device: Device, known: KnownSpecs) -> bool:
    if (inherited := inheritance(device)[0]) != device.inherited_roles:
        device.inherited_roles = inherited
        device.save(update_fields=["inherited_roles"])
    held = {state.role: state for state in device.desired_states.all()}
    # The state of a disabled app's role is left as it is: disabling an app must not reconfigure devices.
    roles = sorted(SPECS.keys() & device.all_roles | held.keys() - device.all_roles)
    changes = [_state_write(device, role, held.get(role), known) for role in roles]
    return any(changes)


def _state_write(device: Device, role: str, held: DesiredState | None, known: KnownSpecs) -> bool:
    """Store what a role shall do; return whether the device must hear of it."""
    state = held or DesiredState(device=device, role=role, revision=0)
    spec, problem = _spec_of(device, role, state, known)
    is_changed = not problem and (spec != state.spec or (held is not None and state.revision == 0))
    if held is None and spec is None and not problem:
        return False
    if not is_changed and problem == state.problem:
        return False
    state.problem = problem
    if is_changed:
        state.spec, state.size_bytes = spec, 0 if spec is None else len(spec_text(spec))
        state.revision, state.changed_at = state.revision + 1, timezone.now()
    if held is None:
        state.save(force_insert=True)
    else:
        state.save(update_fields=["spec", "size_bytes", "problem", "revision", "changed_at"])
    return is_changed


def _spec_of(device: Device, role: str, state: DesiredState, known: KnownSpecs) -> tuple[Spec | None, str]:
    """Return the role's spec and what is wrong; when something is, the spec is the one before."""
    if role not in device.all_roles:
        return None, ""
    try:
        key = device.pk, role
        is_known = key in known and role not in device.inherited_roles
        text = spec_text(known[key] if is_known else role_spec(device, role))
        if len(text) > MAX_SPEC_BYTES:
            raise InvalidInputError(role, f"would be {len(text)} bytes; the limit is {MAX_SPEC_BYTES}")
    except InvalidInputError as error:
        return state.spec, str(error)[:1000]
    except django.db.Error:
        raise
    except Exception as error:  # a fault of ours in one role must not keep the others from their specs
        logger.exception("could not compute %s of %s", role, device.name)
        return state.spec, f"the portal failed to compute it: {type(error).__name__}: {error}"[:1000]
    spec = json.loads(text)  # as it is stored: tuples and numbers for keys would differ for ever
    if spec is not None and spec != state.spec and is_held(device.agent_version):
        return state.spec, HELD
    return spec, ""


def desired_state_applied(*, device_id: int, role: str, revision: int, ok: bool, error: str | None) -> None:
    """Record what the agent says of a revision; an answer about an older revision than the last is ignored."""
    desired_states_applied([(device_id, {"role": role, "revision": revision, "ok": ok, "error": error})])


@transaction.atomic
def desired_states_applied(answers: Sequence[tuple[int, Mapping[str, Any]]]) -> None:
    """Do the same for the ``applied`` frames of many devices."""
    device_ids = {pk for pk, _ in answers}
    rows = DesiredState.objects.filter(
        device__in=device_ids, role__in={frame["role"] for _, frame in answers}
    )
    locked = rows.defer("spec").order_by("device_id", "role").select_for_update(no_key=True)
    states, changed = {(state.device_id, state.role): state for state in locked}, set()
    with_news = set()  # every new connection repeats the last answer
    for device_id, frame in answers:
        state = states.get((device_id, frame["role"]))
        if state and (state.applied_revision or 0) <= frame["revision"] <= state.revision:
            answer = frame["revision"], frame["ok"], (frame["error"] or "")[:2000]
            if answer != (state.applied_revision, state.applied_ok, state.applied_error):
                with_news.add(device_id)
            (state.applied_revision, state.applied_ok, state.applied_error), state.applied_at = (
                answer,
                timezone.now(),
            )
            changed.add(state)
    rows_update(changed, ["applied_revision", "applied_ok", "applied_error", "applied_at"])
    device_announce(*with_news)


def held_roles_note(device_id: int, held: Iterable[str]) -> None:
    """Note which desired states an agent still has, so that it hears of those that went while it was away.

    Call it in the transaction in which the device comes online. A role of which nothing is stored gets an empty row,
    which the next computation fills, or turns into a withdrawal.
    """
    known = {state.role: state for state in DesiredState.objects.filter(device_id=device_id).defer("spec")}
    unknown = [role[:64] for role in held if role not in known]
    if unknown:
        rows = [DesiredState(device_id=device_id, role=role, revision=0) for role in unknown]
        DesiredState.objects.bulk_create(rows, ignore_conflicts=True)
        devices_mark([device_id])
    withdrawn = [state.pk for role, state in known.items() if role in held and not state.size_bytes]
    DesiredState.objects.filter(pk__in=withdrawn, revision__gt=0).update(
        applied_revision=None, applied_ok=None
    )


def desired_frames(sessions: Sequence[tuple[int, Mapping[str, int]]]) -> list[list[RoleState]]:
    """Return the desired states that each session has not sent yet, but no withdrawal that was carried out.

    A spec that no key decrypts is left out, so the device keeps its own copy.

    Args:
        sessions: of each its device, and role -> the revision that it sent last.
    """
    states = DesiredState.objects.filter(device__in={pk for pk, _ in sessions}, revision__gt=0).order_by(
        "role"
    )
    newest = defaultdict[int, list[tuple[int, str, int]]](list)
    for device_id, pk, role, revision in states.values_list("device", "pk", "role", "revision"):
        newest[device_id].append((pk, role, revision))
    due = [
        [pk for pk, role, revision in newest[device] if sent.get(role) != revision]
        for device, sent in sessions
    ]
    frames = {
        state.pk: (state.role, state.revision, state.spec)
        for state in states.filter(pk__in=[pk for each in due for pk in each])
        if not isinstance(state.spec, LostSecret) and (state.spec is not None or not state.is_converged)
    }
    return [[frames[pk] for pk in each if pk in frames] for each in due]
