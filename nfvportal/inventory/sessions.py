"""What agent sessions write: who is online, what they report, what they applied."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Final, NamedTuple

from django.db import transaction
from django.db.models import F, Q
from django.utils import timezone

from nfvportal.alarms.services import alarm_report
from nfvportal.events.services import event_publish
from nfvportal.events.words import severity_of
from nfvportal.inventory.desired_states import device_announce, devices_mark, held_roles_note
from nfvportal.inventory.models import DesiredState, Device, DeviceStatus, FormerDevice
from nfvportal.inventory.ownership import event_problem, event_subject, rejection_record
from nfvportal.inventory.services import device_authenticate, token_hash
from nfvportal.jobs.each import for_each
from nfvportal.southbound.clocks import in_portal_time
from nfvportal.southbound.session import HEARTBEAT_S, SILENT_BEATS, GoOnline, Identity

# The sweep only finds devices whose web process died. If its server vanished, an agent needs one beat more than the
# session allows to notice, and then time to reach another server; it must not be reported offline meanwhile.
RECONNECT_WITHIN_S: Final = 30.0
OFFLINE_AFTER: Final = timedelta(seconds=(SILENT_BEATS + 1) * HEARTBEAT_S + RECONNECT_WITHIN_S)


class DeviceState(NamedTuple):
    """What a session must tell its agent, or act on, when it changes; ``revisions`` are those of desired states."""

    token_hash: str
    name: str
    roles: frozenset[str]
    revisions: dict[str, int]


@dataclass(frozen=True, slots=True)
class KnownDevice:
    """A device whose token came with a connection."""

    pk: int
    token_hash: str
    identity: Identity
    clock_offset_s: float


def device_identify(raw_token: str) -> KnownDevice | None:
    """Return whose token this is; a device that was deleted is known too."""
    device = device_authenticate(raw_token)
    if device is not None:
        return _known(device)
    former = FormerDevice.objects.filter(token_hash=token_hash(raw_token)).first()
    if former is None:
        return None
    identity = Identity(former.name, frozenset(), former.agent_name, is_former=True)
    return KnownDevice(former.device_id, former.token_hash, identity, clock_offset_s=0.0)


def device_again(device_id: int) -> KnownDevice | None:
    """Return the device as it is now; ``None`` when it was deleted."""
    device = (
        Device.objects.filter(pk=device_id)
        .only("name", "roles", "inherited_roles", "token_hash", "agent_name", "clock_offset_s")
        .first()
    )
    return None if device is None else _known(device)


def _known(device: Device) -> KnownDevice:
    identity = Identity(device.name, frozenset(device.all_roles), device.agent_name)
    return KnownDevice(device.pk, device.token_hash or "", identity, device.clock_offset_s)


def device_online(*, device_id: int, session_id: str, hello: GoOnline) -> None:
    """Note that a device's agent is here; an event when it was not."""
    now = timezone.now()
    with transaction.atomic():
        device = Device.objects.select_for_update(of=("self",)).get(pk=device_id)
        was_online = device.status == DeviceStatus.ONLINE
        is_updated = device.agent_version != hello.version and bool(
            device.agent_version or device.standby_for_id
        )
        is_new_boot = device.boot_id != hello.boot_id
        if is_new_boot:
            if hello.boot_id == device.former_boot_id:
                _clone_report(device)
            device.former_boot_id = device.boot_id
        device.agent_version, device.boot_id, device.agent_name = (
            hello.version,
            hello.boot_id,
            hello.agent_name,
        )
        device.capabilities, device.last_seen_at, device.session_id = hello.capabilities, now, session_id
        if not was_online:
            device.status, device.status_since = DeviceStatus.ONLINE, now
        device.save(
            update_fields=[
                "agent_version", "agent_name", "boot_id", "capabilities", "former_boot_id", "last_seen_at",
                "session_id", "status", "status_since",
            ]
        )  # fmt: skip
        if is_updated:  # specs depend on the version
            devices_mark([device_id])
        held_roles_note(device_id, hello.held)
        if not was_online or is_new_boot:
            data = {"version": hello.version, "boot_id": hello.boot_id, "is_new_boot": is_new_boot}
            _event_about(device.name, "inventory.device_online", data, device_id)


def _clone_report(device: Device) -> None:
    """Say that two machines speak for one device: a process that was followed by another one is back."""
    words = (
        f"Two machines are connecting as {device.name}; one is probably a clone. Add the clone as a separate "
        "device and run that device's enrolment command on it."
    )
    alarm_report(
        kind="inventory.device_twice",
        key=f"device:{device.pk}",
        subject=device.name,
        words=words,
        device_id=device.pk,
        site_id=device.site_id,
    )


def sessions_seen(session_ids: Sequence[str]) -> set[str]:
    """Note that these agents still live; return the sessions of which the table says something else."""
    rows = Device.objects.filter(session_id__in=session_ids, status=DeviceStatus.ONLINE)
    known = set(rows.values_list("session_id", flat=True))
    rows.update(last_seen_at=timezone.now())
    return set(session_ids) - known


def device_states(device_ids: Sequence[int]) -> dict[int, DeviceState]:
    """Return how devices stand that still exist. Two queries."""
    rows = Device.objects.filter(pk__in=device_ids).only("name", "roles", "inherited_roles", "token_hash")
    states = {
        row.pk: DeviceState(row.token_hash or "", row.name, frozenset(row.all_roles), {}) for row in rows
    }
    revisions = DesiredState.objects.filter(device_id__in=states, revision__gt=0)
    for pk, role, revision in revisions.values_list("device_id", "role", "revision"):
        states[pk].revisions[role] = revision
    return states


def device_seen(*, device_id: int, session_id: str) -> bool:
    """Note that the agent still lives; ``False`` when another session speaks for the device now."""
    rows = Device.objects.filter(pk=device_id, session_id=session_id)
    if rows.filter(status=DeviceStatus.ONLINE).update(last_seen_at=timezone.now()):
        return True
    # Swept offline while this session was stuck, but it is here after all.
    now = timezone.now()
    with transaction.atomic():
        if not rows.update(status=DeviceStatus.ONLINE, status_since=now, last_seen_at=now):
            return False
        name = Device.objects.values_list("name", flat=True).get(pk=device_id)
        _event_about(name, "inventory.device_online", {"is_new_boot": False}, device_id)
    return True


def device_gone(*, device_id: int, session_id: str, reason: str) -> bool:
    """Mark a device offline when its session ended; nothing happens when a newer session speaks for it."""
    rows = Device.objects.filter(pk=device_id, session_id=session_id, status=DeviceStatus.ONLINE)
    with transaction.atomic():
        if not rows.update(status=DeviceStatus.OFFLINE, status_since=timezone.now()):
            return False
        name = Device.objects.values_list("name", flat=True).get(pk=device_id)
        _event_about(name, "inventory.device_offline", {"reason": reason}, device_id)
    return True


def devices_sweep() -> int:
    """Mark devices offline that were not seen for long (their web process died); return how many.

    First they are doubted: after a time in which the database took nothing, all seem silent, and whoever lives is seen
    again before the doubt has lasted.
    """
    late = timezone.now() - OFFLINE_AFTER / 2
    online = Device.objects.filter(status=DeviceStatus.ONLINE)
    is_doubted = Q(doubted_at__gt=F("last_seen_at"))
    online.filter(~is_doubted, last_seen_at__lt=late).update(doubted_at=timezone.now())
    silent = online.filter(is_doubted, doubted_at__lt=late)
    reason = f"no heartbeat for {OFFLINE_AFTER.total_seconds():.0f} s"

    def gone(device: Device) -> bool:
        return device_gone(device_id=device.pk, session_id=device.session_id, reason=reason)

    return sum(for_each(silent, gone, task="inventory.sweep_offline"))


def clock_note(device_id: int, offset_s: float) -> None:
    """Remember how far a device's clock is off."""
    Device.objects.filter(pk=device_id).update(clock_offset_s=round(offset_s, 1))


def agent_event_store(*, device_id: int, device_name: str, frame: Mapping[str, Any], offset_s: float) -> None:
    """Commit what an agent reports, in the portal's time, unless it is not its owner. A repetition is stored once."""
    if reason := event_problem(device_id=device_id, device_name=device_name, frame=frame):
        rejection_record(device_id=device_id, device_name=device_name, event=frame["event"], reason=reason)
        return
    frame = in_portal_time(frame, offset_s)
    data = frame["data"]
    event_publish(
        type=frame["event"],
        at_s=float(frame["at_s"]),
        severity=severity_of(frame["event"]),
        subject=event_subject(data, device_name),
        data=data,
        device_id=device_id,
        device_name=device_name,
        source_key=f"{device_id}:{frame['boot_id']}:{frame['id']}",
    )


def refusal_report(*, source: str, code: str, reason: str, held_back_count: int) -> None:
    """Store that an agent was refused."""
    data = {"code": code, "reason": reason, "held_back_count": held_back_count}
    _event_about(source, "inventory.agent_refused", data)


def _event_about(name: str, event_type: str, data: dict[str, Any], device_id: int | None = None) -> None:
    event_publish(
        type=event_type,
        at_s=time.time(),
        severity=severity_of(event_type),
        subject=name,
        data=data,
        device_id=device_id,
        device_name=name[:64],
    )
    if device_id is not None:
        device_announce(device_id)
