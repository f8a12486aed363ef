"""Bandwidth reservations, and what the gateways report about them."""

from typing import Final

from django.db import models
from django.utils import timezone

# The revision that a gateway reports once it has removed a reservation.
REMOVED: Final = 0


class Reservation(models.Model):
    """Guaranteed bandwidth for some traffic of a site pair; ``wan.reserve`` describes the fields.

    A released one books nothing, and stays until both gateways have removed it.
    """

    name = models.CharField(max_length=100)
    pair = models.ForeignKey("wan.SitePair", on_delete=models.CASCADE, related_name="reservations")
    slot = models.PositiveSmallIntegerField()
    revision = models.PositiveIntegerField(default=1)
    # Of ``WanLink``, in order of preference. Links that have left the pair are ignored.
    link_ids = models.JSONField()
    matches = models.JSONField()
    up_bps = models.BigIntegerField()
    down_bps = models.BigIntegerField()
    max_up_bps = models.BigIntegerField(null=True)
    max_down_bps = models.BigIntegerField(null=True)
    priority = models.PositiveSmallIntegerField()
    requires_encryption = models.BooleanField()
    queue_ms = models.FloatField()
    owner_url = models.CharField(max_length=200, blank=True)
    created_at = models.DateTimeField(default=timezone.now)
    released_at = models.DateTimeField(null=True)

    class Meta:
        ordering = ("pk",)
        constraints = [
            models.UniqueConstraint(
                fields=["name"], condition=models.Q(released_at=None), name="reservation_name_once"
            ),
            models.UniqueConstraint(
                fields=["pair", "slot"], condition=models.Q(released_at=None), name="reservation_slot_once"
            ),
        ]

    def __str__(self) -> str:
        return self.name


class ReservationReport(models.Model):
    """The last report of one gateway, for the direction in which it sends. Only side ``a`` probes."""

    reservation = models.ForeignKey(Reservation, on_delete=models.CASCADE, related_name="reports")
    side = models.CharField(max_length=1)
    at_s = models.FloatField(default=0)
    revision = models.PositiveIntegerField(null=True)
    problem = models.TextField(default="")
    link = models.CharField(max_length=64, default="")
    granted_bps = models.BigIntegerField(default=0)
    rate_bps = models.BigIntegerField(default=0)
    dropped_count = models.BigIntegerField(default=0)
    total_bytes = models.BigIntegerField(default=0)
    total_dropped_count = models.BigIntegerField(default=0)
    total_lost_count = models.BigIntegerField(default=0)
    total_histogram = models.JSONField(default=list)
    # ``at_s``, ``lost_count`` and ``histogram`` of the last few reports.
    recent = models.JSONField(default=list)

    def __str__(self) -> str:
        return f"{self.reservation} at side {self.side}"
