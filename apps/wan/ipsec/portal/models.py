"""An IPsec peer of a gateway."""

from collections.abc import Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.urls import reverse

from apps.wan.formats.gateway_spec import MAX_AS
from apps.wan.formats.ipsec_spec import MAX_PEM, MAX_TUNNELS
from apps.wan.ipsec.engine.values import DEFAULT_ESP, DEFAULT_IKE
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.portal.accounts.sealing import can_unseal, unseal
from nfvportal.portal.inventory.models import Device

KEY, CERTIFICATE = "key", "certificate"
# How the fields of each tunnel begin.
TUNNEL_STEMS: Final = ("", "second_")
SECRETS: Final = ("key", "second_key", "private_key")
_AS_RANGE: Final = (MinValueValidator(1), MaxValueValidator(MAX_AS))


def _text(label: str, max_length: int, help_text: str) -> Any:
    return models.CharField(label, max_length=max_length, blank=True, default="", help_text=help_text)


class Tunnel(NamedTuple):
    """The fields of one of a peer's tunnels. Their names begin with ``stem``."""

    stem: str
    number: int
    address: str
    remote_id: str
    uplink: str
    inside_address: str


class IpsecPeer(models.Model):
    """Another firm's firewall or a cloud, with the last reported state of its tunnels."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="ipsec_peers")
    name = models.CharField(max_length=32, help_text="Zone rules name it as peer:NAME. It cannot be changed.")
    prefixes = models.JSONField(
        "remote networks",
        help_text="IPv4 prefixes behind the peer. With BGP, it may announce these and parts of them.",
    )
    local_prefixes = models.JSONField(
        "local networks",
        help_text="IPv4 prefixes that the peer routes here. A branch with a network among them reaches the peer.",
    )
    address = models.CharField(max_length=15, help_text="The peer's public IPv4 address.")
    remote_id = _text("remote ID", 255, "The peer's IKE identity. Empty: its address.")
    uplink = _text("uplink", 15, "The only port that this tunnel uses. Empty: the best uplink that works.")
    inside_address = _text("inside address", 18, "For BGP: the gateway's address in the tunnel, in a /30.")
    second_address = _text("second address", 15, "The peer's address for a second tunnel. Empty: none.")
    second_remote_id = _text("second remote ID", 255, "Its IKE identity there. Empty: that address.")
    second_uplink = _text(
        "second uplink", 15, "The only port that this tunnel uses. Empty: the best that works."
    )
    second_inside_address = _text(
        "second inside address", 18, "For BGP: the gateway's address in this tunnel."
    )
    authentication = models.CharField(
        max_length=16,
        choices=[(KEY, "pre-shared key"), (CERTIFICATE, "certificates")],
        default=KEY,
        help_text="How both sides prove their identity.",
    )
    local_id = _text(
        "local ID", 255, "The gateway's IKE identity. Empty: its name, or the subject of its certificate."
    )
    certificate = models.TextField(
        max_length=MAX_PEM, blank=True, default="", help_text="The gateway's certificate, as PEM."
    )
    ca_certificate = models.TextField(
        "CA certificate",
        max_length=MAX_PEM,
        blank=True,
        default="",
        help_text="The CA that has issued the peer's certificate, as PEM.",
    )
    key_sealed = models.TextField(blank=True, default="", editable=False)
    second_key_sealed = models.TextField(blank=True, default="", editable=False)
    private_key_sealed = models.TextField(blank=True, default="", editable=False)
    remote_as = models.PositiveBigIntegerField(
        "remote AS",
        null=True,
        blank=True,
        validators=_AS_RANGE,
        help_text="The peer's AS number. Null: no BGP.",
    )
    local_as = models.PositiveBigIntegerField(
        "local AS", default=65000, validators=_AS_RANGE, help_text="The gateway's AS number."
    )
    has_narrow_selectors = models.BooleanField(
        "narrow traffic selectors",
        default=False,
        help_text="For a policy-based peer: negotiate each pair of a local and a remote network separately.",
    )
    ike_proposals = models.JSONField(
        "IKE proposals",
        default=partial(list, DEFAULT_IKE),
        help_text="Ciphers, hashes and DH groups of phase 1.",
    )
    esp_proposals = models.JSONField(
        "ESP proposals",
        default=partial(list, DEFAULT_ESP),
        help_text="Those of phase 2. Without a DH group: no PFS.",
    )

    # Number of a tunnel -> its ``TunnelStatus``, with ``since_s``.
    reports = models.JSONField(default=dict, blank=True, editable=False)
    reported_at = models.DateTimeField(null=True, blank=True, editable=False)

    class Meta:
        verbose_name = "IPsec peer"
        ordering = ("name",)
        constraints = [models.UniqueConstraint(fields=["gateway", "name"], name="ipsec_peer_once")]

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return its page."""
        return reverse("wan-ipsec-peer", args=[self.pk])

    @property
    def tunnels(self) -> list[Tunnel]:
        """One or two, with their effective identities."""
        found = []
        for at, stem in enumerate(TUNNEL_STEMS):
            address, remote_id, *others = (getattr(self, stem + name) for name in Tunnel._fields[2:])
            if address:
                found.append(
                    Tunnel(stem, MAX_TUNNELS * (self.pk or 0) + at, address, remote_id or address, *others)
                )
        return found

    @property
    def needed_secrets(self) -> list[str]:
        """Those of ``SECRETS`` that its settings use."""
        return (
            ["private_key"]
            if self.authentication == CERTIFICATE
            else [f"{each.stem}key" for each in self.tunnels]
        )

    def secret(self, name: str) -> str:
        """Return one of ``SECRETS``; empty if it was removed, or cannot be decrypted."""
        sealed = getattr(self, f"{name}_sealed")
        return unseal(sealed) if sealed and can_unseal(sealed) else ""

    def serves(self, prefixes: Iterable[str]) -> bool:
        """Whether one of some prefixes overlaps its local networks."""
        local = self.local_prefixes
        return any(
            containing(each, local) or any(containing(own, [each]) for own in local) for each in prefixes
        )
