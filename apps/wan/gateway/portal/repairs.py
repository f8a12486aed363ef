"""Raises an alarm for a device whose agent keeps restoring the same kernel state."""

from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

MAX_SUMMARY_LENGTH = 300


def repair_record(*, event: Event) -> None:
    """Take an event ``wan.state_repaired``. The alarm closes when such reports stop."""
    repeated = event.data.get("repeated")
    if not repeated or not isinstance(repeated, str) or event.device_id is None:
        return
    if device := Device.objects.filter(pk=event.device_id).first():
        alarm_report(
            kind="wan.repeated_repair",
            key=f"device:{device.pk}",
            subject=device.name,
            words=f"The agent keeps restoring {repeated[:MAX_SUMMARY_LENGTH]}. "
            "Check for a flapping interface, or another program that changes the network configuration.",
            device_id=device.pk,
            site_id=device.site_id,
            at=min(event.at, event.created_at),
        )
