"""Site pairs, their links and what happens to them."""

from collections.abc import Collection, Iterable
from datetime import datetime, timedelta
from typing import Final

from django.contrib.postgres.indexes import GistIndex, OpClass
from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.db.models.functions import Cast, Now

from apps.wan.bonding.portal.models import BondingSettings
from apps.wan.bonding.settings import BONDING
from apps.wan.formats.pair_spec import MAX_RANK
from apps.wan.internet.engine.policy import MODES, UNMANAGED
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.settings import FAILOVER
from apps.wan.qos.settings import QOS, STEERING
from apps.wan.shared.portal.columns import column
from apps.wan.shared.portal.validators import (
    validate_name_servers,
    validate_prefix,
    validate_prefixes,
)
from apps.wan.standby.portal.models import standbys_among
from apps.wan.uplinks.portal.models import Uplink
from apps.wan.uplinks.settings import UPLINKS
from nfvportal.portal.inventory.models import Device, Link, Site

PAIR_SETTINGS: Final = {**STEERING, **BONDING, **FAILOVER}
# The pairs of branches with managed Internet access that may carry it.
CARRIES_INTERNET: Final = models.Q(carries_internet=True, settings__internet_access__in=MODES)
PREFIX_AS_INET = Cast("prefix", models.GenericIPAddressField())


def prefix_overlaps(prefixes: Iterable[str]) -> models.Q:
    """Return a filter for the virtual subnets that overlap any of some prefixes or addresses."""
    overlaps = (
        models.Func(
            PREFIX_AS_INET,
            models.Value(prefix),
            template="(%(expressions)s::inet)",
            arg_joiner=" && ",
            output_field=models.BooleanField(),
        )
        for prefix in prefixes
    )
    return models.Q(*overlaps, _connector=models.Q.OR)


class SitePair(BondingSettings):
    """Two gateways and the WAN links between them.

    Virtual subnets are on side ``a`` (the branch); ``remote_prefixes`` lie behind side ``b``.
    """

    name = models.SlugField(max_length=64, unique=True)
    gateway_a = models.ForeignKey(
        Device,
        verbose_name="branch gateway (a)",
        on_delete=models.PROTECT,
        related_name="pairs_a",
        help_text="The gateway of the virtual subnets, e.g. b1-gw.",
    )
    gateway_b = models.ForeignKey(
        Device,
        verbose_name="headquarters gateway (b)",
        on_delete=models.PROTECT,
        related_name="pairs_b",
        help_text="The gateway of the remote prefixes, e.g. hq-gw. It can serve many site pairs.",
    )
    remote_prefixes = models.JSONField(
        default=list,
        blank=True,
        validators=[validate_prefixes],
        help_text='Prefixes that the branch reaches through the headquarters, e.g. ["10.20.0.0/24"].',
    )
    headquarters_rank = models.PositiveSmallIntegerField(
        default=0,
        db_default=0,
        blank=True,
        validators=[MaxValueValidator(MAX_RANK)],
        help_text="1 for a branch's first headquarters, 2 for its backup. Such pairs share their virtual subnets and "
        "Internet traffic. 0: this pair has no alternative.",
    )
    # Those of ``gateway_a``; see ``branch``.
    settings = models.ForeignKey(
        WanSettings, null=True, on_delete=models.SET_NULL, related_name="pairs", editable=False
    )
    # Whether the branch's Internet traffic and port forwards may use this headquarters: its first, or a ranked one.
    carries_internet = models.BooleanField(default=False, db_default=False, editable=False)
    # Saving a pair chooses the default by its links.
    probe_interval_ms = column(FAILOVER["probe_interval_ms"], default=models.NOT_PROVIDED, blank=True)
    probe_multiplier = column(FAILOVER["probe_multiplier"])
    probe_port = column(FAILOVER["probe_port"])
    probe_key_sealed = models.TextField(editable=False)
    hold_base_s = column(FAILOVER["hold_base_s"])
    hold_max_s = column(FAILOVER["hold_max_s"])
    has_fast_samples = column(FAILOVER["has_fast_samples"])
    call_copies = column(STEERING["call_copies"])
    class_limits = column(STEERING["class_limits"])
    class_avoids = column(STEERING["class_avoids"])
    # ``class=link`` -> why the link does not keep the limits of the class now.
    shortfalls = models.JSONField(default=dict, blank=True, editable=False)
    name_servers = models.JSONField(
        "DHCP name servers",
        default=list,
        blank=True,
        validators=[validate_name_servers],
        help_text='If set, e.g. ["10.20.0.53"], the branch gateway serves DHCP from the upper half of the '
        "default subnet and advertises all IPv6 subnets. It skips subnets that are networks of the site.",
    )

    # The newest map and its number, on rows of ``specs.described_pairs``; ``None``: there is none yet.
    epoch: int | None
    riding: dict[str, str] | None

    class Meta:
        ordering = ("name",)
        constraints = [
            models.CheckConstraint(
                condition=~models.Q(gateway_a=models.F("gateway_b")), name="pair_has_two_gateways"
            )
        ]

    def __str__(self) -> str:
        return self.name

    def clean(self, standby_ids: Collection[int] | None = None) -> None:
        """Refuse gateways that are one, or that no agent would probe for. Its standbys are read unless given."""
        for each in self._meta.fields:
            if each.blank and each.has_default():
                setattr(self, each.name, getattr(self, each.name) or each.get_default())
        gateways = {"gateway_a": self.gateway_a_id, "gateway_b": self.gateway_b_id}
        if None in gateways.values():
            return  # the field says so itself
        if self.gateway_a_id == self.gateway_b_id:
            raise ValidationError({"gateway_b": "must differ from the branch gateway"})
        if standby_ids is None:
            standby_ids = standbys_among(gateways.values())
        for field in gateways:
            device = getattr(self, field)
            if device.pk in standby_ids:
                raise ValidationError({field: f"{device.name} is a standby gateway: select its primary"})
            if "wan.gateway" not in device.roles:
                raise ValidationError(
                    {field: f"{device.name} needs the role wan.gateway; assign it in the inventory"}
                )

    @property
    def branch(self) -> WanSettings:
        """The settings of the branch's gateway, as this pair shows them. Select ``settings`` with the pair.

        Unless it carries Internet traffic, its Internet access is unmanaged and has the defaults.
        """
        if self.settings and self.carries_internet:
            return self.settings
        shared = {name: getattr(self.settings, name) for name in (*QOS, *UPLINKS)} if self.settings else {}
        return WanSettings(gateway_id=self.gateway_a_id, internet_access=UNMANAGED, **shared)

    def avoids_of(self, name: str) -> list[str]:
        """Return the links that a class of traffic uses only when needed."""
        items = dict.fromkeys([*self.class_avoids, *sorted(self.shortfalls)])
        return [item.partition("=")[2] for item in items if item.startswith(f"{name}=")]


class WanLink(models.Model):
    """A WAN link of a site pair; its ends, rate and provider are in the inventory."""

    pair = models.ForeignKey(SitePair, on_delete=models.CASCADE, related_name="links")
    link = models.OneToOneField(
        Link,
        on_delete=models.PROTECT,
        related_name="wan",
        help_text="An inventory link between the two gateways.",
        error_messages={"unique": "This link already belongs to a site pair; a link can only be in one."},
    )
    # ``events.DrainData`` while the link is drained.
    drain = models.JSONField(null=True, blank=True, editable=False)
    # Below an Internet link, the uplinks of the branch and, if it has them, of the headquarters.
    uplink = models.ForeignKey(
        Uplink, null=True, on_delete=models.SET_NULL, related_name="tunnels", editable=False
    )
    hub_uplink = models.ForeignKey(
        Uplink, null=True, on_delete=models.SET_NULL, related_name="served_tunnels", editable=False
    )
    # Another link of the pair leads from the same uplink to a better line of the headquarters. So this one is used
    # like a drained link, or the two would book that uplink's bandwidth twice.
    is_spare = models.BooleanField(default=False, db_default=False, editable=False)
    # When a gateway first said that it works. Until then it is being set up, and cannot fail.
    first_up_at = models.DateTimeField(null=True, blank=True, editable=False)
    # Of its newest ``MeasuredRate``.
    measured_up_bps = models.BigIntegerField(null=True, blank=True, editable=False)
    measured_down_bps = models.BigIntegerField(null=True, blank=True, editable=False)

    class Meta:
        verbose_name = "WAN link"
        ordering = ("pair__name", "-link__capacity_bps", "link__name")

    def __str__(self) -> str:
        return f"site pair {self.pair.name} ({self.link.name})"

    @property
    def is_reserve(self) -> bool:
        """Whether it carries traffic only while no other link can."""
        return self.is_spare or bool(self.drain)


class DrillState(models.TextChoices):
    """How far a drill is."""

    PLANNED = "planned"
    RUNNING = "running"
    OVER = "over"
    CANCELLED = "cancelled"


class Drill(models.Model):
    """A link that is cut on purpose. ``starts_at`` becomes when it really began; ``words`` say why it was cancelled."""

    wan_link = models.ForeignKey(WanLink, on_delete=models.CASCADE, related_name="drills")
    starts_at = models.DateTimeField()
    duration_s = models.PositiveIntegerField()
    state = models.CharField(max_length=16, choices=DrillState.choices, default=DrillState.PLANNED)
    words = models.CharField(max_length=200, blank=True, default="")
    actor = models.CharField(max_length=150)

    class Meta:
        verbose_name = "failover test"
        ordering = ("-starts_at", "-id")

    def __str__(self) -> str:
        return f"failover test of {self.wan_link.link.name}"

    @property
    def ends_at(self) -> datetime:
        """When the link delivers again."""
        return self.starts_at + timedelta(seconds=self.duration_s)


class ClassMonth(models.Model):
    """What a class of traffic carried over a link in a month, as the branch sees it; the link as in ``FormerLink``."""

    link_number = models.BigIntegerField()
    month = models.DateTimeField()
    name = models.CharField(max_length=64)
    rx_bytes = models.BigIntegerField()
    tx_bytes = models.BigIntegerField()

    class Meta:
        constraints = [
            models.UniqueConstraint(fields=["month", "link_number", "name"], name="class_once_a_month")
        ]

    def __str__(self) -> str:
        return f"{self.name} in {self.month:%Y-%m}"


class FormerLink(models.Model):
    """What reports need of a link that was taken out of its site pair, or went with it.

    A removed uplink has its ``history_number``, no pair, and its own site as headquarters.
    Otherwise its number is that of the ``WanLink``, which its hours keep.
    Put back at the same site, the link gets it again.
    ``failures`` are from when to when, in epoch seconds.
    """

    number = models.BigIntegerField(primary_key=True)
    name = models.CharField(max_length=64)
    pair = models.CharField(max_length=64)
    site = models.ForeignKey(Site, on_delete=models.CASCADE, related_name="+")
    headquarters = models.ForeignKey(Site, on_delete=models.CASCADE, related_name="+")
    provider = models.CharField(max_length=100, blank=True)
    capacity_bps = models.BigIntegerField()
    failures = models.JSONField(default=list)
    left_at = models.DateTimeField()

    class Meta:
        ordering = ("-left_at",)

    def __str__(self) -> str:
        return f"{self.name}, until {self.left_at:%Y-%m-%d}"


class VirtualSubnet(models.Model):
    """A subnet of side ``a`` that rides on one link at a time. Index 1 is where single-path traffic lives."""

    # The portal keeps those of LAN networks, and single addresses with which the TCP proxy uses every link.
    USER, NETWORK, PROXY = "", "network", "proxy"

    pair = models.ForeignKey(SitePair, on_delete=models.CASCADE, related_name="subnets")
    index = models.PositiveSmallIntegerField(validators=[MinValueValidator(1), MaxValueValidator(255)])
    prefix = models.CharField(
        max_length=43, validators=[validate_prefix], help_text="A subnet of the branch, e.g. 10.1.1.0/24."
    )
    is_default = models.BooleanField(default=False, help_text="The subnet of hosts without MPTCP.")
    origin = models.CharField(max_length=8, blank=True, default=USER, db_default=USER, editable=False)
    home = models.ForeignKey(
        WanLink,
        verbose_name="preferred link",
        null=True,
        blank=True,
        on_delete=models.SET_NULL,
        related_name="home_of",
    )

    class Meta:
        ordering = ("pair__name", "index")
        constraints = [models.UniqueConstraint(fields=["pair", "index"], name="subnet_index_once_per_pair")]
        indexes = [GistIndex(OpClass(PREFIX_AS_INET, name="inet_ops"), name="subnet_prefix_overlap")]

    def __str__(self) -> str:
        return f"{self.prefix} ({self.index})"

    @property
    def is_single_path(self) -> bool:
        """Whether its hosts may lack Multipath TCP."""
        return self.is_default or self.origin == self.NETWORK

    @property
    def follows_default(self) -> bool:
        """Whether it is a further LAN network, which prefers the default subnet's link instead of its own."""
        return self.origin == self.NETWORK and not self.is_default


class MapEpoch(models.Model):
    """Which link carried which virtual subnet from a moment on; ``mapping`` is index (as text) -> link name."""

    pair = models.ForeignKey(SitePair, on_delete=models.CASCADE, related_name="epochs")
    number = models.PositiveIntegerField()
    created_at = models.DateTimeField(db_default=Now())
    mapping = models.JSONField()
    reason = models.CharField(max_length=200)
    actor = models.CharField(max_length=150)

    class Meta:
        verbose_name = "subnet map"
        ordering = ("-id",)
        constraints = [models.UniqueConstraint(fields=["pair", "number"], name="epoch_number_once_per_pair")]

    def __str__(self) -> str:
        return f"{self.pair} map {self.number}"


class LinkState(models.Model):
    """What one gateway last said about one link.

    ``mtu_bytes`` is how large packets may be on their way from it, where that is less than its interface takes.
    """

    wan_link = models.ForeignKey(WanLink, on_delete=models.CASCADE, related_name="states")
    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    state = models.CharField(max_length=16)
    direction = models.CharField(max_length=8, blank=True, default="")
    since = models.DateTimeField()
    mtu_bytes = models.PositiveIntegerField(null=True, blank=True)
    updated_at = models.DateTimeField(auto_now=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["wan_link", "device"], name="state_once_per_gateway")]

    def __str__(self) -> str:
        return f"{self.wan_link} {self.state} ({self.device})"


class TunnelEnd(models.Model):
    """What one gateway last said about its end of a link's WireGuard tunnel; the other end needs its public key.

    ``endpoint`` is where it sees the other end, ``handshake_at`` when both last agreed on keys.
    """

    wan_link = models.ForeignKey(WanLink, on_delete=models.CASCADE, related_name="tunnel_ends")
    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    public_key = models.CharField(max_length=44)
    is_up = models.BooleanField()
    endpoint = models.CharField(max_length=53, blank=True, default="")
    handshake_at = models.DateTimeField(null=True, blank=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["wan_link", "device"], name="tunnel_end_once")]

    def __str__(self) -> str:
        return f"{self.wan_link} ({self.device})"


class ProxyUse(models.Model):
    """How many connections the TCP proxy of a site pair carries, as the branch's gateway last said.

    ``None``: it takes none, since the headquarters' gateway does not answer.
    """

    pair = models.OneToOneField(
        SitePair, on_delete=models.CASCADE, primary_key=True, related_name="proxy_use"
    )
    at = models.DateTimeField()
    connection_count = models.PositiveIntegerField(null=True)

    def __str__(self) -> str:
        return f"{self.pair}: {self.connection_count}"


class ClassRates(models.Model):
    """What each class of traffic sends over each link, as one gateway last said: rows of ``rows.CLASSES``."""

    device = models.OneToOneField(Device, on_delete=models.CASCADE, primary_key=True, related_name="+")
    at = models.DateTimeField()
    rates = models.JSONField(default=list)

    def __str__(self) -> str:
        return f"{self.device} at {self.at:%H:%M:%S}"


class LinkLatest(models.Model):
    """The newest measurement of a link by side ``a``. ``peer_rx_bps`` leaves out the uplink's other traffic."""

    wan_link = models.OneToOneField(
        WanLink, on_delete=models.CASCADE, primary_key=True, related_name="latest"
    )
    at = models.DateTimeField()
    rtt_ms = models.FloatField(null=True)
    jitter_ms = models.FloatField(null=True)
    loss_ratio = models.FloatField(null=True)
    rx_bps = models.FloatField(null=True)
    tx_bps = models.FloatField(null=True)
    peer_rx_bps = models.FloatField(null=True)
    interval_s = models.FloatField(null=True)
    mean_loss_ratio = models.FloatField(null=True)  # a moving average, since the link last came up

    def __str__(self) -> str:
        return f"{self.wan_link} at {self.at:%H:%M:%S}"


class HostSubflows(models.Model):
    """The live subflows of one host, as it last listed them."""

    device = models.OneToOneField(Device, on_delete=models.CASCADE, primary_key=True, related_name="+")
    at = models.DateTimeField()
    flows = models.JSONField(default=list)

    def __str__(self) -> str:
        return f"{self.device}: {len(self.flows)} subflows"


class SubflowLink(models.Model):
    """The link by which a branch gateway last forwarded an MPTCP subflow. ``local`` is the end at the branch."""

    pair = models.ForeignKey(SitePair, on_delete=models.CASCADE, related_name="+", db_index=False)
    local = models.CharField(max_length=45)
    local_port = models.PositiveIntegerField()
    remote = models.CharField(max_length=45)
    remote_port = models.PositiveIntegerField()
    wan_link = models.ForeignKey(WanLink, on_delete=models.CASCADE, related_name="+")
    is_separated = models.BooleanField(default=False)
    at = models.DateTimeField()

    class Meta:
        constraints = [
            models.UniqueConstraint(
                fields=["pair", "local", "local_port", "remote", "remote_port"], name="subflow_link_once"
            )
        ]
        indexes = [models.Index(fields=["pair", "-at"], name="subflow_link_newest")]

    def __str__(self) -> str:
        return f"{self.local}:{self.local_port} to {self.remote}:{self.remote_port}"


class FailoverEvent(models.Model):
    """One failure of one link, however many gateways reported it: open until the link is back.

    ``reports`` holds what each gateway said. Times are those of the gateway that acted first. ``counted_by`` says who
    counted what it cost: ``hosts``, ``gateways``, or nobody.
    """

    wan_link = models.ForeignKey(WanLink, on_delete=models.CASCADE, related_name="failovers")
    direction = models.CharField(max_length=8)
    fault_at = models.DateTimeField(null=True, blank=True)
    last_heard_at = models.DateTimeField()
    detected_at = models.DateTimeField()
    acted_at = models.DateTimeField()
    detection_ms = models.FloatField()
    action_ms = models.FloatField()
    transport_ms = models.FloatField(null=True, blank=True)
    lost_ms = models.FloatField(null=True, blank=True)
    stall_ms = models.FloatField(null=True, blank=True)
    counted_by = models.CharField(max_length=8, blank=True, default="")
    cost_due_at = models.DateTimeField(null=True, blank=True, db_index=True)
    is_drill = models.BooleanField(default=False)
    moves = models.JSONField(default=list)
    reports = models.JSONField(default=dict)
    restored_at = models.DateTimeField(null=True, blank=True)
    acknowledged_at = models.DateTimeField(null=True, blank=True)
    acknowledged_by = models.CharField(max_length=150, blank=True, default="")

    class Meta:
        ordering = ("-detected_at", "-id")
        constraints = [
            models.UniqueConstraint(
                fields=["wan_link"], condition=models.Q(restored_at=None), name="one_open_failover_per_link"
            )
        ]
        indexes = [models.Index(fields=["-detected_at", "-id"], name="failover_newest")]

    def __str__(self) -> str:
        return f"{self.wan_link} at {self.detected_at:%Y-%m-%d %H:%M:%S}"
