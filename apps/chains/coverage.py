"""Which LAN networks an attachment point inspects.

Networks are left out by name, so one that is new or renamed is inspected.
"""

from dataclasses import dataclass

from apps.chains.models import AttachmentMode, AttachmentPoint
from nfvportal.inventory.site_networks import routed_networks


@dataclass(frozen=True, slots=True)
class Coverage:
    """``interfaces`` begins with the LAN interface. ``skipped`` maps the other networks to their interfaces."""

    interfaces: list[str]
    skipped: dict[str, str]


def coverage_of(point: AttachmentPoint) -> Coverage:
    """Return what an attachment point covers. Networks on one interface are inspected together."""
    if point.mode != AttachmentMode.ROUTED:
        return Coverage([point.lan_interface], {})
    networks = routed_networks(point.device)
    chosen = [
        networks[name]
        for name in networks
        if point.covers_all_networks and name not in point.skipped_networks
    ]
    interfaces = list(dict.fromkeys([point.lan_interface, *point.other_interfaces, *chosen]))
    return Coverage(interfaces, {name: each for name, each in networks.items() if each not in interfaces})
