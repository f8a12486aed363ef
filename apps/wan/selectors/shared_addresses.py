"""The addresses that move between a gateway and its standby."""

from django.db.models import Q

from apps.wan.models import Standby
from nfvportal.inventory.models import Device


def shared_addresses(device: Device) -> set[str]:
    """Return them with their prefix lengths; none for a gateway without a standby."""
    rows = Standby.objects.filter(Q(gateway=device) | Q(device=device))
    return {entry.partition("=")[2] for row in rows for entry in row.addresses}
