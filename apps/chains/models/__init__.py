"""Tables of ``chains``."""

import json
from typing import Any

from django.conf import settings
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.db.models.functions import Now

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models.rule_sets import RuleSet as RuleSet
from apps.chains.models.rule_sets import RuleSetVersion as RuleSetVersion
from apps.chains.models.rule_sets import SignatureAction as SignatureAction
from apps.chains.models.rule_sets import SignatureOverride as SignatureOverride
from nfvportal.portal.inventory.models import Device

SLUG_LENGTH = 64
# Reasons of plans that the portal made by itself begin so.
DRIFT = "drift: "


class NfType(models.Model):
    """A type of network function: what it does to packets, and how long it takes.

    ``profile`` and ``service`` are the JSON of ``apps/chains/formats/plan_json.py``; ``implementation`` is what
    data plane and emulator run, empty for types that can be planned only. ``declaration`` is what that
    implementation declares, see ``engine/nfs/declaration.py``; empty for those without a parameter schema.
    """

    slug = models.SlugField(max_length=SLUG_LENGTH, unique=True)
    title = models.CharField(max_length=100)
    description = models.TextField(max_length=2000, blank=True, default="")
    profile = models.JSONField()
    service = models.JSONField()
    provenance = models.CharField(max_length=300, blank=True, default="")
    implementation = models.CharField(max_length=SLUG_LENGTH, blank=True, default="")
    declaration = models.TextField(blank=True, default="", db_default="", editable=False)
    is_builtin = models.BooleanField(default=False, editable=False)
    version = models.PositiveIntegerField(default=1, editable=False)
    updated_at = models.DateTimeField(auto_now=True)
    updated_by = models.CharField(max_length=150, blank=True, default="", editable=False)

    class Meta:
        ordering = ("slug",)

    def __str__(self) -> str:
        return self.slug

    @property
    def declared(self) -> dict[str, Any]:
        """The parsed declaration."""
        return dict(json.loads(self.declaration or "{}"))


class ServerReport(models.Model):
    """A chain server's installed NF types (null until its agent reports them), and the results of its NFs' views.

    ``nfs`` is the health of its running NFs, see ``agent/server/health.py``.
    """

    device = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="chain_report")
    types = models.JSONField(null=True)
    views = models.JSONField(default=dict)
    nfs = models.JSONField(default=dict, db_default={})
    views_at_s = models.FloatField(default=0.0)

    def __str__(self) -> str:
        return self.device.name


class AttachmentMode(models.TextChoices):
    """How a device gets the traffic for its chains."""

    TRANSPARENT = "transparent", "Transparent (bump in the wire)"
    ROUTED = "routed", "Routed (the machine is the router)"


class FailurePolicy(models.TextChoices):
    """What happens to traffic while the classifier is not running."""

    CLOSED = "closed", "Fail closed (block traffic)"
    OPEN = "open", "Fail open (pass traffic unfiltered)"


class AttachmentPoint(models.Model):
    """The interfaces at which a classifier takes traffic. A classifier without a row has the defaults."""

    device = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="attachment_point")
    mode = models.CharField(max_length=16, choices=AttachmentMode.choices, default=AttachmentMode.TRANSPARENT)
    lan_interface = models.CharField(max_length=15, default="ingress", help_text="The interface to the LAN.")
    wan_interface = models.CharField(
        max_length=15,
        default="egress",
        blank=True,
        help_text="The interface to the router. In routed mode: the uplink of a NAT's public address, or empty.",
    )
    covers_all_networks = models.BooleanField(
        default=True,
        db_default=True,
        help_text="Routed mode on a WAN gateway: also inspect the site's other networks, including future ones.",
    )
    skipped_networks = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="Names of the networks to leave out of that, e.g. guests.",
    )
    other_interfaces = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="Routed mode: further LAN interfaces or VLANs that the system configures, e.g. eth1.20.",
    )
    on_failure = models.CharField(max_length=8, choices=FailurePolicy.choices, default=FailurePolicy.CLOSED)
    propagates_link_state = models.BooleanField(
        default=False, help_text="Transparent mode: when one interface loses its link, take the other down."
    )
    offloads_flows = models.BooleanField(
        default=True,
        help_text="Let the kernel forward busy flows on paths of firewall, NAT, load balancer and monitor.",
    )
    server_prefixes = models.JSONField(
        default=list,
        db_default=[],
        blank=True,
        help_text="Only if it stands in front of servers: their prefixes. Chains on demand for them can then run here.",
    )
    variables = models.JSONField(
        default=dict, blank=True, help_text="This site's values, such as its LAN prefix, for rollouts."
    )

    class Meta:
        ordering = ("device__name",)

    def __str__(self) -> str:
        return self.device.name


class Appliance(models.Model):
    """One instance of an NF that runs outside the agent, such as a virtual machine. See ``services/appliances.py``."""

    name = models.SlugField(max_length=63, unique=True, help_text="Of this instance, e.g. edge-fw-1.")
    nf_type = models.SlugField(
        "NF type",
        max_length=63,
        blank=True,
        help_text="What chains call it; by default its name. Instances of the same type stand in for each other.",
    )
    kind = models.CharField(
        max_length=8,
        choices=[("bridge", "Bridge"), ("router", "Router"), ("tap", "Passive tap")],
        default="bridge",
        help_text="A transparent firewall or proxy is a bridge. A tap gets copies of the packets.",
    )
    device = models.ForeignKey(
        Device, on_delete=models.CASCADE, related_name="+", verbose_name="chain server"
    )
    lan_interface = models.CharField(
        "LAN-side interface", max_length=15, help_text="The server's NIC, VLAN, tap or veth to its LAN port."
    )
    wan_interface = models.CharField(
        "WAN-side interface",
        max_length=15,
        blank=True,
        help_text="Likewise. A tap may have one port for both.",
    )
    probe = models.CharField(
        max_length=8,
        blank=True,
        choices=[
            ("frame", "Ethernet frame"),
            ("ping", "Ping"),
            ("udp", "UDP datagram"),
            ("tcp", "TCP SYN"),
            ("carrier", "Carrier only"),
        ],
        help_text="What it must pass from LAN to WAN. Default: a frame for a bridge, ping for a router.",
    )
    probe_source = models.GenericIPAddressField(
        protocol="IPv4",
        blank=True,
        null=True,
        help_text="Ping, UDP and TCP: an unused address on its LAN side.",
    )
    probe_destination = models.GenericIPAddressField(
        protocol="IPv4", blank=True, null=True, help_text="An unused address on its WAN side."
    )
    probe_port = models.PositiveIntegerField(
        blank=True,
        null=True,
        validators=[MinValueValidator(1), MaxValueValidator(65_535)],
        help_text="UDP and TCP.",
    )
    probe_gateway = models.GenericIPAddressField(
        "router's LAN address", protocol="IPv4", blank=True, null=True, help_text="Routers only."
    )
    is_draining = models.BooleanField(
        "drain",
        default=False,
        help_text="It gets no new connections while another instance is healthy.",
    )

    class Meta:
        ordering = ("nf_type", "name")

    def __str__(self) -> str:
        return self.name


class Chain(models.Model):
    """A service function chain as its operator drew it: the newest revision.

    ``definition`` is what ``apps/chains/formats/definition.py`` validates. ``path`` is the chain's number on the wire,
    given with the first deployment and kept; ``epoch`` counts its deployments. ``trace_nonce`` names the trace that
    its classifier shall make next, empty for none. ``judged``: measured figures for which the graph stays as it is.
    ``implied_params``: the NFs and settings that relied on a default of 0.12, when that was written into them.
    """

    name = models.SlugField(max_length=SLUG_LENGTH, unique=True)
    title = models.CharField(max_length=200, blank=True, default="")
    definition = models.JSONField()
    version = models.PositiveIntegerField(default=1)
    path = models.PositiveIntegerField(
        null=True, blank=True, unique=True, validators=[MinValueValidator(1), MaxValueValidator(2**23 - 1)]
    )
    epoch = models.PositiveIntegerField(default=0)
    trace_nonce = models.CharField(max_length=64, blank=True, default="")
    judged = models.JSONField(default=dict)
    implied_params = models.JSONField(default=list, db_default=[])
    created_at = models.DateTimeField(db_default=Now())
    updated_at = models.DateTimeField(db_default=Now())
    updated_by = models.CharField(max_length=150, blank=True, default="")

    # On rows of ``deployment_requests.chains_with_state``.
    has_deployment: bool
    is_current: bool
    requested: bool | None

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name


class ChainRevision(models.Model):
    """One version of a chain; restoring it makes a new one with the same content."""

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="revisions")
    version = models.PositiveIntegerField()
    title = models.CharField(max_length=200, blank=True, default="")
    definition = models.JSONField()
    note = models.CharField(max_length=200, blank=True, default="")
    created_at = models.DateTimeField(db_default=Now())
    created_by = models.CharField(max_length=150, blank=True, default="")

    class Meta:
        ordering = ("-id",)
        constraints = [models.UniqueConstraint(fields=["chain", "version"], name="revision_once_per_chain")]

    def __str__(self) -> str:
        return f"{self.chain} version {self.version}"


class Plan(models.Model):
    """What the planner answered: a hybrid chain, or why there is none. Never changed once written.

    ``content`` is the answer as REST gives it. ``inputs`` is the chain with the profiles and times that the planner
    took, so that a plan can be applied and audited after the catalogue changed. ``job_id`` makes a job that is run
    twice write one plan.
    """

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="plans")
    chain_version = models.PositiveIntegerField()
    is_feasible = models.BooleanField()
    content = models.JSONField()
    inputs = models.JSONField()
    reason = models.CharField(max_length=300, blank=True, default="")
    job_id = models.UUIDField(null=True, blank=True, unique=True)
    created_at = models.DateTimeField(db_default=Now())
    created_by = models.CharField(max_length=150, blank=True, default="")

    class Meta:
        ordering = ("-id",)
        indexes = [models.Index(fields=["chain", "-id"], name="plan_of_chain")]

    def __str__(self) -> str:
        return f"plan {self.pk} of {self.chain}"

    @property
    def is_automatic(self) -> bool:
        """Whether nobody asked for it."""
        return self.reason.startswith(DRIFT)


class ChainPlacement(models.Model):
    """Where many chains would run together: which server and instances each gets. Never changed once written.

    ``content`` is the answer as REST gives it, ``asked`` what it was made for. ``previous`` is what it was compared
    with, so that few buckets move. ``job_id`` makes a job that is run twice write one placement.
    """

    is_feasible = models.BooleanField()
    admitted_count = models.PositiveIntegerField(default=0)
    refused_count = models.PositiveIntegerField(default=0)
    moved_buckets = models.PositiveIntegerField(default=0)
    content = models.JSONField()
    asked = models.JSONField(default=dict)
    previous = models.ForeignKey("self", null=True, blank=True, on_delete=models.SET_NULL, related_name="+")
    took_s = models.FloatField(default=0.0)
    job_id = models.UUIDField(null=True, blank=True, unique=True)
    created_at = models.DateTimeField(db_default=Now())
    created_by = models.CharField(max_length=150, blank=True, default="")

    class Meta:
        ordering = ("-id",)

    def __str__(self) -> str:
        return f"placement {self.pk}"


class DeploymentStatus(models.TextChoices):
    """Where a deployment stands."""

    PENDING = "pending"
    APPLYING = "applying"
    LIVE = "live"
    SUPERSEDED = "superseded"
    REMOVED = "removed"
    FAILED = "failed"


# While it has one of these, it may hold resources of servers.
OPEN_STATUSES = (DeploymentStatus.PENDING, DeploymentStatus.APPLYING, DeploymentStatus.LIVE)


class Deployment(models.Model):
    """One plan on the devices, as one epoch of the chain's path.

    Desired states are made from two columns: every device of the plan holds it while ``is_installed``; the classifier
    sends packets by it while ``is_active``. ``device_ids``: name in the plan -> device, also that of the classifier.
    ``told`` is what agents said of the switch: packets held, milliseconds waited, packets lost.
    ``appliances``: NF name -> the instances on its server, as they were registered then.
    """

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="deployments")
    plan = models.ForeignKey(Plan, on_delete=models.PROTECT, related_name="deployments")
    previous = models.ForeignKey("self", null=True, blank=True, on_delete=models.SET_NULL, related_name="+")
    epoch = models.PositiveIntegerField()
    status = models.CharField(
        max_length=16, choices=DeploymentStatus.choices, default=DeploymentStatus.PENDING
    )
    is_installed = models.BooleanField(default=False)
    is_active = models.BooleanField(default=False)
    device_ids = models.JSONField(default=dict)
    devices = models.JSONField(default=dict)
    told = models.JSONField(default=dict)
    appliances = models.JSONField(default=dict, db_default={})
    error = models.TextField(blank=True, default="")
    reason = models.CharField(max_length=300, blank=True, default="")
    job_id = models.UUIDField(null=True, blank=True)
    created_at = models.DateTimeField(db_default=Now())
    created_by = models.CharField(max_length=150, blank=True, default="")
    live_at = models.DateTimeField(null=True, blank=True)
    ended_at = models.DateTimeField(null=True, blank=True)

    class Meta:
        ordering = ("-id",)
        constraints = [
            models.UniqueConstraint(fields=["chain", "epoch"], name="epoch_once_per_chain"),
            models.UniqueConstraint(fields=["job_id", "chain"], name="one_deployment_per_job_and_chain"),
            models.UniqueConstraint(
                fields=["chain"], condition=models.Q(is_active=True), name="one_active_deployment_per_chain"
            ),
            models.UniqueConstraint(
                fields=["chain"],
                condition=models.Q(status__in=["pending", "applying"]),
                name="one_change_at_a_time_per_chain",
            ),
        ]

    def __str__(self) -> str:
        return f"{self.chain} epoch {self.epoch}"

    @property
    def servers(self) -> list[str]:
        """Names of the servers that take part, as the plan calls them."""
        return sorted(self.device_ids.keys() - {CLASSIFIER})


class DeploymentRequest(models.Model):
    """A version of a chain that is to be deployed, or a chain that is to be undeployed. Deleted when its job ends."""

    chain = models.OneToOneField(Chain, on_delete=models.CASCADE, related_name="+")
    chain_version = models.PositiveIntegerField()
    is_deployed = models.BooleanField()
    job_id = models.UUIDField(null=True, blank=True)
    created_by = models.ForeignKey(
        settings.AUTH_USER_MODEL, null=True, blank=True, on_delete=models.SET_NULL, related_name="+"
    )

    def __str__(self) -> str:
        return f"{'deploy' if self.is_deployed else 'undeploy'} {self.chain}"


class ManagedChain(models.Model):
    """Marks a chain that only its owner, an app or a script, may change; see ``services/managed.py``.

    ``plan`` is what should be live, and null once the chain is released. ``error`` is why applying it failed.
    ``skips_site_chain``: it replaces the site's chain for its traffic, instead of running after it.
    """

    chain = models.OneToOneField(Chain, on_delete=models.CASCADE, related_name="managed")
    owner = models.CharField(max_length=SLUG_LENGTH)
    plan = models.ForeignKey(
        Plan, null=True, blank=True, on_delete=models.RESTRICT, related_name="reservations"
    )
    job_id = models.UUIDField(null=True, blank=True)
    error = models.TextField(blank=True, default="")
    skips_site_chain = models.BooleanField(default=False)

    def __str__(self) -> str:
        return f"{self.chain} of {self.owner}"


# Of the way back, operators are kept with numbers that much higher.
RETURN_OPERATORS = 256


class HopLatest(models.Model):
    """The newest counters of one operator, as its device told them.

    ``recent`` holds the median times of the last seconds, oldest first, at most as many as calibration looks at.
    """

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="hops")
    epoch = models.PositiveIntegerField()
    operator = models.PositiveSmallIntegerField()
    device_name = models.CharField(max_length=64)
    at = models.DateTimeField()
    counters = models.JSONField()
    recent = models.JSONField(default=list)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["chain", "epoch", "operator"], name="hop_once")]

    def __str__(self) -> str:
        return f"{self.chain} operator {self.operator}"


class LatencySample(models.Model):
    """One second of one chain, as its classifier measured it. Kept for a day.

    ``bins`` counts packets by latency: bin i holds 2^i up to 2^(i+1) microseconds.
    """

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="latencies")
    at = models.DateTimeField()
    epoch = models.PositiveIntegerField()
    counters = models.JSONField()
    rate_pps = models.FloatField(null=True)
    latency_us_p50 = models.FloatField(null=True)
    latency_us_p95 = models.FloatField(null=True)
    latency_us_p99 = models.FloatField(null=True)
    bins = models.JSONField(default=list)

    class Meta:
        ordering = ("-at",)
        constraints = [models.UniqueConstraint(fields=["chain", "at"], name="latency_once_per_moment")]
        indexes = [models.Index(fields=["at"], name="latency_by_time")]

    def __str__(self) -> str:
        return f"{self.chain} at {self.at:%H:%M:%S}"


class ChainMinute(models.Model):
    """One minute of a chain, for the timeline of its attachment point's site. ``packet_count`` includes lost ones."""

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="+", db_index=False)
    site = models.ForeignKey("inventory.Site", on_delete=models.CASCADE, related_name="+", db_index=False)
    minute = models.DateTimeField(db_index=True)
    packet_count = models.BigIntegerField()
    lost_count = models.BigIntegerField()
    latency_us_p99 = models.FloatField(null=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["chain", "minute"], name="chain_minute_once")]
        indexes = [models.Index(fields=["site", "minute"], name="chain_minute_by_site")]

    def __str__(self) -> str:
        return f"{self.chain} at {self.minute:%H:%M}"


class ChainDrop(models.Model):
    """A connection that an NF has dropped. ``packet_count`` counts only the packets that were sampled."""

    chain = models.ForeignKey(Chain, on_delete=models.CASCADE, related_name="+", db_index=False)
    site = models.ForeignKey("inventory.Site", on_delete=models.CASCADE, related_name="+", db_index=False)
    at = models.DateTimeField()
    nf = models.CharField(max_length=63)
    source = models.CharField(max_length=45)
    destination = models.CharField(max_length=45)
    service = models.CharField(max_length=20)
    packet_count = models.BigIntegerField()
    website = models.CharField(max_length=253, default="")
    reason = models.CharField(max_length=400, default="")

    class Meta:
        constraints = [
            models.UniqueConstraint(
                fields=["chain", "source", "destination", "service", "nf", "website"], name="chain_drop_once"
            )
        ]
        indexes = [models.Index(fields=["site", "-at"], name="chain_drop_by_site")]

    def __str__(self) -> str:
        return f"{self.source} to {self.destination} {self.service}"


class ChangeHold(models.Model):
    """While a hold has not expired, no chain is deployed, rolled back, scaled or undeployed."""

    reason = models.CharField(max_length=200)
    expires_at = models.DateTimeField()

    def __str__(self) -> str:
        return self.reason
