"""Tables of ``cluster``: what people enter of a controller cluster, and the last word of each of its members."""

from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from nfvportal.portal.accounts.fields import SealedJSONField


class ClusterKind(models.TextChoices):
    """What can be watched; how is in ``agent/drivers/adapters.py``."""

    ETCD = "etcd", "etcd"
    OVSDB = "ovsdb", "OVSDB (OVN, Open vSwitch)"
    ONOS = "onos", "ONOS (untested on a real controller)"
    ATOMIX = "atomix", "Atomix, the Raft store of ONOS"
    OPENDAYLIGHT = "opendaylight", "OpenDaylight"
    RAFT = "raft", "Network-assisted Raft (experimental)"


class Cluster(models.Model):
    """A cluster of controllers or of their databases.

    ``leader`` is a member's name, empty while nobody leads; ``leader_since`` is when we saw it.
    """

    name = models.SlugField(max_length=64, unique=True)
    kind = models.CharField(max_length=20, choices=ClusterKind, default=ClusterKind.ETCD)
    endpoints = models.JSONField(
        help_text="Client URLs, such as https://10.0.0.1:2379. One is enough, except for OVSDB and Atomix: "
        "list every server, such as ssl:10.0.0.1:6641."
    )
    ca_certificate = models.TextField(
        "CA certificate",
        blank=True,
        max_length=100_000,
        help_text="PEM. Leave empty to use the system's CAs.",
    )
    client_certificate = models.TextField(
        blank=True, max_length=100_000, help_text="PEM. Requires the client key."
    )
    user = models.CharField(max_length=100, blank=True)
    tries_writes = models.BooleanField(
        "write probe",
        default=False,
        help_text="etcd only. Checks writes every 5 s with a transaction on each member that stores nothing.",
    )
    secrets_sealed = models.TextField(blank=True, editable=False)
    read_at = models.DateTimeField("last poll", null=True, editable=False)
    problems = models.JSONField(default=dict, editable=False)
    # The ID that the members report for their cluster; empty if the software has none, or before the first response.
    reported_id = models.CharField(max_length=100, blank=True, editable=False)
    leader = models.CharField(max_length=150, blank=True, editable=False)
    leader_term = models.BigIntegerField(null=True, editable=False)
    leader_since = models.DateTimeField(null=True, editable=False)
    # Since when client requests fail on some member; null while they do not.
    failing_since = models.DateTimeField(null=True, editable=False)
    # Who shall lead instead, since an operator asked for it; over when it does, or after some seconds.
    heir = models.CharField(max_length=150, blank=True, editable=False)
    heir_at = models.DateTimeField(null=True, editable=False)
    # What the portal may do by itself when clients are refused: values of ``CARRIED_OUT`` in ``engine/repairs.py``.
    automatic = models.JSONField(default=list, editable=False)
    # Whether agents run the automatic relay by themselves, on detours that they have prepared.
    prepares_relays = models.BooleanField(default=True, editable=False)
    repaired_at = models.DateTimeField(null=True, editable=False)  # by the portal itself
    # The fields of ``Attempt`` in ``engine/repair_results.py``; empty before the first repair.
    last_repair = models.JSONField(default=dict, editable=False)
    # [one, other, over]: members that pass on packets between others that do not reach each other
    relays = models.JSONField(default=list, editable=False)
    # [epoch seconds, leader or "", term], newest last; leader null: from then on nobody looked, or no member answered
    leader_changes = models.JSONField(default=list, editable=False)
    # Overrides the port that follows from the ID; see ``specs.probe_port``.
    fixed_probe_port = models.PositiveIntegerField(null=True, editable=False)
    # ``failures``, ``extra_ms`` and ``actor`` of a route protection that is planned once the members are known.
    requested_protection = models.JSONField(null=True, editable=False)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name


class ClusterMember(models.Model):
    """What a member last said. ``problem`` is why it does not answer now; then the rest is of ``answered_at``."""

    cluster = models.ForeignKey(Cluster, on_delete=models.CASCADE, related_name="members")
    member_id = models.CharField(max_length=100)
    name = models.CharField(max_length=150)
    url = models.CharField(max_length=500, blank=True)
    is_learner = models.BooleanField(default=False)
    problem = models.CharField(max_length=500, blank=True)
    answered_at = models.DateTimeField("last response", null=True)
    term = models.BigIntegerField(null=True)
    log_index = models.BigIntegerField(null=True)
    log_term = models.BigIntegerField(null=True)
    leader = models.CharField(max_length=150, blank=True)
    address = models.CharField(max_length=255, blank=True, help_text="Peer address.")
    has_pre_vote = models.BooleanField(null=True)
    election_timeout_ms = models.BigIntegerField(null=True)
    # names of others -> whether it hears them, as far as it says so
    hears = models.JSONField("peer reachability", default=dict)
    refuses = models.CharField("write error", max_length=500, blank=True, help_text="Why writes to it fail.")
    # When the stored response or ``problem`` was observed.
    observed_at = models.DateTimeField(null=True, editable=False)
    # For a leader, the end of its log including uncommitted entries.
    last_index = models.BigIntegerField(null=True, editable=False)
    # Since when ``log_index`` has stood still below the leader's ``last_index``.
    behind_since = models.DateTimeField(null=True, editable=False)
    # shard -> the member that it takes for the leader; empty for software with one Raft group
    shards = models.JSONField(default=dict, editable=False)

    class Meta:
        ordering = ("name",)
        constraints = (models.UniqueConstraint(fields=("cluster", "member_id"), name="one_row_per_member"),)

    def __str__(self) -> str:
        return f"{self.name} of {self.cluster}"


class Protection(models.Model):
    """Routes between a cluster's members that survive failures, as the switches of its control network carry them out.

    ``network`` is what they were planned from, see ``mapping.ControlWiring``; ``specs``: number of a switch's device ->
    what it does, see ``agent/switches/spec.py``. ``extra_ms``: how much longer than the shortest a route may take.
    """

    cluster = models.OneToOneField(Cluster, on_delete=models.CASCADE, related_name="protection")
    failures = models.PositiveSmallIntegerField()
    extra_ms = models.FloatField(null=True)
    network = models.JSONField()
    specs = models.JSONField()
    says = models.TextField()
    applied_by = models.CharField(max_length=150)
    applied_at = models.DateTimeField()

    def __str__(self) -> str:
        return f"protection of {self.cluster}"


class MemberReport(models.Model):
    """What the agent on a member's device said last: what its member told it, and how the paths from others are.

    ``told`` and ``paths`` are as in ``agent/member.py``; ``changed_at`` is when they last meant something new.
    ``falls``: other member -> when packets from there stopped to arrive, epoch seconds, newest last.
    """

    cluster = models.ForeignKey(Cluster, on_delete=models.CASCADE, related_name="reports")
    device = models.ForeignKey("inventory.Device", on_delete=models.CASCADE, related_name="+")
    url = models.CharField(max_length=500)
    told = models.JSONField()
    paths = models.JSONField(default=dict)
    checks = models.JSONField(default=dict)  # peer -> the fields of ``PeerCheck``
    falls = models.JSONField(default=dict)
    detours = models.JSONField(default=dict)  # the fields of ``DetourReport``; empty from older agents
    at = models.DateTimeField()
    changed_at = models.DateTimeField()

    class Meta:
        constraints = (
            models.UniqueConstraint(fields=("cluster", "device"), name="one_report_per_cluster_and_device"),
        )

    def __str__(self) -> str:
        return f"{self.device} of {self.cluster}"


class Rotation(models.TextChoices):
    """The stages of a rotation of credentials, in order; see ``services/rotation.py``."""

    TRUSTING = "trusting", "Members restart one at a time, to trust the new CA."
    CLIENTS = "clients", "Give every script its new connection file, then finish the rotation."
    REISSUING = "reissuing", "Members get new certificates and a new root password."
    RETIRING = "retiring", "Members restart one at a time, to reject the old CA."


class Deployment(models.Model):
    """A cluster that the portal runs on devices. ``agent/server/spec.py`` explains most fields."""

    cluster = models.OneToOneField(Cluster, on_delete=models.PROTECT, related_name="deployment")
    port = models.PositiveIntegerField()
    offloads = models.JSONField(default=list)
    is_protected = models.BooleanField(default=True, help_text="While true, the cluster cannot be deleted.")
    token = models.CharField(max_length=80, unique=True)
    founders = models.JSONField()
    generation = models.PositiveIntegerField(default=0)  # counts membership changes, to name new members
    revision = models.BigIntegerField(default=0)
    revocations = models.TextField()
    secrets = SealedJSONField(editable=False)  # ca_key, secret, and those of ``services/rotation.py``
    snapshot_minutes = models.PositiveIntegerField(
        "snapshot interval (minutes)",
        default=60,
        validators=[MaxValueValidator(44_640)],
        help_text="etcd only. 0 turns the schedule off.",
    )
    snapshots_kept = models.PositiveSmallIntegerField(
        default=12,
        validators=[MinValueValidator(1), MaxValueValidator(100)],
        help_text="On each member's device.",
    )
    snapshot_request = models.BigIntegerField(default=0, editable=False)
    restore_count = models.PositiveIntegerField(default=0, editable=False)
    restore_from = models.CharField(max_length=100, blank=True, editable=False)  # a snapshot of the founder
    rotation = models.CharField(max_length=20, choices=Rotation, blank=True, editable=False)
    rotated_at = models.DateTimeField(null=True, editable=False)
    switch = models.ForeignKey(
        "inventory.Device",
        null=True,
        blank=True,
        on_delete=models.SET_NULL,
        related_name="+",
        help_text="The P4 switch that assists the backend raft. Each member needs a link to it.",
    )
    # The last sample of ``agent/switches/p4_role.py``, without its token.
    switch_report = models.JSONField(default=dict, db_default={}, editable=False)

    def __str__(self) -> str:
        return f"deployment {self.name}"

    @property
    def name(self) -> str:
        """The name of the cluster."""
        return self.cluster.name

    @property
    def backend(self) -> str:
        """``etcd`` or ``raft``."""
        return self.cluster.kind

    @property
    def tries_writes(self) -> bool:
        """Whether the cluster's write probe is on."""
        return self.cluster.tries_writes


class DeploymentMember(models.Model):
    """A member that a device shall run, and the last ``Status`` that its agent reported."""

    deployment = models.ForeignKey(Deployment, on_delete=models.CASCADE, related_name="members")
    device = models.ForeignKey("inventory.Device", on_delete=models.PROTECT, related_name="+")
    name = models.CharField(max_length=80)
    address = models.GenericIPAddressField(protocol="IPv4")
    secrets = SealedJSONField(editable=False)  # certificates and keys by file name
    has_joined = models.BooleanField(default=False)
    reported_at = models.DateTimeField(null=True)
    state = models.CharField(max_length=20, blank=True)
    detail = models.CharField(max_length=500, blank=True)
    revision = models.BigIntegerField(default=0)
    voter_count = models.PositiveSmallIntegerField(default=0)
    snapshots = models.JSONField(
        default=dict, editable=False
    )  # ``Snapshots.report``; empty from older agents

    class Meta:
        ordering = ("name",)
        constraints = (
            models.UniqueConstraint(fields=("deployment", "device"), name="one_server_per_device"),
        )

    def __str__(self) -> str:
        return f"member {self.name} of {self.deployment.name}"


class DeploymentClient(models.Model):
    """A script or NF with credentials for a deployed cluster."""

    deployment = models.ForeignKey(Deployment, on_delete=models.CASCADE, related_name="clients")
    name = models.SlugField(max_length=64, db_index=False)
    prefix = models.CharField(
        "key prefix",
        max_length=200,
        blank=True,
        help_text="Limits access to keys that start with it. Empty: all keys.",
    )
    is_read_only = models.BooleanField("read-only", default=False)
    allows_nfs = models.BooleanField(
        "available to network functions",
        default=False,
        help_text="Any user who edits chains can then use it.",
    )
    secrets = SealedJSONField(
        editable=False
    )  # the credentials of its connection file; in a rotation also ``standby``

    class Meta:
        ordering = ("name",)
        constraints = (models.UniqueConstraint(fields=("deployment", "name"), name="one_client_per_name"),)

    def __str__(self) -> str:
        return f"client {self.name} of {self.deployment.name}"
