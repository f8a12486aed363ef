"""A gateway's lines to Internet providers, and their outages."""

from ipaddress import IPv4Interface
from typing import Any, Final

from django.db import models

from nfvportal.portal.inventory.models import Device, Interface, Link

# What an uplink passes on to the links of its tunnels.
PROVIDER_FIELDS: Final = ("capacity_bps", "upload_bps", "provider", "monthly_gb", "cost_per_gb")


def _as_of_link(name: str, help_text: str) -> Any:
    field = Link._meta.get_field(name)
    assert isinstance(field, models.Field)
    copy = field.clone()
    copy.help_text = help_text
    return copy


class Uplink(models.Model):
    """A port of a gateway that leads to an Internet provider.

    ``number`` is that of ``UplinkSpec``. ``report`` is the result of its health checks, and ``latest`` its newest
    measurement; ``reports.py`` has their shapes.
    """

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="uplinks", db_index=False)
    interface = models.OneToOneField(Interface, on_delete=models.CASCADE, related_name="uplink")
    capacity_bps = _as_of_link("capacity_bps", "The line's real download bandwidth in bit/s.")
    upload_bps = _as_of_link(
        "upload_bps", "For an asymmetric line such as DSL or LTE, its upload bandwidth in bit/s."
    )
    provider = _as_of_link("provider", "Its name in alarms and reports.")
    monthly_gb = _as_of_link(
        "monthly_gb", "Makes the line metered: it carries traffic only while no other works."
    )
    cost_per_gb = _as_of_link("cost_per_gb", "For the link thresholds of QoS.")
    number = models.PositiveIntegerField(editable=False)
    report = models.JSONField(default=dict, blank=True, editable=False)
    latest = models.JSONField(default=dict, blank=True, editable=False)

    # On rows of ``uplink_list``.
    has_tunnel: bool
    has_default_route: bool

    class Meta:
        ordering = ("-capacity_bps", "pk")
        constraints = [models.UniqueConstraint(fields=["gateway", "number"], name="uplink_number_once")]

    def __str__(self) -> str:
        return f"{self.gateway.name}:{self.interface.name}"

    @property
    def history_number(self) -> int:
        """Its key in the tables of samples, minutes and hours, which it shares with the links of site pairs."""
        return -self.pk

    @property
    def provider_values(self) -> dict[str, Any]:
        """Its ``PROVIDER_FIELDS``."""
        return {name: getattr(self, name) for name in PROVIDER_FIELDS}


class UplinkOutage(models.Model):
    """A time in which an uplink failed its health checks."""

    uplink = models.ForeignKey(Uplink, on_delete=models.CASCADE, related_name="outages", db_index=False)
    began_at = models.DateTimeField()
    ended_at = models.DateTimeField(null=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["uplink", "began_at"], name="uplink_outage_once")]

    def __str__(self) -> str:
        return f"uplink {self.uplink_id} from {self.began_at:%Y-%m-%d %H:%M:%S}"


def uplink_networks(gateway: Device) -> list[tuple[str, IPv4Interface]]:
    """Return each uplink's name with each IPv4 address that a user has entered for it, or the gateway has reported."""
    rows = gateway.uplinks.values_list(
        "interface__name", "interface__addresses", "interface__reported_addresses"
    )
    return [
        (name, IPv4Interface(each))
        for name, *lists in rows
        for own in lists
        for each in own
        if ":" not in each
    ]
