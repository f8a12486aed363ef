"""Limits the network-wide block rules that a device's reports cause, so that a stolen device cannot block others."""

from collections.abc import Sequence

from django.conf import settings

from apps.mptcp.mapping import Ends
from apps.mptcp.models import Verdict
from apps.mptcp.services.verdicts import VerdictRefusedError
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import Location, locations_of


def flows_allowed(device: Device, flows: Sequence[Ends]) -> list[Ends]:
    """Return those of some flows that a device may have blocked: the ones with an end at its site."""
    if device.name in settings.BLOCK_ANYWHERE_DEVICES.replace(",", " ").split():
        return list(flows)
    where = locations_of({address for flow in flows for address in (flow[0], flow[2])})

    def is_own(near: Location, far: Location) -> bool:
        # A device can report any address as its own, so a reported one gives no say over another site's hosts.
        return near.sites == {device.site_id} and (near.is_configured or far.sites <= near.sites)

    return [
        flow
        for flow in flows
        if is_own(where[flow[0]], where[flow[2]]) or is_own(where[flow[2]], where[flow[0]])
    ]


def flows_check(device: Device, flows: Sequence[Ends]) -> None:
    """Raise ``VerdictRefusedError`` unless a device may have all of some flows blocked."""
    allowed = flows_allowed(device, flows)
    if foreign := next((flow for flow in flows if flow not in allowed), None):
        raise VerdictRefusedError(
            f"neither {foreign[0]} nor {foreign[2]} is known to be at {device.site.name} and nowhere else; "
            f"enter the network on an interface there, or add {device.name} to BLOCK_ANYWHERE_DEVICES"
        )


def quota_check(device: Device) -> None:
    """Raise ``VerdictRefusedError`` if a device may cause no further rule. The caller holds ``block_rules_lock``."""
    if Verdict.objects.filter(ended_at=None, reporter=device).count() >= settings.BLOCKS_PER_DEVICE:
        raise VerdictRefusedError(
            f"{device.name} has reached its limit of {settings.BLOCKS_PER_DEVICE} active block rules; "
            "unblock a connection, or raise BLOCKS_PER_DEVICE"
        )
