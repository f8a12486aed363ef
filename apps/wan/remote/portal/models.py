"""Remote access at a site, the groups that its rules name, and people's devices."""

from datetime import datetime, timedelta
from functools import cached_property
from typing import Final

from django.conf import settings
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.portal.models import LanNetwork
from nfvportal.portal.inventory.models import Device

# Below the ports of tunnels and the ephemeral ones, unlike WireGuard's usual 51820.
DEFAULT_PORT: Final = 31_820


class RemoteAccess(models.Model):
    """Lets people's devices connect to a gateway. They are the hosts of its network on ``REMOTE_INTERFACE``."""

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="remote_access")
    endpoint = models.CharField(
        "public name or address",
        max_length=253,
        help_text="Where devices reach this site. With several lines, use a DNS name that follows the working one.",
    )
    port = models.PositiveIntegerField(
        "UDP port",
        default=DEFAULT_PORT,
        validators=[MinValueValidator(1), MaxValueValidator(65_534)],
        help_text="A provider's router with NAT must forward it, and the next one, which a new key uses.",
    )
    is_full_tunnel = models.BooleanField(
        "full tunnel",
        default=False,
        help_text="New files send all traffic through this site. Otherwise, only that for its networks.",
    )
    lifetime_days = models.PositiveIntegerField(
        "lifetime of a device (days)",
        default=90,
        validators=[MinValueValidator(1), MaxValueValidator(3650)],
        help_text="A device then needs a new file.",
    )
    is_self_service = models.BooleanField(
        "people add their own devices",
        default=True,
        help_text="Every user with a role may. A device reaches only what a zone rule allows.",
    )
    # Keys are numbered. Even ones listen on ``port``, and odd ones on the next.
    key_number = models.PositiveIntegerField(default=0, editable=False)
    key_sealed = models.TextField(editable=False)
    former_key_sealed = models.TextField(blank=True, default="", editable=False)

    class Meta:
        verbose_name = verbose_name_plural = "remote access"
        ordering = ("pk",)

    def __str__(self) -> str:
        return f"remote access of {self.gateway}"

    @cached_property
    def network(self) -> LanNetwork:
        """The network of its devices."""
        return LanNetwork.objects.get(gateway=self.gateway_id, interface=REMOTE_INTERFACE)

    @property
    def sealed_keys(self) -> dict[int, str]:
        """The keys in use by their numbers, the current one first."""
        keys = {self.key_number: self.key_sealed, self.key_number - 1: self.former_key_sealed}
        return {number: key for number, key in keys.items() if key}

    def port_of(self, key_number: int) -> int:
        """Return where a key listens."""
        return self.port + key_number % 2


class PeopleGroup(models.Model):
    """People whom zone rules name together, as ``group:NAME``."""

    name = models.CharField(max_length=63, unique=True, help_text="Zone rules refer to it, e.g. sales.")
    members = models.ManyToManyField(settings.AUTH_USER_MODEL, blank=True, related_name="+")
    sso_group = models.CharField(
        "group at the SSO provider",
        max_length=200,
        blank=True,
        default="",
        help_text="Also includes everyone whose role claim had this value at their last sign-in.",
    )

    class Meta:
        verbose_name = "group of people"
        verbose_name_plural = "groups of people"
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name


class RemoteDevice(models.Model):
    """A person's laptop or phone. Only the device has its private key."""

    access = models.ForeignKey(RemoteAccess, on_delete=models.CASCADE, related_name="devices")
    owner = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE, related_name="+")
    name = models.CharField(max_length=63, help_text="E.g. laptop.")
    public_key = models.CharField(max_length=44)
    address = models.CharField(max_length=15, editable=False)
    key_number = models.PositiveIntegerField(editable=False, help_text="The gateway's key in its file.")
    issued_at = models.DateTimeField(editable=False)
    # What the gateway has reported. ``counters`` are its last ones, which start again with each of its interfaces.
    seen_at = models.DateTimeField(null=True, editable=False)
    origin = models.CharField(max_length=64, blank=True, default="", editable=False)
    rx_bytes = models.BigIntegerField(default=0, editable=False, help_text="From the device.")
    tx_bytes = models.BigIntegerField(default=0, editable=False, help_text="To the device.")
    counters = models.JSONField(default=dict, editable=False)

    class Meta:
        verbose_name = "VPN device"
        ordering = ("pk",)
        constraints = [
            models.UniqueConstraint(fields=["access", *names], name=f"remote_device_{names[-1]}_once")
            for names in (["owner", "name"], ["public_key"], ["address"])
        ]

    def __str__(self) -> str:
        return f"{self.name} of {self.owner.get_username()}"

    @property
    def expires_at(self) -> datetime:
        """When its file stops working."""
        return self.issued_at + timedelta(days=self.access.lifetime_days)
