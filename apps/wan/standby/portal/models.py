"""The standby of a gateway."""

from collections.abc import Iterable
from typing import Any

from django.db import models

from nfvportal.portal.inventory.models import Device


class Standby(models.Model):
    """A second machine that does a gateway's work when that one fails.

    Without a ``device`` the gateway goes on holding the addresses alone. ``told`` is what each last said, by its id:
    ``is_active``, ``public_key``, ``at_s``.
    """

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="standby")
    device = models.OneToOneField(
        Device, null=True, blank=True, on_delete=models.SET_NULL, related_name="stands_by"
    )
    addresses = models.JSONField(
        help_text='Shared addresses, held by the active gateway, LAN first, e.g. ["lan0=10.1.1.1/24"].'
    )
    told = models.JSONField(default=dict, blank=True, editable=False)
    router_id = models.PositiveSmallIntegerField(null=True, blank=True, editable=False)

    def __str__(self) -> str:
        return f"standby gateway of {self.gateway}"

    def word_of(self, device: Device | None) -> dict[str, Any]:
        """Return what one of the two last said; empty: nothing yet."""
        return dict(self.told.get(str(device.pk), {})) if device else {}

    def has_tunnel_to(self, device: Device) -> bool:
        """Whether the other of the two has reported a working tunnel to this one."""
        other = self.word_of(self.device if device == self.gateway else self.gateway)
        return "tunnel_to" in other and other["tunnel_to"] == self.word_of(device).get("public_key")

    @property
    def vrrp_id(self) -> int:
        """The VRRP router ID. Unless one is configured it is high: other routers mostly use low ones."""
        return self.router_id or 255 - self.pk % 128

    @property
    def active(self) -> list[Device]:
        """Those that said they are at work, the last to say so first."""
        found = [each for each in (self.gateway, self.device) if each and self.word_of(each).get("is_active")]
        return sorted(found, key=lambda each: -self.word_of(each)["at_s"])

    @property
    def at_work(self) -> Device:
        """Who does the site's work."""
        return next(iter(self.active), self.gateway)


def standbys_among(device_ids: Iterable[int]) -> set[int]:
    """Return those of some devices that stand by for a gateway."""
    return set(Standby.objects.filter(device__in=device_ids).values_list("device", flat=True))
