"""The addresses that move between a gateway and its standby."""

from django.db.models import Q

from apps.wan.lan.portal.models import LanNetwork
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.inventory.models import Device


def shared_addresses(device: Device) -> set[str]:
    """Return them with their prefix lengths: those of VRRP, and those of LAN networks."""
    rows = Standby.objects.filter(Q(gateway=device) | Q(device=device))
    networks = LanNetwork.objects.filter(gateway__in={device.pk, *(row.gateway_id for row in rows)})
    own = {address for both in networks.values_list("address", "address6") for address in both if address}
    return own | {entry.partition("=")[2] for row in rows for entry in row.addresses}
