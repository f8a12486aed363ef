"""The inventory's tables."""

from zoneinfo import available_timezones

from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.db.models.functions import Now

from nfvportal.portal.accounts.fields import SealedJSONField
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.validators import (
    validate_addresses,
    validate_interface_name,
    validate_mac,
    validate_name,
    validate_new_roles,
    validate_roles,
    validate_router,
    validate_tags,
)

MAX_RATE_BPS = 10**13
TUNNEL_PORTS = range(40_000, 60_000)


class Site(models.Model):
    """A place where devices stand."""

    name = models.CharField(max_length=64, unique=True, validators=[validate_name])
    title = models.CharField("display name", max_length=200, blank=True, default="")
    latitude = models.FloatField(
        null=True, blank=True, validators=[MinValueValidator(-90), MaxValueValidator(90)]
    )
    longitude = models.FloatField(
        null=True, blank=True, validators=[MinValueValidator(-180), MaxValueValidator(180)]
    )
    time_zone = models.CharField(
        max_length=64,
        blank=True,
        default="",
        db_default="",
        help_text="For the schedules of zone rules, e.g. Europe/Paris.",
    )
    tags = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        validators=[validate_tags],
        help_text="For changes and maintenance at many sites, e.g. shop, north.",
    )

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.title or self.name

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/sites/{self.pk}/"

    def clean(self) -> None:
        """Take a form's empty field for no tags, and check the time zone."""
        self.tags = self.tags or []
        if self.time_zone and self.time_zone not in available_timezones():
            raise ValidationError({"time_zone": "must be a time zone such as Europe/Paris"})


class DeviceKind(models.TextChoices):
    """What a device is."""

    HOST = "host"
    GATEWAY = "gateway"
    SERVER = "server"
    SWITCH = "switch"
    CONTROLLER = "controller"


class DeviceStatus(models.TextChoices):
    """Whether the device's agent is connected. ``unknown``: it never was."""

    UNKNOWN = "unknown"
    ONLINE = "online"
    OFFLINE = "offline"


class Device(models.Model):
    """A device; its agent proves itself with a token of which only the SHA-256 is stored."""

    name = models.CharField(max_length=64, unique=True, validators=[validate_name])
    site = models.ForeignKey(Site, on_delete=models.PROTECT, related_name="devices")
    kind = models.CharField(max_length=16, choices=DeviceKind.choices)
    roles = models.JSONField(
        default=list,
        blank=True,
        validators=[validate_roles],
        help_text="Agent roles, separated by spaces in forms; `nfvportal apps` lists them.",
    )
    token_hash = models.CharField(max_length=64, unique=True, null=True, blank=True, editable=False)
    # Empty after a revocation, whose token nobody has.
    token_prefix = models.CharField(max_length=16, blank=True, default="", editable=False)
    token_rotated_at = models.DateTimeField(null=True, blank=True, editable=False)
    # A code that makes a machine this device; see ``enrolment.py``.
    enrol_hash = models.CharField(max_length=64, unique=True, null=True, blank=True, editable=False)
    enrol_until = models.DateTimeField(null=True, blank=True, editable=False)
    status = models.CharField(
        max_length=16, choices=DeviceStatus.choices, default=DeviceStatus.UNKNOWN, editable=False
    )
    status_since = models.DateTimeField(db_default=Now(), editable=False)
    last_seen_at = models.DateTimeField(null=True, blank=True, editable=False)
    # When the sweep found that it was not seen for a while; it is gone when it is not seen for another.
    doubted_at = models.DateTimeField(null=True, blank=True, editable=False)
    agent_version = models.CharField(max_length=64, blank=True, default="", editable=False)
    boot_id = models.CharField(max_length=64, blank=True, default="", editable=False)
    # Of the agent process before this one: if it comes back, two machines use the device's token.
    former_boot_id = models.CharField(max_length=64, blank=True, default="", editable=False)
    # The agent session that speaks for the device now: an older one that ends late must not mark it offline.
    session_id = models.CharField(max_length=32, blank=True, default="", editable=False)
    # How the agent calls itself: as the device was named when it was started with its token.
    agent_name = models.CharField(max_length=64, blank=True, default="", editable=False)
    clock_offset_s = models.FloatField(
        default=0, editable=False, help_text="Portal clock minus device clock, in seconds."
    )
    capabilities = models.JSONField(default=dict, blank=True, editable=False)
    note = models.TextField(blank=True, default="", max_length=4000)
    # Of a standby; see ``standby.py``.
    standby_for = models.OneToOneField(
        "self",
        null=True,
        blank=True,
        editable=False,
        on_delete=models.SET_NULL,
        related_name="standby_device",
    )
    has_taken_over = models.BooleanField(default=False, db_default=False, editable=False)
    inherited_roles = models.JSONField(default=list, db_default=[], blank=True, editable=False)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/devices/{self.pk}/"

    @property
    def all_roles(self) -> list[str]:
        """Its own roles, and those that it runs as a standby."""
        return list(dict.fromkeys([*self.roles, *self.inherited_roles]))

    def principal(self, role: str) -> "Device":
        """Return the device whose settings it follows in a role: the one that it stands by for, or itself."""
        return (self.standby_for if role in self.inherited_roles else None) or self

    def clean(self) -> None:
        """Reject unknown roles. A role that the device already has stays valid while its app is disabled."""
        self.roles = self.roles or []  # a form's empty field
        if isinstance(self.roles, list) and all(isinstance(role, str) for role in self.roles):
            added = set(self.roles) - SPECS.keys()
            if added and self.pk is not None:
                added -= set(Device.objects.filter(pk=self.pk).values_list("roles", flat=True).first() or ())
            validate_new_roles(added)


class FormerDevice(models.Model):
    """A device that was deleted. Should its machine still be there, or come back, it has to undo what it was told."""

    device_id = models.BigIntegerField(primary_key=True)
    name = models.CharField(max_length=64)
    agent_name = models.CharField(max_length=64)
    token_hash = models.CharField(max_length=64, unique=True)
    deleted_at = models.DateTimeField(db_default=Now())

    def __str__(self) -> str:
        return self.name


class AgentSignature(models.Model):
    """An administrator's signature of the agent archive with this digest."""

    sha256 = models.CharField(max_length=64, primary_key=True)
    text = models.TextField()

    def __str__(self) -> str:
        return self.sha256


class Interface(models.Model):
    """A network interface of a device; ``addresses`` are CIDR texts."""

    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="interfaces")
    name = models.CharField(
        max_length=15,
        validators=[validate_interface_name],
        help_text="Name on the device, at most 15 characters.",
    )
    mac = models.CharField(max_length=17, blank=True, default="", validators=[validate_mac])
    addresses = models.JSONField(default=list, blank=True, validators=[validate_addresses])
    router = models.CharField(
        max_length=45,
        blank=True,
        default="",
        db_default="",
        validators=[validate_router],
        help_text="IP address of the provider's router. Needed only if no route or DHCP lease on the device has it.",
    )
    # Whether ``addresses`` came from the device, which then keeps them up to date.
    is_learned = models.BooleanField(default=False, db_default=False, editable=False)
    reported_addresses = models.JSONField(default=list, db_default=[], blank=True, editable=False)

    class Meta:
        ordering = ("device__name", "name")
        constraints = [models.UniqueConstraint(fields=["device", "name"], name="interface_once_per_device")]

    def __str__(self) -> str:
        return f"{self.device.name}:{self.name}"

    def clean(self) -> None:
        """Take a form's empty field for no addresses."""
        self.addresses = self.addresses or []


class LinkKind(models.TextChoices):
    """What a link is for."""

    LAN = "lan"
    WAN = "wan"
    CONTROL = "control"


class Link(models.Model):
    """A link between two interfaces."""

    name = models.CharField(max_length=64, unique=True, validators=[validate_name])
    kind = models.CharField(max_length=16, choices=LinkKind.choices)
    a = models.ForeignKey(Interface, on_delete=models.PROTECT, related_name="links_a")
    b = models.ForeignKey(Interface, on_delete=models.PROTECT, related_name="links_b")
    capacity_bps = models.BigIntegerField(
        "bandwidth",
        validators=[MinValueValidator(1), MaxValueValidator(MAX_RATE_BPS)],
        help_text="Bandwidth in bit/s.",
    )
    upload_bps = models.BigIntegerField(
        "upload bandwidth",
        null=True,
        blank=True,
        validators=[MinValueValidator(1), MaxValueValidator(MAX_RATE_BPS)],
        help_text="Upstream bandwidth from the branch in bit/s, for asymmetric links such as DSL and LTE.",
    )
    delay_ms = models.FloatField(
        null=True,
        blank=True,
        validators=[MinValueValidator(0), MaxValueValidator(60_000)],
        help_text="One-way delay in ms.",
    )
    provider = models.CharField(max_length=100, blank=True, default="")
    cost_per_gb = models.DecimalField(
        max_digits=10, decimal_places=4, null=True, blank=True, validators=[MinValueValidator(0)]
    )
    monthly_gb = models.FloatField(
        "monthly data cap (GB)",
        null=True,
        blank=True,
        validators=[MinValueValidator(0.001), MaxValueValidator(1_000_000)],
        help_text="Data allowance of a metered link. A metered link is probed less often while idle.",
    )
    tunnel_port = models.PositiveIntegerField(
        null=True,
        blank=True,
        db_index=True,
        validators=[MinValueValidator(TUNNEL_PORTS[0]), MaxValueValidator(TUNNEL_PORTS[-1])],
        help_text="For a link over the Internet: the UDP port of its WireGuard tunnel on the headquarters gateway, "
        f"{TUNNEL_PORTS[0]} to {TUNNEL_PORTS[-1]}, unique at each gateway. Leave empty for a directly routed link.",
    )
    is_trusted = models.BooleanField(
        "trusted provider",
        default=False,
        help_text="Use unencrypted VXLAN instead of WireGuard. Both ends need static addresses and the port open.",
    )

    class Meta:
        ordering = ("name",)
        constraints = [
            models.CheckConstraint(condition=models.Q(capacity_bps__gt=0), name="link_capacity_positive"),
            models.CheckConstraint(condition=~models.Q(a=models.F("b")), name="link_has_two_ends"),
        ]

    def __str__(self) -> str:
        return self.name

    def clean(self) -> None:
        """Refuse a link of an interface with itself or within one device."""
        if self.a_id and self.b_id and self.a.device_id == self.b.device_id:
            raise ValidationError({"b": "must be on a different device than a"})


class DesiredState(models.Model):
    """What a role of a device should make true, and how far the device says it is.

    Written by ``desired_states.device_reconcile`` alone, from the table ``inventory/desired.py``. ``revision`` grows
    with every change of ``spec``; the agent reports the revision it applied. Without a spec the role is withdrawn: the
    row stays, so that an agent that comes back late still hears of it. ``problem`` says why the newest spec could not
    be computed; the one before stays in force.
    """

    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="desired_states")
    role = models.CharField(max_length=64)
    revision = models.PositiveIntegerField(default=1)
    spec = SealedJSONField(null=True, blank=True, is_replaceable=True)
    size_bytes = models.PositiveIntegerField(default=0)
    problem = models.CharField(max_length=1000, blank=True, default="")
    changed_at = models.DateTimeField(db_default=Now())
    applied_revision = models.PositiveIntegerField(null=True, blank=True)
    applied_ok = models.BooleanField(null=True, blank=True)
    applied_error = models.TextField(blank=True, default="")
    applied_at = models.DateTimeField(null=True, blank=True)

    class Meta:
        ordering = ("device__name", "role")
        constraints = [models.UniqueConstraint(fields=["device", "role"], name="desired_state_once_per_role")]

    def __str__(self) -> str:
        return f"{self.device.name} {self.role} revision {self.revision}"

    @property
    def is_converged(self) -> bool:
        """Whether the device applied the newest revision."""
        return bool(self.applied_ok) and self.applied_revision == self.revision


class DeviceMark(models.Model):
    """Somebody changed rows that a device's desired states are made of: added with the change, removed once computed.

    No foreign key: rows are only added, so nobody who changes something waits for anybody.
    """

    device_id = models.BigIntegerField(db_index=True)
    created_at = models.DateTimeField(db_default=Now())

    def __str__(self) -> str:
        return f"device {self.device_id}"


class QueuedSummary(models.Model):
    """An agent's summary that was acknowledged and is not in history yet. ``batches`` is JSON."""

    device_id = models.BigIntegerField()
    role = models.CharField(max_length=64)
    batches = models.TextField()
    created_at = models.DateTimeField(db_default=Now())

    def __str__(self) -> str:
        return f"{self.role} of device {self.device_id}"


class SummaryStream(models.Model):
    """Up to which ID the summaries of one run of an agent have arrived, now and before the last delivery."""

    device_id = models.BigIntegerField()
    boot_id = models.CharField(max_length=64)
    last_id = models.BigIntegerField()
    previous_id = models.BigIntegerField()
    at = models.DateTimeField()

    class Meta:
        constraints = [models.UniqueConstraint(fields=["device_id", "boot_id"], name="one_stream_per_boot")]

    def __str__(self) -> str:
        return f"{self.boot_id} of device {self.device_id}"


class SeedRecord(models.Model):
    """Something that the demo has set up once and leaves alone from then on, also after a user has deleted it."""

    key = models.CharField(max_length=200, unique=True)

    def __str__(self) -> str:
        return self.key
