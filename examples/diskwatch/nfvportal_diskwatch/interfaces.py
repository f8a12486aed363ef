"""The query and the action that the manifest declares. The portal has checked their input and permissions."""

from typing import Any

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError
from nfvportal_diskwatch.models import Disk
from nfvportal_diskwatch.services import disk_save


def usage(caller: Caller, *, device: str, path: str) -> dict[str, Any]:
    """Return a disk's latest measurement and its limit."""
    disk = _disk(device, path)
    return {"used_percent": disk.used_percent, "limit_percent": disk.limit_percent}


def set_limit(caller: Caller, *, device: str, path: str, limit_percent: int) -> ActionResult:
    """Change the usage at which a disk raises an alarm."""
    disk = _disk(device, path)
    undo = {"disk_id": disk.pk, "before": disk.limit_percent, "after": limit_percent}
    disk_save(disk, {"limit_percent": limit_percent}, caller.user)
    return ActionResult(str(disk), undo=undo)


def restore_limit(caller: Caller, *, disk_id: int, before: int, after: int) -> None:
    """Undo ``set_limit``, unless the disk is gone or has another limit by now."""
    for disk in Disk.objects.select_for_update().filter(pk=disk_id):
        if disk.limit_percent != after:
            raise StateConflictError(f"the limit of {disk} was changed again")
        disk_save(disk, {"limit_percent": before}, caller.user)


def _disk(device: str, path: str) -> Disk:
    disk = Disk.objects.filter(device__name=device, path=path).first()
    if disk is None:
        raise InvalidInputError("path", f"{device} has no watched disk {path}")
    return disk
