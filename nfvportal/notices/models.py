"""The tables of notices."""

from typing import Any

from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator
from django.db import models
from django.db.models.functions import Now
from django.utils import timezone

from nfvportal.accounts.fields import SealedJSONField
from nfvportal.alarms.kinds import KINDS
from nfvportal.alarms.models import Alarm, Incident
from nfvportal.inventory.models import Site
from nfvportal.plugins.discovery import installed_names
from nfvportal.plugins.registry import registry

MAX_DELAY_S = 86_400
KINDS_HELP = "Apps or alarm kinds, e.g. inventory or inventory.device_twice. Empty: all."


def validate_kinds(value: Any) -> None:
    """Accept a list of kinds of alarms, or of the apps that they begin with."""
    known = {*KINDS, *(kind.split(".")[0] for kind in KINDS)}
    if not isinstance(value, list) or not all(
        name in known or _is_of_disabled_app(name) for name in map(str, value)
    ):
        raise ValidationError(f"must be one of {', '.join(sorted(known))}")


def _is_of_disabled_app(kind: str) -> bool:
    """Whether a kind belongs to an installed app that is disabled; a recipient that has it must stay editable."""
    app = kind.partition(".")[0]
    return app not in registry().apps and app in installed_names()


def is_among(kind: str, kinds: list[str]) -> bool:
    """Whether a kind of alarm, or its app, is among those that were chosen; none chosen are all.

    >>> is_among("dns.down", ["dns"]), is_among("dns.down", ["ntp"]), is_among("dns.down", [])
    (True, False, True)
    """
    return not kinds or kind in kinds or kind.split(".")[0] in kinds


class Severity(models.TextChoices):
    """From which severity on somebody wants to hear."""

    WARNING = "warning", "warning and critical"
    CRITICAL = "critical", "critical only"


class Recipient(models.Model):
    """Somebody who is told of alarms. What the address holds is for nobody to read: it often is a password.

    ``service`` and ``address_shown`` say what is behind it.
    """

    name = models.CharField(max_length=64, unique=True, help_text="A person, team or channel.")
    address = SealedJSONField(editable=False)
    service = models.CharField(max_length=100, editable=False)
    address_shown = models.CharField("destination", max_length=300, editable=False)
    secret = SealedJSONField(editable=False, default="")
    severity = models.CharField(max_length=16, choices=Severity.choices, default=Severity.WARNING)
    kinds = models.JSONField(default=list, blank=True, validators=[validate_kinds], help_text=KINDS_HELP)
    sites = models.ManyToManyField(
        Site, blank=True, help_text="Only alarms of these sites. Empty: all alarms."
    )
    delay_s = models.PositiveIntegerField(
        "delay",
        default=30,
        validators=[MaxValueValidator(MAX_DELAY_S)],
        help_text="Seconds from alarm to notification, at most 86400. Related alarms are grouped meanwhile.",
    )
    only_untaken = models.BooleanField(
        "only if unacknowledged",
        default=False,
        help_text="Escalation: notify only if the alarm is still unacknowledged after the delay.",
    )
    is_active = models.BooleanField("active", default=True)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def clean(self) -> None:
        """Take a form's empty field for all kinds."""
        self.kinds = self.kinds or []


class Silence(models.Model):
    """No messages of some alarms from ``starts_at`` to ``ends_at``; what still is an alarm then is told then."""

    reason = models.CharField(max_length=200, help_text="For example: router replacement.")
    site = models.ForeignKey(
        Site, null=True, blank=True, on_delete=models.CASCADE, help_text="Empty: all sites."
    )
    kinds = models.JSONField(default=list, blank=True, validators=[validate_kinds], help_text=KINDS_HELP)
    starts_at = models.DateTimeField("start", default=timezone.now, help_text="UTC")
    ends_at = models.DateTimeField("end", help_text="UTC")
    created_by = models.CharField(max_length=150, blank=True, default="", editable=False)

    class Meta:
        ordering = ("-starts_at", "-id")
        verbose_name = "maintenance window"
        verbose_name_plural = "maintenance windows"
        constraints = [
            models.CheckConstraint(condition=models.Q(ends_at__gt=models.F("starts_at")), name="silence_ends")
        ]

    def __str__(self) -> str:
        return f"{self.reason} ({self.site or 'all sites'})"

    def clean(self) -> None:
        """Refuse an end before the start."""
        self.kinds = self.kinds or []
        if self.starts_at and self.ends_at and self.ends_at <= self.starts_at:
            raise ValidationError({"ends_at": "must be after the start"})

    @property
    def kind_names(self) -> list[str]:
        """Return what people call its kinds of alarms; an app's name stands for all of the app."""
        return [KINDS[kind].title if kind in KINDS else kind for kind in self.kinds]

    def covers(self, alarm: Alarm) -> bool:
        """Whether an alarm is silent, if the silence is now."""
        return self.site_id in {None, *alarm.felt_at} and is_among(alarm.kind, self.kinds)


class What(models.TextChoices):
    """What a notice says of its incident."""

    OPENED = "opened"
    GROWN = "grown", "Updated"
    OVER = "over", "Resolved"
    TEST = "test"


class Notice(models.Model):
    """One message to one recipient. It waits while ``retry_at`` is set; without, it was sent or given up.

    ``felt_by`` are the names in it: an incident that reaches others is news.
    """

    recipient = models.ForeignKey(Recipient, on_delete=models.CASCADE, related_name="notices")
    incident = models.ForeignKey(Incident, null=True, blank=True, on_delete=models.CASCADE, related_name="+")
    what = models.CharField("event", max_length=16, choices=What.choices)
    severity = models.CharField(max_length=16)
    title = models.CharField(max_length=500)
    text = models.TextField()
    felt_by = models.JSONField("affected", default=list)
    created_at = models.DateTimeField(db_default=Now())
    sent_at = models.DateTimeField(null=True, blank=True)
    retry_at = models.DateTimeField(null=True, blank=True)
    failure_count = models.PositiveIntegerField(default=0)
    error = models.CharField(max_length=300, blank=True, default="")

    class Meta:
        ordering = ("-id",)
        verbose_name = "notification"
        constraints = [
            models.UniqueConstraint(
                fields=["recipient", "incident", "what"],
                condition=models.Q(what__in=["opened", "over"]),
                name="notice_once_per_incident",
            )
        ]
        indexes = [
            models.Index(fields=["retry_at"], name="notice_due", condition=models.Q(retry_at__isnull=False))
        ]

    def __str__(self) -> str:
        return self.title

    @property
    def event(self) -> str:
        """The standard name of ``what``: opened, updated, resolved or test."""
        return What(self.what).label.lower()
