"""The tables of alarms."""

from django.db import models


class Incident(models.Model):
    """Alarms that one cause seems to lie behind: people are told of it once, not of each alarm.

    ``active_at`` is when the newest of its alarms opened. It closes once all of them have been closed for some time.
    """

    opened_at = models.DateTimeField()
    active_at = models.DateTimeField()
    closed_at = models.DateTimeField(null=True, blank=True)

    class Meta:
        ordering = ("-id",)
        indexes = [models.Index(fields=["id"], name="incident_open", condition=models.Q(closed_at=None))]

    def __str__(self) -> str:
        return f"incident {self.pk}"


class Alarm(models.Model):
    """One cause of alarm, from its first report on; an alarm that people see once ``opened_at`` is set.

    ``memory`` is the engine's, ``due_at`` when its verdict changes without news. ``version`` grows with every change: a
    browser that hears two changes in the wrong order keeps the newer. ``history`` tells who did what when.
    ``causes`` are what may lie behind it, in words: alarms that share one belong to one ``incident``.
    """

    kind = models.CharField(max_length=64)
    key = models.CharField(max_length=200)
    subject = models.CharField(max_length=200)
    words = models.CharField(max_length=500)
    data = models.JSONField(default=dict)
    causes = models.JSONField(default=list)
    incident = models.ForeignKey(
        Incident, null=True, blank=True, on_delete=models.SET_NULL, related_name="alarms"
    )
    device_id = models.BigIntegerField(null=True, blank=True)
    site_id = models.BigIntegerField(null=True, blank=True)
    count = models.PositiveIntegerField(default=0)
    lasts = models.BooleanField(default=False)
    began_at = models.DateTimeField(null=True, blank=True)
    opened_at = models.DateTimeField(null=True, blank=True)
    closed_at = models.DateTimeField(null=True, blank=True)
    taken_by = models.CharField(max_length=150, blank=True, default="")
    taken_at = models.DateTimeField(null=True, blank=True)
    history = models.JSONField(default=list)
    version = models.PositiveIntegerField(default=0)
    memory = models.JSONField(default=dict)
    due_at = models.DateTimeField(null=True, blank=True)
    changed_at = models.DateTimeField(auto_now=True)

    class Meta:
        ordering = ("-opened_at", "-id")
        constraints = [models.UniqueConstraint(fields=["kind", "key"], name="one_alarm_per_cause")]
        indexes = [
            models.Index(fields=["-opened_at", "-id"], name="alarm_newest"),
            models.Index(
                fields=["kind"],
                name="alarm_open",
                condition=models.Q(closed_at=None, opened_at__isnull=False),
            ),
            models.Index(fields=["due_at"], name="alarm_due", condition=models.Q(due_at__isnull=False)),
        ]

    def __str__(self) -> str:
        return f"{self.kind} {self.subject}"

    @property
    def is_open(self) -> bool:
        """Whether it is an alarm now."""
        return self.opened_at is not None and self.closed_at is None

    @property
    def felt_at(self) -> set[int]:
        """The sites that it is about; ``data`` names them where there are several, as for a link."""
        return {site for site in (self.site_id, *self.data.get("sites", ())) if site is not None}
