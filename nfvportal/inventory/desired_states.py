"""The one place that writes desired states.

Who changes rows calls ``devices_mark`` in the same transaction. After the commit a worker computes the marked device
anew (``device_reconcile``), stores what changed and wakes the device's session. A lost message, a killed worker or a
broker that is away leave the mark in place, and the sweep finds it. Computing twice changes nothing, and the order of
changes does not matter: whoever computes last has read last.
"""

import json
import logging
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import django.db
from django.db import connection, transaction
from django.db.models import prefetch_related_objects
from django.utils import timezone

from nfvportal.celery import app
from nfvportal.desired import SPECS, Spec, spec_function, specs_of
from nfvportal.inventory.agent_messages import agent_tell
from nfvportal.inventory.models import DesiredState, Device, DeviceMark
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.parts import MAX_SPEC_BYTES, spec_text
from nfvportal.live.publish import publish

logger = logging.getLogger(__name__)
_LOCK: Final = 0x6E6676  # "nfv": one computation per device at a time
_PAUSE_LOCK: Final = 0x6E667670  # "nfvp": shared by all computations, exclusive while migrations run


def devices_mark(device_ids: Iterable[int | None]) -> None:
    """Note, in the transaction that changed rows, whose desired states may have changed; ``None`` is no device."""
    marked = sorted({pk for pk in device_ids if pk is not None})
    if marked:
        DeviceMark.objects.bulk_create([DeviceMark(device_id=pk) for pk in marked])
        transaction.on_commit(lambda: _ask(marked), robust=True)


def roles_mark(*roles: str) -> None:
    """Mark every device that has one of these roles."""
    devices_mark(Device.objects.filter(roles__has_any_keys=list(roles)).values_list("pk", flat=True))


def device_announce(device_id: int) -> None:
    """Tell the pages of devices, after the commit, that what they say of one may have changed."""
    transaction.on_commit(lambda: publish("devices", "device_changed", {"device": device_id}), robust=True)


def _ask(device_ids: list[int]) -> None:
    try:
        app.send_task("inventory.reconcile", kwargs={"device_ids": device_ids}, queue="control", retry=False)
    except Exception as error:  # the broker's client raises errors of several libraries
        logger.warning(
            "the desired states of %d devices are deferred to the next sweep: %s", len(device_ids), error
        )


def marked_reconcile(device_ids: Iterable[int] | None = None) -> int:
    """Compute the marked devices, of some or of all; return how many. One device's trouble leaves the others alone."""
    marks = (
        DeviceMark.objects.all()
        if device_ids is None
        else DeviceMark.objects.filter(device_id__in=device_ids)
    )
    return _each(marks.order_by("device_id").values_list("device_id", flat=True).distinct())


def devices_reconcile() -> int:
    """Compute every device, for what nobody marked; return how many."""
    current = _current_devices()
    return len(current) + _each(
        Device.objects.exclude(pk__in=current).order_by("pk").values_list("pk", flat=True)
    )


def _current_devices() -> set[int]:
    """Return devices that are known to hold what they should, from roles that compute many at once.

    Nothing is locked or written: a change meanwhile leaves its mark, and whoever seems to differ is computed alone.
    """
    marked = DeviceMark.objects.values("device_id")
    devices = list(Device.objects.exclude(pk__in=marked))
    current = set()
    for role in (role for role, declared in SPECS.items() if declared.bulk_spec):
        alike = [device for device in devices if SPECS.keys() & device.roles == {role}]
        try:
            prefetch_related_objects(alike, "desired_states")
            specs = specs_of(role, alike)
        except Exception:  # one device's trouble; alone, it is told on its page
            logger.exception("could not compute %s of all devices at once", role)
            continue
        for device, spec in zip(alike, specs, strict=True):
            held = [
                (row.role, row.spec, row.problem, row.revision > 0) for row in device.desired_states.all()
            ]
            if held == [(role, json.loads(spec_text(spec)), "", True)]:
                current.add(device.pk)
    return current


def _each(device_ids: Iterable[int]) -> int:
    count = 0
    for device_id in list(device_ids):
        try:
            device_reconcile(device_id)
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
        if connection.connection is not None and connection.is_usable():  # otherwise the lock is gone already
            with connection.cursor() as cursor:
                cursor.execute("SELECT pg_advisory_unlock(%s)", [_PAUSE_LOCK])


def device_reconcile(device_id: int) -> bool:
    """Compute what a device shall do, store what changed and wake its session; return whether anything changed.

    Complexity: the queries of the device's own functions, and five.
    """
    with transaction.atomic():
        with connection.cursor() as cursor:
            cursor.execute(
                "SELECT pg_advisory_xact_lock_shared(%s), pg_advisory_xact_lock(%s, %s)",
                [_PAUSE_LOCK, _LOCK, device_id % 2**31],
            )
        # Read before the rows: a change that commits from here on leaves a mark that stays.
        marks = list(DeviceMark.objects.filter(device_id=device_id).values_list("pk", flat=True))
        device = Device.objects.select_related("site").filter(pk=device_id).first()
        is_changed = device is not None and _states_write(device)
        if marks:
            DeviceMark.objects.filter(pk__in=marks).delete()
        if marks or is_changed:
            device_announce(device_id)
        if is_changed:
            transaction.on_commit(lambda: agent_tell(device_id, "desired.changed"), robust=True)
    return is_changed


def _states_write(device: Device) -> bool:
    held = {state.role: state for state in device.desired_states.all()}
    # The state of a disabled app's role is left as it is: disabling an app must not reconfigure devices.
    roles = sorted(SPECS.keys() & device.roles | held.keys() - device.roles)
    changes = [_state_write(device, role, held.get(role)) for role in roles]
    return any(changes)


def _state_write(device: Device, role: str, held: DesiredState | None) -> bool:
    """Store what a role shall do; return whether the device must hear of it."""
    state = held or DesiredState(device=device, role=role, revision=0)
    spec, problem = _spec_of(device, role, state)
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


def _spec_of(device: Device, role: str, state: DesiredState) -> tuple[Spec | None, str]:
    """Return the role's spec and what is wrong; when something is, the spec is the one before."""
    if role not in device.roles:
        return None, ""
    try:
        text = spec_text(spec_function(role)(device))
        if len(text) > MAX_SPEC_BYTES:
            raise InvalidInputError(role, f"would be {len(text)} bytes; the limit is {MAX_SPEC_BYTES}")
    except InvalidInputError as error:
        return state.spec, str(error)[:1000]
    except django.db.Error:
        raise
    except Exception as error:  # a fault of ours in one role must not keep the others from their specs
        logger.exception("could not compute %s of %s", role, device.name)
        return state.spec, f"the portal failed to compute it: {type(error).__name__}: {error}"[:1000]
    return json.loads(text), ""  # as it is stored: tuples and numbers for keys would differ for ever


def desired_state_applied(*, device_id: int, role: str, revision: int, ok: bool, error: str | None) -> None:
    """Record what the agent says of a revision; an answer about an older revision than the last is ignored."""
    states = DesiredState.objects.filter(device_id=device_id, role=role, revision__gte=revision)
    states.exclude(applied_revision__gt=revision).update(
        applied_revision=revision,
        applied_ok=ok,
        applied_error=(error or "")[:2000],
        applied_at=timezone.now(),
    )
    device_announce(device_id)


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


def desired_frames(device_id: int, known: dict[str, int]) -> list[tuple[str, int, dict[str, Any] | None]]:
    """Return the desired states that a session has not sent yet, as ``(role, revision, spec)``.

    Withdrawals that the device has carried out are not sent again.

    Args:
        known: role -> revision the session sent last.
    """
    states = DesiredState.objects.filter(device_id=device_id, revision__gt=0)
    newest = dict(states.values_list("role", "revision"))
    changed = [role for role, revision in newest.items() if known.get(role) != revision]
    if not changed:
        return []
    rows = list(states.filter(role__in=changed))
    return [
        (state.role, state.revision, state.spec)
        for state in rows
        if state.spec is not None or not state.is_converged
    ]
