"""What was measured of each slice: lately, and per month."""

from django.db import models

from apps.slices.models.slices import Slice


class Assurance(models.Model):
    """The latest measurement of a slice. Times are Unix time."""

    slice = models.OneToOneField(Slice, on_delete=models.CASCADE, primary_key=True)
    at_s = models.FloatField(default=0)
    reading = models.JSONField(default=dict)
    # Rows of time, rate, latency and loss, for the charts.
    history = models.JSONField(default=list)
    # The counters of each reservation, as far as the months include them.
    counted = models.JSONField(default=dict)
    alarm_kind = models.CharField(max_length=50, blank=True)
    missed_since_s = models.FloatField(null=True)
    replanned_at_s = models.FloatField(default=0)
    replan_result = models.TextField(blank=True)

    def __str__(self) -> str:
        return f"assurance of {self.slice}"


class SliceMonth(models.Model):
    """A calendar month of a slice, in UTC. ``legs`` holds the ``Counts`` of each reservation."""

    slice = models.ForeignKey(Slice, on_delete=models.CASCADE, related_name="months")
    month = models.DateField()
    met_s = models.FloatField(default=0)
    missed_s = models.FloatField(default=0)
    unknown_s = models.FloatField(default=0)
    legs = models.JSONField(default=dict)

    class Meta:
        ordering = ("-month",)
        constraints = (models.UniqueConstraint(fields=("slice", "month"), name="slices_one_row_per_month"),)

    def __str__(self) -> str:
        return f"{self.slice} in {self.month:%Y-%m}"
