"""Records standbys and their takeovers, and warns of what the next takeover would do."""

from dataclasses import dataclass
from pkgutil import resolve_name
from typing import Final

from django.db.models import Q

from nfvportal.plugins.manifest import TakeoverEffects
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.inventory.answers import AnswerWord, answers_of
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus
from nfvportal.portal.inventory.standby import inheritance
from nfvportal.portal.jobs.each import for_each

NOT_READY: Final = "inventory.standby_not_ready"
_UNREADY_EFFECT: Final = "After a takeover, some of the site's settings would not apply."


def standby_set(*, device: Device, standby: Device | None, has_taken_over: bool = False) -> None:
    """Record a device's standby, and whether that is the active machine. Call it in a transaction."""
    rows = Device.objects.filter(standby_for=device)
    before = rows.values_list("pk", "has_taken_over").first()
    if before == (standby and (standby.pk, has_taken_over)):
        return
    rows.update(standby_for=None, has_taken_over=False)
    if standby:
        Device.objects.filter(pk=standby.pk).update(standby_for=device, has_taken_over=has_taken_over)
    devices_mark([device.pk, before[0] if before else None])
    if has_taken_over or (before and before[1]):
        declared = (SPECS[role].standby for role in device.roles if role in SPECS)
        for function in {each.after_takeover for each in declared if each and each.after_takeover}:
            resolve_name(function)(device)


@dataclass(frozen=True, slots=True)
class Readiness:
    """Whether the idle machine could take over.

    Args:
        problem: what it lacks and what would follow, as sentences; empty if it is ready.
        ended: as in ``TakeoverEffects``.
    """

    idle: Device
    problem: str
    ended: list[str]


def readiness_of(standby: Device) -> Readiness:
    """Return the readiness of a standby or, after its takeover, of the device that it replaces."""
    device = standby.standby_for
    assert device is not None
    idle = device if standby.has_taken_over else standby
    roles, obstacles = inheritance(standby)
    effects = {role: _effects(role, device, idle) for role in roles if role in SPECS}
    lacking = [
        each
        for each in answers_of([idle.pk], device.roles)
        if (not each.is_applied if each.role in effects else each.word == AnswerWord.REFUSED)
        and each.role in (*roles, *standby.roles)
    ]
    reasons = {each.role: each.reason.rstrip(".") or "it is still starting" for each in lacking}
    sentences = [
        *(effects.get(role, TakeoverEffects()).if_not_ready or _UNREADY_EFFECT for role in reasons),
        *(
            f"{idle} does not run {' and '.join(role for role in reasons if reasons[role] == reason)}: {reason}."
            for reason in reasons.values()
        ),
        *(f"{reason}." for reason in obstacles.values()),
    ]
    ended = [phrase for each in effects.values() for phrase in each.ended]
    return Readiness(idle, " ".join(dict.fromkeys(sentences)), list(dict.fromkeys(ended)))


def _effects(role: str, device: Device, idle: Device) -> TakeoverEffects:
    declared = SPECS[role].standby
    return (
        resolve_name(declared.effects)(device, idle) if declared and declared.effects else TakeoverEffects()
    )


def standby_alarms_sweep() -> None:
    """Keep the alarms of the standbys that are not ready. One that was never enrolled cannot take over."""
    inheritable = [name for name, role in SPECS.items() if role.standby]
    over = set(Alarm.objects.filter(kind=NOT_READY, lasts=True).values_list("key", flat=True))

    def check(standby: Device) -> None:
        found = readiness_of(standby)
        if found.problem:
            over.discard(key := f"device:{found.idle.pk}")
            alarm_report(
                kind=NOT_READY, key=key, subject=found.idle.name, words=found.problem, device_id=found.idle.pk,
                site_id=standby.site_id,
            )  # fmt: skip

    failed = DesiredState.objects.filter(applied_ok=False).values("device")
    is_due = Q(pk__in=failed) | Q(standby_for__in=failed) | Q(standby_for__roles__has_any_keys=inheritable)
    rows = Device.objects.filter(is_due, standby_for__isnull=False).exclude(status=DeviceStatus.UNKNOWN)
    for_each(rows.select_related("standby_for"), check, task="inventory.check_standbys")
    for key in over:
        alarm_clear(kind=NOT_READY, key=key)
