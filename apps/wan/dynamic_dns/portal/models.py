"""The DNS name of a site, and the result of its last update."""

from django.db import models

from apps.wan.formats.remote_spec import DYNDNS2, NSUPDATE
from nfvportal.portal.accounts.sealing import can_unseal, unseal
from nfvportal.portal.inventory.models import Device


class DynamicDns(models.Model):
    """A name that a gateway keeps on the public address of its working line."""

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="dynamic_dns")
    name = models.CharField("DNS name", max_length=253, help_text="E.g. vpn.example.com.")
    protocol = models.CharField(
        max_length=16,
        default=DYNDNS2,
        choices={DYNDNS2: "dyndns2, over HTTPS", NSUPDATE: "RFC 2136, with a TSIG key of HMAC-SHA256"},
        help_text="Most providers of dynamic DNS offer dyndns2.",
    )
    server = models.CharField(
        max_length=200, help_text="The host that takes the updates, e.g. update.example.net."
    )
    login = models.CharField(
        max_length=200, help_text="The user at the provider, or the name of the TSIG key."
    )
    password_sealed = models.TextField(blank=True, default="", editable=False)
    address_url = models.CharField(
        "address lookup",
        max_length=200,
        default="https://api.ipify.org/",
        help_text="Returns the caller's address. Only a line behind NAT without a public address needs it.",
    )
    report = models.JSONField(
        default=dict, editable=False, help_text="uplink, address and error of the last update."
    )

    class Meta:
        verbose_name = verbose_name_plural = "dynamic DNS"
        ordering = ("pk",)

    def __str__(self) -> str:
        return self.name

    @property
    def password(self) -> str:
        """Empty if it was removed, or cannot be decrypted."""
        return (
            unseal(self.password_sealed) if self.password_sealed and can_unseal(self.password_sealed) else ""
        )
