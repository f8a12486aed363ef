"""The job ``inventory.update_agents``: updates agents in stages, and stops when a site gets worse."""

import time
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from django.db import transaction
from django.db.models import Q, QuerySet
from django.utils import timezone

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.fleet.agent_archive import agent_sha256
from nfvportal.portal.fleet.agent_signatures import current_signature
from nfvportal.portal.fleet.site_troubles import lasting_troubles, offline_trouble, site_troubles
from nfvportal.portal.inventory.agent_messages import agent_tell
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.stages import (
    STAGE_SIZE,
    STAGE_SIZE_MAX,
    Trouble,
    stage_of,
    stages_of,
    watch,
    watch_health,
)

# An agent first makes the new version's machine code, and goes back when that does not connect within two minutes.
# Its roles then get as long again, since programs may load large rule sets.
BACK_WITHIN_S: Final = 300.0
TELL_EVERY_S: Final = 10.0
PAUSE_S: Final = 60
# An updated agent restarts once more if it had to install packages.
STARTS_MAX: Final = 2


def outdated_agents(status: DeviceStatus = DeviceStatus.ONLINE) -> QuerySet[Device]:
    """Return the enrolled devices with this status whose agent is not of this portal's version."""
    joined = Device.objects.filter(capabilities__has_key="archive").exclude(capabilities__archive="")
    return joined.filter(status=status).exclude(capabilities__archive=agent_sha256())


def rejection_report(*, device_id: int, columns: Mapping[str, list[Any]]) -> None:
    """Store why an agent rejects an update, for the job that waits for it."""
    _rejection_set(
        device_id, "".join(filter(str.isprintable, " ".join(map(str, columns.get("reason", ())))[:300]))
    )


@transaction.atomic
def _rejection_set(device_id: int, reason: str) -> None:
    if device := Device.objects.select_for_update().only("capabilities").filter(pk=device_id).first():
        device.capabilities[wire.UPDATE_REJECTED] = reason
        device.save(update_fields=["capabilities"])


def run(job: JobHandle) -> dict[str, Any]:
    """Update all outdated agents; running it twice updates none twice. ``stage_size`` and ``pause_s`` are optional."""
    if not current_signature() and (
        pinned := outdated_agents().filter(capabilities__needs_signature=True).first()
    ):
        raise InvalidInputError(
            f"the agent of {pinned.name}",
            "needs a signed update: sign it and run `nfvportal agent add-signature`",
        )
    stages, updated, known = _stages(job.params.get("stage_size")), _Updated(), set[str]()
    pause_s = job.params.get("pause_s", PAUSE_S)
    for number, stage in enumerate(stages, 1):
        # A device may have gone offline since the job began.
        if not (due := list(outdated_agents().filter(pk__in=stage))):
            continue
        with stage_of(job, number, len(stages), [device.name for device in due]):
            new_sites = {device.site_id for device in due} - updated.sites
            known.update(lasting_troubles(site_troubles(new_sites, is_update=True)))
            _update(job, [device.pk for device in due])
            updated.add(due)
            names = ", ".join(device.name for device in due)
            doing = f"stage {number} of {len(stages)}: watching for {pause_s} s after updating {names}"
            job.progress((number - 0.5) / len(stages), doing[:200])
            watch_health(job, updated.troubles, known, pause_s, BACK_WITHIN_S)
    job.progress(1.0, _summary(len(updated.starts)))
    return {"updated": len(updated.starts)}


def _summary(updated_count: int) -> str:
    parts = [f"{updated_count} updated"]
    if late := outdated_agents().count():
        parts.append(f"{late} more came online meanwhile and still need the update")
    if offline := outdated_agents(DeviceStatus.OFFLINE).count():
        parts.append(f"{offline} offline, and not updated")
    return "; ".join(parts)


def _stages(size: int | None) -> list[Sequence[int]]:
    """Return the devices of each stage. Standby gateways go first, so that no stage has both gateways of a site."""
    # In random order: a device that cannot update would otherwise stop every attempt at the same point.
    devices = list(outdated_agents().order_by("?").values_list("pk", "standby_for"))
    size = size or min(max(STAGE_SIZE, len(devices) // 10), STAGE_SIZE_MAX)
    standbys = [pk for pk, first in devices if first]
    others = [pk for pk, first in devices if not first]
    return stages_of(standbys, size) + stages_of(others, size)


def _update(job: JobHandle, devices: Collection[int]) -> None:
    """Update these at once.

    Raises:
        InvalidInputError: one rejected the update or did not come back.
    """
    back = Q(status=DeviceStatus.ONLINE, capabilities__archive=agent_sha256())
    waiting = Device.objects.filter(pk__in=devices).exclude(pk__in=Device.objects.filter(back))
    tell_at_s = 0.0

    def are_back() -> bool:
        nonlocal tell_at_s
        rows = list(waiting.values_list("pk", "name", f"capabilities__{wire.UPDATE_REJECTED}"))
        for _, name, reason in rows:
            if reason:
                raise InvalidInputError(f"The agent of {name}", f"rejected the update: {reason}")
        if time.monotonic() >= tell_at_s:  # a message may be lost
            tell_at_s = time.monotonic() + TELL_EVERY_S
            for pk, _, _ in rows:
                agent_tell(pk, "agent.update", sha256=agent_sha256())
        return not rows

    for pk in devices:
        _rejection_set(pk, "")
    if not watch(job, BACK_WITHIN_S, are_back) and (names := list(waiting.values_list("name", flat=True))):
        raise InvalidInputError(
            f"The agent of {', '.join(names)}",
            f"did not reconnect with the new version within {BACK_WITHIN_S:.0f} s. "
            "It keeps the previous version; see journalctl -u nfvportal-agent on the device",
        )


class _Updated:
    """The devices that the job has updated. ``starts`` has the IDs of each one's agent processes since then."""

    def __init__(self) -> None:
        self.sites: set[int] = set()
        self.starts: dict[int, set[str]] = {}
        self._restarted_at = timezone.now()

    def add(self, devices: Sequence[Device]) -> None:
        self._restarted_at = timezone.now()
        self.sites |= {device.site_id for device in devices}
        self.starts |= {device.pk: set() for device in devices}

    def troubles(self) -> dict[str, Trouble]:
        """Return those of their sites, and of agents that do not stay up; these may look healthy in between."""
        found = site_troubles(self.sites, is_update=True, restarted_at=self._restarted_at)
        rows = Device.objects.filter(pk__in=self.starts).values_list("pk", "name", "status", "boot_id")
        for pk, name, status, boot_id in rows:
            self.starts[pk].add(boot_id)
            if len(self.starts[pk]) > STARTS_MAX:
                found[f"restarting {name}"] = Trouble(f"The agent of {name} keeps restarting.", True)
            elif status != DeviceStatus.ONLINE:
                found |= offline_trouble(name)
        return found
