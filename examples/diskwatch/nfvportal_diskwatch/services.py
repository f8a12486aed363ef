"""All writes of the app."""

from collections.abc import Mapping
from typing import Any

from django.db import transaction

from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.alarms.services import alarm_clear, alarm_report, alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal_diskwatch.models import Disk


@recorded("disk")
def disk_save(disk: Disk, fields: Mapping[str, Any], actor: AnyUser | None) -> Disk:
    """Create or change a disk; the affected devices get a new spec after the commit."""
    former_device = disk.device_id
    for name, value in fields.items():
        setattr(disk, name, value)
    disk.save()
    devices_mark([former_device, disk.device_id])
    return disk


@recorded("disk")
def disk_delete(disk: Disk, actor: AnyUser) -> None:
    """Stop watching a disk, and close its alarm."""
    alarms_clear_where(about=f"disk:{disk.pk}")
    devices_mark([disk.device_id])
    disk.delete()


@transaction.atomic
def usage_record(device_id: int, used_percent: Mapping[str, float]) -> None:
    """Store a device's measurements, and report or clear each disk's alarm."""
    for disk in Disk.objects.filter(device_id=device_id, path__in=used_percent).select_related("device"):
        disk.used_percent = used_percent[disk.path]
        disk.save(update_fields=["used_percent"])
        if disk.used_percent < disk.limit_percent:
            alarm_clear(kind="diskwatch.disk_full", key=f"disk:{disk.pk}")
            continue
        alarm_report(
            kind="diskwatch.disk_full",
            key=f"disk:{disk.pk}",
            subject=str(disk),
            words=f"The disk is at least {disk.limit_percent} % full. Delete files or enlarge it.",
            device_id=device_id,
        )
