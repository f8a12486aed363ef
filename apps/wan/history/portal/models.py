"""What happened at a site: unreachable peers, hosts, denied connections, and runs of diagnostic tools."""

from django.contrib.postgres.fields import ArrayField
from django.db import models
from django.db.models.functions import Now

from nfvportal.portal.inventory.models import Device, Site


class PeerLoss(models.Model):
    """A time in which one gateway of a site pair had no probes on any link. ``outages.py`` interprets it.

    It outlives its pair, so that a removed headquarters does not change earlier reports.
    """

    pair = models.ForeignKey("wan.SitePair", null=True, on_delete=models.SET_NULL, related_name="+")
    pair_name = models.CharField(max_length=64)
    site = models.ForeignKey(Site, on_delete=models.CASCADE, related_name="+")
    is_branch = models.BooleanField()
    began_at = models.DateTimeField()
    ended_at = models.DateTimeField(null=True)
    # The gateway did not report the end: it was derived, and the gateway may have been off before then.
    is_estimate = models.BooleanField(default=False)
    # The branch reached the Internet meanwhile, or the headquarters lost all its branches at once.
    is_excused = models.BooleanField(default=False)
    # From the start, the peer replied to pings: until the end, or until ``forwarded_until``.
    has_forwarded = models.BooleanField(default=False, db_default=False)
    forwarded_until = models.DateTimeField(null=True)

    class Meta:
        indexes = [
            models.Index(fields=["pair"], name="peer_loss_open", condition=models.Q(ended_at=None)),
            models.Index(
                fields=["ended_at"], name="peer_loss_estimate", condition=models.Q(is_estimate=True)
            ),
        ]

    def __str__(self) -> str:
        return f"{self.pair_name} from {self.began_at:%Y-%m-%d %H:%M:%S}"


class MeasuredRate(models.Model):
    """What a link could deliver from a moment on, until its next row. ``None`` is its configured bandwidth."""

    wan_link = models.ForeignKey("wan.WanLink", on_delete=models.CASCADE, related_name="+", db_index=False)
    at = models.DateTimeField(db_index=True)
    up_bps = models.BigIntegerField(null=True)
    down_bps = models.BigIntegerField(null=True)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["wan_link", "at"], name="measured_rate_once")]

    def __str__(self) -> str:
        return f"link {self.wan_link_id} from {self.at:%Y-%m-%d %H:%M:%S}"


class LanHost(models.Model):
    """A machine at a site. ``key`` is its MAC address or, behind a LAN router, its IP address.

    ``addresses`` are those that it has used, the latest first.
    """

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+", db_index=False)
    key = models.CharField(max_length=45)
    mac = models.CharField(max_length=17, blank=True)
    name = models.CharField(max_length=64, blank=True)
    addresses = ArrayField(models.TextField(), default=list)
    seen_at = models.DateTimeField()

    class Meta:
        verbose_name = "host"
        constraints = [models.UniqueConstraint(fields=["gateway", "key"], name="lan_host_once")]

    def __str__(self) -> str:
        return self.name or next(iter(self.main_addresses), self.key)

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/wan/lan-hosts/{self.pk}/"

    @property
    def main_addresses(self) -> list[str]:
        """Its addresses: IPv4, IPv6, and link-local ones last."""
        return sorted(self.addresses, key=lambda each: (":" in each, each.startswith("fe80:")))


class BusiestHost(models.Model):
    """The host with the most traffic in one minute and direction, if that was a large part of a link."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+", db_index=False)
    minute = models.DateTimeField()
    is_upload = models.BooleanField()
    address = models.CharField(max_length=45)
    name = models.CharField(max_length=64, blank=True)
    size_bytes = models.BigIntegerField()

    class Meta:
        constraints = [
            models.UniqueConstraint(fields=["gateway", "minute", "is_upload"], name="busiest_host_once")
        ]

    def __str__(self) -> str:
        return f"{self.address} at {self.minute:%Y-%m-%d %H:%M}"


class DeniedConnection(models.Model):
    """An entry of the firewall log. ``rule`` is the text of a zone rule, or the reason of a zone's preset."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+", db_index=False)
    first_at = models.DateTimeField()
    at = models.DateTimeField()
    source = models.CharField(max_length=45)
    destination = models.CharField(max_length=45)
    service = models.CharField(max_length=20)
    rule = models.CharField(max_length=500)
    packet_count = models.BigIntegerField()

    class Meta:
        ordering = ("-at", "-id")
        indexes = [models.Index(fields=["gateway", "-at"], name="denied_newest")]

    def __str__(self) -> str:
        return f"{self.source} to {self.destination} {self.service}"


class BlockedName(models.Model):
    """A host's queries for a name that the gateway's resolver has refused. ``reason`` has the entry and its list."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+", db_index=False)
    at = models.DateTimeField()
    source = models.CharField(max_length=45)
    destination = models.CharField(max_length=45)
    website = models.CharField(max_length=253)
    reason = models.CharField(max_length=400)
    query_count = models.BigIntegerField()

    class Meta:
        ordering = ("-at", "-id")
        indexes = [models.Index(fields=["gateway", "-at"], name="blocked_name_newest")]

    def __str__(self) -> str:
        return f"{self.source} asked for {self.website}"


class ToolState(models.TextChoices):
    """How far a tool's run is."""

    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class ToolRun(models.Model):
    """One run of a diagnostic tool. It is no job, because every viewer can read a job's result."""

    gateway = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    tool = models.CharField(max_length=16)
    arguments = models.JSONField()
    state = models.CharField(max_length=16, choices=ToolState.choices, default=ToolState.RUNNING)
    result = models.JSONField(null=True)
    error = models.TextField(blank=True, default="")
    file = models.BinaryField(null=True)
    created_by = models.CharField(max_length=150)
    created_at = models.DateTimeField(db_default=Now())

    class Meta:
        ordering = ("-id",)

    def __str__(self) -> str:
        return f"{self.tool} on {self.gateway}"
