"""A slice: its request, its plan and its state."""

from typing import Any

from django.db import models
from django.utils import timezone

from apps.slices.engine.windows import Period
from apps.slices.formats.request import FIELDS
from apps.slices.formats.window import window_of
from nfvportal.portal.inventory.models import Site


class State(models.TextChoices):
    """The life cycle; ``docs/slices/concepts.md`` describes each state."""

    PENDING = "pending"
    SCHEDULED = "scheduled"
    DEPLOYING = "deploying"
    ACTIVE = "active"
    FAILED = "failed"
    EXPIRED = "expired"


BUILT = (State.DEPLOYING, State.ACTIVE)


class Slice(models.Model):
    """A service between two sites. ``formats.request.FIELDS`` describes the columns up to ``window``."""

    name = models.CharField(max_length=50, unique=True)
    title = models.CharField(max_length=100, blank=True)
    template = models.CharField(max_length=20, blank=True)
    source = models.ForeignKey(Site, on_delete=models.PROTECT, related_name="+")
    destination = models.ForeignKey(Site, on_delete=models.PROTECT, related_name="+")
    matches = models.JSONField(default=list)
    functions = models.JSONField(default=list)
    skips_site_chain = models.BooleanField(default=False)
    guaranteed_bps = models.BigIntegerField()
    reverse_guaranteed_bps = models.BigIntegerField(null=True)
    max_bps = models.BigIntegerField(null=True)
    packet_bytes = models.PositiveSmallIntegerField(default=724)
    latency_ms = models.FloatField(null=True)
    latency_percentile = models.PositiveSmallIntegerField(default=99)
    loss_ratio = models.FloatField(null=True)
    requires_encryption = models.BooleanField(default=False)
    priority = models.PositiveSmallIntegerField(default=100)
    window = models.JSONField(default=dict)

    state = models.CharField(max_length=10, choices=State.choices, default=State.PENDING)
    state_since = models.DateTimeField(default=timezone.now)
    problem = models.TextField(blank=True)
    # A slice with a plan has booked the plan's resources for its whole window.
    plan = models.JSONField(null=True)
    # The ``request`` and ``plan`` that an unconfirmed change would roll back to. They stay booked too.
    previous = models.JSONField(null=True)
    failure_count = models.PositiveIntegerField(default=0)
    # When the next step of the life cycle is due, in Unix time.
    due_s = models.FloatField(null=True, db_index=True)
    created_at = models.DateTimeField(default=timezone.now)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the path of its page."""
        return f"/slices/{self.name}/"

    @property
    def request(self) -> dict[str, Any]:
        """The request as JSON."""
        sites = {"source": self.source.name, "destination": self.destination.name}
        return {name: getattr(self, name) for name in FIELDS} | sites

    @property
    def is_built(self) -> bool:
        """Whether the desired state of devices contains it."""
        return self.state in BUILT

    def period(self, now_s: float) -> Period | None:
        """Return the rest of the window's current period, or else its next one."""
        return window_of(self.window).next_period(now_s)
