"""What agent sessions write: who is online, what they report, what they applied."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Any, Final, NamedTuple

from django.core.cache import cache
from django.db import connection, transaction
from django.db.models import F, Q
from django.utils import timezone

from nfvportal.common.wire import KERNEL_BOOT_ID
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.base.bulk_sql import rows_update
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_moment, events_publish
from nfvportal.portal.events.words import severity_of
from nfvportal.portal.fleet.ownership import event_problems, event_subject, rejection_record
from nfvportal.portal.fleet.southbound.clocks import in_portal_time
from nfvportal.portal.fleet.southbound.session import HEARTBEAT_S, SILENT_BEATS, GoOnline, Identity
from nfvportal.portal.inventory.agent_messages import agents_tell
from nfvportal.portal.inventory.desired_states import (
    LARGE_SPEC_BYTES,
    RoleState,
    desired_frames,
    device_announce,
    devices_mark,
    held_roles_note,
)
from nfvportal.portal.inventory.held import is_held
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus, FormerDevice
from nfvportal.portal.inventory.services import device_authenticate, token_hash

# The sweep only finds devices whose fleet process died. If its server vanished, an agent needs one beat more than the
# session allows to notice, and then time to reach another server; it must not be reported offline meanwhile.
RECONNECT_WITHIN_S: Final = 30.0
OFFLINE_AFTER: Final = timedelta(seconds=(SILENT_BEATS + 1) * HEARTBEAT_S + RECONNECT_WITHIN_S)
# Set while a fleet process admits a crowd of agents, or recovers from starving. Those that wait are not offline.
ADMITTING: Final = "inventory:admitting"
FLEET_SIZE: Final = "inventory:fleet_size"
COUNT_REUSED_FROM: Final = 500
# With so many agents, a fleet process asks for half as many heartbeats, and the sweep waits twice as long.
SLOW_HEARTBEAT_FROM: Final = 3000
# Limits how long a sweep holds its rows and its thread. The next sweep takes the rest.
SWEPT_AT_ONCE: Final = 1000
_IDENTITY: Final = ("name", "roles", "inherited_roles", "token_hash", "agent_name", "clock_offset_s")
_OF_SESSION: Final = (
    *("agent_version", "agent_name", "boot_id", "capabilities", "former_boot_id", "last_seen_at"),
    *("session_id", "status", "status_since"),
)


class Delivery(NamedTuple):
    """Events or summaries of one device, in their order. ``offset_s`` corrects its clock."""

    device_id: int
    device_name: str
    frames: Sequence[Mapping[str, Any]]
    offset_s: float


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
    fleet_size: int = 0
    is_hub: bool = False  # it has a large desired state, so it reports about many others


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


def devices_identify(raw_tokens: Sequence[str]) -> list[KnownDevice | None]:
    """Do the same for many tokens; the valid ones cost three queries."""
    hashes = list(map(token_hash, raw_tokens))
    rows = list(Device.objects.filter(token_hash__in=hashes).order_by().only(*_IDENTITY))
    large = DesiredState.objects.filter(device__in=rows, size_bytes__gte=LARGE_SPEC_BYTES)
    hubs, size = set(large.order_by().values_list("device", flat=True)), _fleet_size()
    known = {row.token_hash: replace(_known(row), fleet_size=size, is_hub=row.pk in hubs) for row in rows}
    return [known.get(token_hash(raw)) or device_identify(raw) for raw in raw_tokens]


def _fleet_size() -> int:
    """Return how many devices have ever connected. A large number is reused, since all of them may be asking."""
    if (size := cache.get(FLEET_SIZE)) is None:
        size = Device.objects.exclude(status=DeviceStatus.UNKNOWN).count()
        if size >= COUNT_REUSED_FROM:
            cache.set(FLEET_SIZE, size, 10)
    return int(size)


def sessions_refresh(
    sessions: Sequence[tuple[int, Mapping[str, int]]],
) -> list[tuple[KnownDevice | None, list[RoleState]]]:
    """Return each session's device, ``None`` if it was deleted, with its ``desired_frames``."""
    frames = desired_frames(sessions)  # first: the device must not lack a role of which a spec goes out
    rows = Device.objects.filter(pk__in={pk for pk, _ in sessions}).only(*_IDENTITY)
    known = {row.pk: _known(row) for row in rows}
    return [(known.get(pk), due) for (pk, _), due in zip(sessions, frames, strict=True)]


def _known(device: Device) -> KnownDevice:
    identity = Identity(device.name, frozenset(device.all_roles), device.agent_name)
    return KnownDevice(device.pk, device.token_hash or "", identity, device.clock_offset_s)


@transaction.atomic
def devices_online(sessions: Sequence[tuple[int, str, GoOnline]]) -> list[bool]:
    """Note that agents are here, each with its device and session ID; an event for those that were not.

    Return for each whether it resumes: the portal has all its events, and has taken it for online since.
    """
    now, events, replaced = timezone.now(), [], []
    restarted = []
    devices = _locked({pk for pk, _, _ in sessions})
    resumed = _resumed(sessions, devices)
    configured = set(
        DesiredState.objects.filter(device__in=devices, size_bytes__gt=0).values_list("device", "role")
    )
    for device_id, session_id, hello in sessions:
        if (device := devices.get(device_id)) is None:  # just deleted; its session ends at the next step
            continue
        if is_held(device.agent_version) != is_held(hello.version):
            devices_mark([device_id])
        if is_new_boot := device.boot_id != hello.boot_id:
            if hello.boot_id == device.former_boot_id:
                _clone_report(device)
            device.former_boot_id = device.boot_id
            restarted.append(device_id)
        if is_new_boot or device.status != DeviceStatus.ONLINE:
            data = {"version": hello.version, "boot_id": hello.boot_id, "is_new_boot": is_new_boot}
            before, booted = (each.capabilities.get(KERNEL_BOOT_ID) for each in (device, hello))
            if before and booted and before != booted:
                data["is_reboot"] = True
            events.append(_event_about(device.name, "inventory.device_online", data, device_id))
        if device.status != DeviceStatus.ONLINE:
            device.status, device.status_since = DeviceStatus.ONLINE, now
        device.agent_version, device.boot_id, device.agent_name = (
            hello.version,
            hello.boot_id,
            hello.agent_name,
        )
        replaced.append(device.session_id)
        device.capabilities, device.last_seen_at, device.session_id = hello.capabilities, now, session_id
        if any((device_id, role) not in configured for role in hello.held):
            held_roles_note(device_id, hello.held)
    rows_update(devices.values(), _OF_SESSION)
    # A new process has applied nothing until it says so.
    DesiredState.objects.filter(device__in=restarted, size_bytes__gt=0, applied_ok=True).update(
        applied_ok=None
    )
    _publish(events)
    transaction.on_commit(
        lambda: agents_tell(list(devices), "agent.replaced", sessions=replaced), robust=True
    )
    return resumed


def _resumed(sessions: Sequence[tuple[int, str, GoOnline]], devices: Mapping[int, Device]) -> list[bool]:
    """The agent's last event proves that the database was not restored to an earlier time."""
    keys = {
        session_id: _source_key(pk, hello.boot_id, hello.event_id)
        for pk, session_id, hello in sessions
        if hello.event_id is not None
        and pk in devices
        and (devices[pk].status, devices[pk].boot_id) == (DeviceStatus.ONLINE, hello.boot_id)
    }
    stored = set(Event.objects.filter(source_key__in=keys.values()).values_list("source_key", flat=True))
    return [keys.get(session_id) in stored for _, session_id, _ in sessions]


def _source_key(device_id: int, boot_id: str, event_id: int) -> str:
    return f"{device_id}:{boot_id}:{event_id}"


def _locked(device_ids: set[int]) -> dict[int, Device]:
    rows = Device.objects.filter(pk__in=device_ids).order_by("pk").select_for_update(of=["self"], no_key=True)
    return {row.pk: row for row in rows}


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


def sessions_seen(sessions: Mapping[str, int]) -> set[str]:
    """Note that these agents still live; return the sessions of which the table says something else.

    Args:
        sessions: the device of each.
    """
    with connection.cursor() as cursor:
        cursor.execute(
            """
            WITH known AS (
                SELECT id, session_id FROM unnest(%(devices)s::bigint[], %(ids)s::text[]) AS heard (id, session_id)
                JOIN inventory_device USING (id, session_id) WHERE status = 'online'
            ), seen AS (
                UPDATE inventory_device SET last_seen_at = %(now)s WHERE id = ANY(ARRAY(
                    SELECT id FROM inventory_device WHERE id = ANY(ARRAY(SELECT id FROM known))
                    FOR NO KEY UPDATE SKIP LOCKED))
            )
            SELECT session_id FROM known
            """,
            {"devices": list(sessions.values()), "ids": list(sessions), "now": timezone.now()},
        )
        return sessions.keys() - {session_id for (session_id,) in cursor.fetchall()}


def device_states(device_ids: Sequence[int]) -> dict[int, DeviceState]:
    """Return how devices stand that still exist. One query."""
    states: dict[int, DeviceState] = {}
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT d.id, d.token_hash, d.name, ARRAY(SELECT jsonb_array_elements_text(d.roles || d.inherited_roles)),
                   s.role, s.revision
            FROM inventory_device d LEFT JOIN inventory_desiredstate s ON s.device_id = d.id AND s.revision > 0
            WHERE d.id = ANY(%s)
            """,
            [list(device_ids)],
        )
        for pk, token, name, roles, role, revision in cursor.fetchall():
            state = states.setdefault(pk, DeviceState(token or "", name, frozenset(roles), {}))
            if role:
                state.revisions[role] = revision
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
        _publish([_event_about(name, "inventory.device_online", {"is_new_boot": False}, device_id)])
    return True


@transaction.atomic
def devices_gone(sessions: Sequence[tuple[int, str]], reason: str = "connection closed") -> list[bool]:
    """Mark devices offline whose session has ended; return for each whether no newer session speaks for it."""
    ended = set(sessions)
    gone = {
        (pk, device.session_id): device
        for pk, device in _locked({pk for pk, _ in sessions}).items()
        if device.status == DeviceStatus.ONLINE and (pk, device.session_id) in ended
    }
    Device.objects.filter(pk__in=[pk for pk, _ in gone]).update(
        status=DeviceStatus.OFFLINE, status_since=timezone.now()
    )
    _publish(
        [
            _event_about(each.name, "inventory.device_offline", {"reason": reason}, each.pk)
            for each in gone.values()
        ]
    )
    return [session in gone for session in sessions]


def admission_note(duration_s: float) -> None:
    """Note that agents are waiting for their turn to connect, for at least so long."""
    cache.set(ADMITTING, True, max(duration_s, RECONNECT_WITHIN_S))


def devices_sweep() -> int:
    """Mark devices offline that were not seen for long (their fleet process died); return how many.

    First they are doubted: after a time in which the database took nothing, all seem silent, and whoever lives is seen
    again before the doubt has lasted.
    """
    offline_after = OFFLINE_AFTER * (2 if _fleet_size() >= SLOW_HEARTBEAT_FROM else 1)
    late = timezone.now() - offline_after / 2
    online = Device.objects.filter(status=DeviceStatus.ONLINE).order_by()
    if not online.filter(last_seen_at__lt=late).exists():
        return 0
    is_doubted = Q(doubted_at__gt=F("last_seen_at"))
    with transaction.atomic():
        unheard = online.filter(~is_doubted, last_seen_at__lt=late).select_for_update(
            skip_locked=True, no_key=True
        )
        online.filter(pk__in=unheard.values("pk")).update(doubted_at=timezone.now())
        silent = online.filter(is_doubted, doubted_at__lt=late).select_for_update(
            skip_locked=True, no_key=True
        )
        if not (sessions := list(silent.values_list("pk", "session_id")[:SWEPT_AT_ONCE])) or cache.get(
            ADMITTING
        ):
            return 0
        return sum(devices_gone(sessions, f"no heartbeat for {offline_after.total_seconds():.0f} s"))


def clock_note(device_id: int, offset_s: float) -> None:
    """Remember how far a device's clock is off."""
    Device.objects.filter(pk=device_id).update(clock_offset_s=round(offset_s, 1))


def agent_events_store(deliveries: Sequence[Delivery]) -> None:
    """Commit what agents report, in the portal's time, unless they are not its owners. A repetition is stored once."""
    reports = [
        (device_id, name, frame)
        for device_id, name, frames, offset_s in deliveries
        for frame in in_portal_time(list(frames), offset_s)
    ]
    events = []
    for (device_id, name, frame), reason in zip(reports, event_problems(reports), strict=True):
        if reason:
            rejection_record(device_id=device_id, device_name=name, event=frame["event"], reason=reason)
            continue
        event = _event_about(name, frame["event"], frame["data"], device_id)
        event.at, event.subject = event_moment(float(frame["at_s"])), event_subject(frame["data"], name)
        event.source_key = _source_key(device_id, frame["boot_id"], frame["id"])
        events.append(event)
    events_publish(events)


def refusal_report(*, source: str, code: str, reason: str, held_back_count: int) -> None:
    """Store that an agent was refused."""
    data = {"code": code, "reason": reason, "held_back_count": held_back_count}
    _publish([_event_about(source, "inventory.agent_refused", data)])


def _event_about(name: str, event_type: str, data: dict[str, Any], device_id: int | None = None) -> Event:
    return Event(
        type=event_type,
        at=timezone.now(),
        severity=severity_of(event_type),
        subject=name,
        data=data,
        device_id=device_id,
        device_name=name[:64],
    )


def _publish(events: Sequence[Event]) -> None:
    device_announce(*(event.device_id for event in events_publish(events) if event.device_id is not None))
