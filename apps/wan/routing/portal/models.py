"""Routing between sites: the settings of a headquarters gateway, BGP neighbours and static routes."""

from typing import Any

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from apps.wan.formats.gateway_spec import MAX_AS
from apps.wan.formats.pair_spec import MAX_LEARNED
from apps.wan.shared.portal.validators import validate_prefixes
from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.inventory.models import Device

UNINSPECTED, ALWAYS, OFF = "uninspected", "always", "off"
_AS_RANGE = (MinValueValidator(1), MaxValueValidator(MAX_AS))


class GatewayRouting(models.Model):
    """Settings that apply to all branches of a headquarters gateway."""

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="routing")
    connects_branches = models.BooleanField(
        "branch-to-branch routing",
        default=False,
        help_text="All branches of this gateway reach each other through it. Otherwise it drops their traffic.",
    )
    direct_tunnels = models.CharField(
        max_length=16,
        default=UNINSPECTED,
        choices={UNINSPECTED: "Unless this gateway inspects the traffic", ALWAYS: "Always", OFF: "Never"},
        help_text="Branches that exchange traffic build a tunnel to each other. Always also bypasses this gateway's "
        "zone rules, blocked hosts and chains.",
    )
    public_addresses = models.JSONField(
        default=list,
        blank=True,
        help_text="The address or DNS name at which branches reach this gateway, e.g. hq.example.com, or one per "
        "interface, e.g. wan1=203.0.113.2. Empty: the interface's address in the inventory.",
    )
    # What branches route to this gateway in order to reach each other; see ``routing/portal/site_routes.py``.
    branch_summary = models.JSONField(default=list, blank=True, editable=False)

    def __str__(self) -> str:
        return f"routing of {self.gateway}"

    def public_address_of(self, interface: str) -> str:
        """Return the public address or DNS name of an interface; empty if none is set."""
        hosts: dict[str, str] = dict(item.rpartition("=")[::2] for item in self.public_addresses)
        return hosts.get(interface, hosts.get("", ""))


class BgpNeighbour(models.Model):
    """A LAN router that exchanges prefixes with a gateway, and the last reported state of their session."""

    UNKNOWN, DOWN, ESTABLISHED = "unknown", "down", "established"

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="bgp_neighbours")
    address = models.CharField(max_length=45, help_text="The router's address on a LAN of the gateway.")
    remote_as = models.PositiveBigIntegerField(
        "remote AS", validators=_AS_RANGE, help_text="The router's AS number."
    )
    local_as = models.PositiveBigIntegerField(
        "local AS", default=65000, validators=_AS_RANGE, help_text="The gateway's AS number."
    )
    password_sealed = models.TextField(blank=True, default="", editable=False)
    allowed_prefixes = models.JSONField(
        default=list,
        blank=True,
        validators=[validate_prefixes],
        help_text="Only prefixes within these are accepted. Empty: all private ranges.",
    )
    max_prefixes = models.PositiveIntegerField(
        "prefix limit",
        default=100,
        validators=[MinValueValidator(1), MaxValueValidator(MAX_LEARNED)],
        help_text="The session is reset if the router announces more allowed prefixes.",
    )
    announces_default = models.BooleanField(
        "announce a default route",
        default=False,
        help_text="The router then sends Internet traffic to the gateway.",
    )

    state = models.CharField(
        max_length=16, default=UNKNOWN, editable=False, help_text="unknown, down or established"
    )
    message = models.CharField(max_length=200, blank=True, default="", editable=False)
    since = models.DateTimeField(null=True, blank=True, editable=False)
    reported_at = models.DateTimeField(null=True, blank=True, editable=False)
    received = models.JSONField(default=list, blank=True, editable=False)
    accepted = models.JSONField(default=list, blank=True, editable=False, help_text="The prefixes in use.")
    rejected = models.JSONField(
        default=dict, blank=True, editable=False, help_text="The reason for each rejected prefix."
    )

    class Meta:
        verbose_name = "BGP neighbour"
        constraints = [models.UniqueConstraint(fields=["gateway", "address"], name="bgp_neighbour_once")]

    def __str__(self) -> str:
        return f"{self.gateway} to {self.address}"

    @property
    def password(self) -> str:
        """The TCP MD5 password; empty if the session has none."""
        return unseal(self.password_sealed) if self.password_sealed else ""


class StaticRoute(models.Model):
    """A network behind a router of the LAN. One that is offered is checked as if a BGP neighbour announced it."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="static_routes")
    prefix = models.CharField("network", max_length=43, help_text="E.g. 10.11.50.0/24.")
    via = models.CharField("router", max_length=39, help_text="Its address in a network of this site.")
    is_offered = models.BooleanField(
        "offer to other sites", default=False, help_text="They then reach the network through this gateway."
    )
    accepted = models.JSONField(default=list, blank=True, editable=False)
    rejected = models.JSONField(
        default=dict, blank=True, editable=False, help_text="Why other sites do not get it, by its prefix."
    )

    class Meta:
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["gateway", "prefix"], name="static_route_once")]

    def __str__(self) -> str:
        return self.prefix

    @property
    def received(self) -> list[str]:
        """What it announces."""
        return [self.prefix] if self.is_offered else []


def behind_routers(owner: str = "gateway", **filters: Any) -> list[tuple[Any, str]]:
    """Return the prefixes that other sites reach through LAN routers, each after its ``owner``. One query."""
    learned, static = (
        model._default_manager.filter(**filters)
        .exclude(accepted=[])
        .order_by()
        .values_list(owner, "accepted")
        for model in (BgpNeighbour, StaticRoute)
    )
    return [(own, prefix) for own, prefixes in learned.union(static) for prefix in prefixes]
