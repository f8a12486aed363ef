"""Which ports the app uses, and which LAN networks an attachment point inspects.

Networks are left out by name, so one that is new or renamed is inspected.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from apps.chains.models import Appliance, AttachmentMode, AttachmentPoint
from nfvportal.plugins import PortUse
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.ports import port_conflict
from nfvportal.portal.inventory.site_networks import routed_networks


@dataclass(frozen=True, slots=True)
class Coverage:
    """``interfaces`` begins with the LAN interface. ``skipped`` maps the other networks to their interfaces."""

    interfaces: list[str]
    skipped: dict[str, str]


def _bridged_ports(point: AttachmentPoint) -> list[PortUse]:
    names = (point.lan_interface, point.wan_interface) if point.mode == AttachmentMode.TRANSPARENT else ()
    return [PortUse(name, "belongs to a transparent attachment point", is_exclusive=True) for name in names]


def bridging_conflict(point: AttachmentPoint) -> PortUse | None:
    """Return another app's use of a port that a transparent attachment point would bridge."""
    ports = _bridged_ports(point)
    return port_conflict(point.device, ports, app="chains") if ports else None


def mode_of(point: AttachmentPoint) -> str:
    """Return the mode in force. A gateway's own ports are never bridged, whatever is stored."""
    return AttachmentMode.ROUTED if bridging_conflict(point) else point.mode


def port_uses(device: Device) -> Iterator[PortUse]:
    """Yield the ports of a device's transparent attachment point, and those of its appliances."""
    point = (
        AttachmentPoint.objects.filter(device=device).first() if "chains.classifier" in device.roles else None
    )
    if point and not bridging_conflict(point):
        yield from _bridged_ports(point)
    for row in Appliance.objects.filter(device=device) if "chains.server" in device.roles else ():
        for name in filter(None, (row.lan_interface, row.wan_interface)):
            yield PortUse(name, f"belongs to the appliance {row.name}", is_exclusive=True)


def coverage_of(point: AttachmentPoint) -> Coverage:
    """Return what an attachment point covers. Networks on one interface are inspected together."""
    if mode_of(point) != AttachmentMode.ROUTED:
        return Coverage([point.lan_interface], {})
    networks = routed_networks(point.device)
    chosen = [
        networks[name]
        for name in networks
        if point.covers_all_networks and name not in point.skipped_networks
    ]
    interfaces = list(dict.fromkeys([point.lan_interface, *point.other_interfaces, *chosen]))
    return Coverage(interfaces, {name: each for name, each in networks.items() if each not in interfaces})


def inspected_ports(device: Device) -> list[str]:
    """Return the interfaces that a device's attachment point covers."""
    point = AttachmentPoint.objects.filter(device=device).first()
    return [*coverage_of(point).interfaces, *(each.port for each in _bridged_ports(point))] if point else []
