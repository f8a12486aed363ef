"""Reports of tunnel ends."""

import time

from django.utils import timezone

from apps.wan.pairs.portal.tunnels import tunnels_take
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

KEYS = {"gw-a": "a" * 43 + "=", "gw-b": "b" * 43 + "="}


def tell(name: str, **changes: object) -> None:
    """Have a gateway tell its end of the fibre's tunnel."""
    row = {
        "link": "fiber",
        "public_key": KEYS[name],
        "is_up": True,
        "endpoint": "198.51.100.7:4021",
        "handshake_at_s": time.time() - 60,
    }
    data = {"pairs": [], "tunnels": [row | changes]}
    device = Device.objects.get(name=name)
    event = Event.objects.create(
        type="wan.gateway.state",
        device_id=device.pk,
        device_name=name,
        at=timezone.now(),
        severity="info",
        data=data,
    )
    tunnels_take([event], {device.pk: device.pk})
