"""The desired state of the role ``diskwatch.probe``, computed from the database."""

from typing import Any

from django.conf import settings

from nfvportal.portal.inventory.models import Device
from nfvportal_diskwatch.models import Disk


def probe_spec(device: Device) -> dict[str, Any] | None:
    """Return the paths that a device measures; ``None`` stops the role."""
    paths = sorted(set(Disk.objects.filter(device=device).values_list("path", flat=True)))
    return {"paths": paths, "interval_s": settings.DISKWATCH_INTERVAL_S} if paths else None


def probe_summary(device: Device, spec: dict[str, Any] | None) -> str:
    """Return the line on the device's page."""
    return f"Measures {', '.join(spec['paths'])}" if spec else "No disk is watched"
