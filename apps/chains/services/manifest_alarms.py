"""The alarm for installed program manifests that run although ``nfvportal nf check`` rejects them."""

from collections.abc import Mapping, Sequence
from typing import Final

from apps.chains.specs import SERVER_ROLE
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.inventory.models import Device

MANIFEST_INVALID: Final = "chains.manifest_invalid"


def manifest_alarm_update(device: Device, types: Sequence[Mapping[str, str]]) -> None:
    """Raise or clear a server's alarm, from the types that it reported."""
    key = f"device:{device.pk}"
    if warnings := [row["warning"] for row in types if row["warning"]]:
        message = f"{'; '.join(warnings)}. The NF type still runs, but this value has no effect."
        alarm_report(kind=MANIFEST_INVALID, key=key, subject=device.name, words=message, device_id=device.pk)
    else:
        alarm_clear(kind=MANIFEST_INVALID, key=key)


def manifest_alarms_sweep() -> None:
    """Clear the alarms of devices that are no longer chain servers, and so report no types."""
    servers = Device.objects.filter(roles__contains=[SERVER_ROLE]).values("pk")
    for alarm in Alarm.objects.filter(kind=MANIFEST_INVALID, lasts=True).exclude(device_id__in=servers):
        alarm_clear(kind=MANIFEST_INVALID, key=alarm.key)
