"""Sensors: which interface of which gateway is sampled, and how much of it."""

from django.db import transaction

from apps.mptcp.models import AssociationDomain, Sensor
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.models import Device, Interface
from nfvportal.portal.inventory.services import Actor, entity_save


def sensor_set(*, device: Device, interface: str, sampling_ratio: float) -> Sensor:
    """Sample an interface of a device from now on; what the sensor sees belongs to the domain of the device's site.

    Raises:
        InvalidInputError: the device lacks the role or the interface, or the ratio is out of range.
    """
    if not 1e-6 <= sampling_ratio <= 1:
        raise InvalidInputError("sampling_ratio", "must be from 0.000001 to 1")
    if not device.interfaces.filter(name=interface).exists():
        known = ", ".join(device.interfaces.values_list("name", flat=True)) or "none"
        raise InvalidInputError(
            "interface", f"must be one of {device.name}'s interfaces in the inventory: {known}"
        )
    with transaction.atomic():
        AssociationDomain.objects.get_or_create(site=device.site)
        values = {"interface": interface, "sampling_ratio": sampling_ratio}
        row, _ = Sensor.objects.update_or_create(device=device, defaults=values)
        devices_mark([device.pk])
    return row


@recorded(lambda device, **_: Sensor.objects.filter(device=device))
def sensor_add(*, device: Device, interface: str, sampling_ratio: float, actor: Actor) -> Sensor:
    """Like ``sensor_set``, with an audit entry. A device that is not enrolled yet gets the interface, too.

    Raises:
        InvalidInputError: an enrolled device lacks the interface, or the ratio is out of range.
    """
    if not device.token_hash and not device.interfaces.filter(name=interface).exists():
        entity_save(entity=Interface(device=device, name=interface), actor=actor)
    return sensor_set(device=device, interface=interface, sampling_ratio=sampling_ratio)


@recorded(lambda device, **_: Sensor.objects.filter(device=device))
def sensor_change(*, device: Device, interface: str | None, sampling_ratio: float, actor: Actor) -> None:
    """Like ``sensor_set``, or ``sensor_stop`` if ``interface`` is ``None``, with an audit entry."""
    if interface is None:
        sensor_stop(device=device)
    else:
        sensor_set(device=device, interface=interface, sampling_ratio=sampling_ratio)


def sensor_stop(*, device: Device) -> None:
    """Sample nothing on a device any more; what was found stays."""
    with transaction.atomic():
        if Sensor.objects.filter(device=device).update(interface=""):
            devices_mark([device.pk])


def sensor_ensure(*, device: Device, interface: str, sampling_ratio: float) -> None:
    """Sample an interface unless somebody has decided on the device's sensor already."""
    if not Sensor.objects.filter(device=device).exists():
        sensor_set(device=device, interface=interface, sampling_ratio=sampling_ratio)
