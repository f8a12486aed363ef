"""The job ``inventory.update_agents``: one device first, then twice as many each time, until one does not come back."""

import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

from django.db import transaction
from django.db.models import QuerySet

from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.fleet.agent_archive import agent_sha256
from nfvportal.portal.fleet.agent_signatures import current_signature
from nfvportal.portal.inventory.agent_messages import agent_tell
from nfvportal.portal.inventory.models import Device, DeviceStatus
from nfvportal.portal.jobs.runner import JobHandle

# An agent first makes the new version's machine code, and goes back when that does not connect within two minutes.
BACK_WITHIN_S: Final = 300.0
TELL_EVERY_S: Final = 10.0
LOOK_EVERY_S: Final = 1.0


def outdated_agents() -> QuerySet[Device]:
    """Return devices whose agent joined by a line and is not of this portal's version; those that are online."""
    joined = Device.objects.filter(capabilities__has_key="archive").exclude(capabilities__archive="")
    return joined.filter(status=DeviceStatus.ONLINE).exclude(capabilities__archive=agent_sha256())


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
    """Update all outdated agents; running it twice updates nobody twice."""
    if not current_signature() and (
        pinned := outdated_agents().filter(capabilities__needs_signature=True).first()
    ):
        raise InvalidInputError(
            f"the agent of {pinned.name}",
            "needs a signed update: sign it and run `nfvportal agent add-signature`",
        )
    total, updated = outdated_agents().count(), 0
    # In any order: one that cannot update would else go first each time, and nobody would ever follow.
    while wave := list(outdated_agents().order_by("?")[: updated + 1]):
        names = ", ".join(device.name for device in wave[:5])
        job.progress(updated / max(total, updated + 1), f"{updated} updated; next {len(wave)}: {names}")
        _update(job, wave)
        updated += len(wave)
    job.progress(1.0, f"{updated} updated")
    return {"updated": updated}


def _update(job: JobHandle, wave: Sequence[Device]) -> None:
    """Update these at once.

    Raises:
        InvalidInputError: one rejected the update or did not come back; no other is touched then.
    """
    waits_for = {device.pk: device.name for device in wave}
    began_s = told_s = time.monotonic()
    for pk in waits_for:
        _rejection_set(pk, "")
        agent_tell(pk, "agent.update", sha256=agent_sha256())
    while waits_for:
        job.checkpoint()
        time.sleep(LOOK_EVERY_S)
        back = Device.objects.filter(pk__in=waits_for, status=DeviceStatus.ONLINE)
        for pk in back.filter(capabilities__archive=agent_sha256()).values_list("pk", flat=True):
            del waits_for[pk]
        for name, reason in back.values_list("name", f"capabilities__{wire.UPDATE_REJECTED}"):
            if reason:
                raise InvalidInputError(f"the agent of {name}", f"rejected the update: {reason}")
        now_s = time.monotonic()
        if waits_for and now_s - began_s > BACK_WITHIN_S:
            raise InvalidInputError(
                f"the agent of {', '.join(waits_for.values())}",
                f"did not reconnect with the new version within {BACK_WITHIN_S:.0f} s, so the update was stopped. "
                "It keeps the previous version; see journalctl -u nfvportal-agent on the device",
            )
        if now_s - told_s > TELL_EVERY_S:  # a message may be lost
            told_s = now_s
            for pk in waits_for:
                agent_tell(pk, "agent.update", sha256=agent_sha256())
