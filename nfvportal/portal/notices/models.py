"""The tables of notices."""

from collections.abc import Collection
from copy import copy
from datetime import datetime
from functools import cached_property
from typing import Any
from zoneinfo import ZoneInfoNotFoundError, available_timezones

from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.db.models.functions import Now
from django.utils import timezone

from nfvportal.common.export.syslog import Receiver
from nfvportal.plugins.discovery import installed_names
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.fields import LostSecret, SealedJSONField
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Incident
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.validators import validate_name
from nfvportal.portal.notices.recurrence import PERIODS, REPEATS, occurrences, recurrence_text

MAX_DELAY_S = 86_400
KINDS_HELP = "Apps or alarm kinds, e.g. inventory or inventory.device_twice. Empty: all."


def validate_kinds(value: Any) -> None:
    """Accept a list of kinds of alarms, or of the apps that they begin with."""
    known = {*KINDS, *(kind.split(".")[0] for kind in KINDS)}
    if not isinstance(value, list) or not all(
        name in known or _is_of_disabled_app(name) for name in map(str, value)
    ):
        raise ValidationError(f"must be one of {', '.join(sorted(known))}")


def _kinds_problem(stored: Any) -> str:
    """Unlike new input, a stored list may name kinds that no longer exist."""
    is_list = isinstance(stored, list) and all(isinstance(each, str) for each in stored)
    return "" if is_list else "its alarm kinds are not a list of names"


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
    address = SealedJSONField(editable=False, is_replaceable=True)
    service = models.CharField(max_length=100, editable=False)
    address_shown = models.CharField("destination", max_length=300, editable=False)
    secret = SealedJSONField(editable=False, default="", is_replaceable=True)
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

    @property
    def problem(self) -> str:
        """Why nothing can be sent to it, whatever the network does; empty if it can."""
        lost = (name for name in ("address", "secret") if isinstance(getattr(self, name), LostSecret))
        return next((f"its {name} {LostSecret.ADVICE}" for name in lost), "") or _kinds_problem(self.kinds)


class SilenceManager(models.Manager["Silence"]):
    """Finds windows by time."""

    def planned(self, now: datetime) -> "models.QuerySet[Silence]":
        """Return those that are not over for good."""
        return self.select_related("site").filter(models.Q(ends_at__gt=now) | ~models.Q(repeats=""))

    def during(self, start: datetime, end: datetime) -> list["Silence"]:
        """Return a copy of a window, with its times, for each occurrence in a period. One with a problem has none."""
        found = []
        for row in self.planned(start).filter(starts_at__lte=end):
            if row.problem:
                continue
            for times in occurrences(row.starts_at, row.ends_at, row.repeats, row.time_zone, start, end):
                found.append(each := copy(row))
                each.starts_at, each.ends_at = times
        return found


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
    # Null, like the site, because both are optional parts of the key in configuration files.
    tag = models.CharField(  # noqa: DJ001
        max_length=64,
        null=True,
        blank=True,
        validators=[validate_name],
        help_text="Instead of a site: all that have this tag.",
    )
    repeats = models.CharField(
        max_length=8,
        blank=True,
        default="",
        db_default="",
        choices=REPEATS,
        help_text="Until the window is deleted.",
    )
    time_zone = models.CharField(
        max_length=64,
        blank=True,
        default="",
        db_default="",
        help_text="Repetitions keep their time of day there, e.g. Europe/Paris. Empty: UTC.",
    )

    objects = SilenceManager()

    class Meta:
        ordering = ("-starts_at", "-id")
        verbose_name = "maintenance window"
        verbose_name_plural = "maintenance windows"
        constraints = [
            models.CheckConstraint(condition=models.Q(ends_at__gt=models.F("starts_at")), name="silence_ends")
        ]

    def __str__(self) -> str:
        return f"{self.reason} ({self.scope})"

    def clean(self) -> None:
        """Refuse an end before the start."""
        self.kinds = self.kinds or []
        if self.starts_at and self.ends_at and self.ends_at <= self.starts_at:
            raise ValidationError({"ends_at": "must be after the start"})
        self.tag = self.tag or None
        if self.tag and self.site_id:
            raise ValidationError({"tag": "cannot be combined with a site"})
        if self.time_zone and self.time_zone not in available_timezones():
            raise ValidationError({"time_zone": "must be a time zone such as Europe/Paris"})
        period = PERIODS.get(self.repeats)
        if period and self.starts_at and self.ends_at and self.ends_at - self.starts_at >= period:
            raise ValidationError(
                {"ends_at": "must be the end of the first occurrence, before the second starts"}
            )

    @property
    def scope(self) -> str:
        """Where it applies."""
        return f"tag {self.tag}" if self.tag else str(self.site or "all sites")

    @property
    def problem(self) -> str:
        """Why it is ignored; empty if it is not. A server may lack a time zone that another one has stored."""
        if self.repeats and self.repeats not in PERIODS:
            return f"it cannot repeat {self.repeats}"
        try:
            if self.repeats:
                recurrence_text(self.starts_at, self.repeats, self.time_zone)
        except (ZoneInfoNotFoundError, ValueError, OSError):
            return f"this server does not know the time zone {self.time_zone}"
        except OverflowError:
            return "its start is out of range"
        return _kinds_problem(self.kinds)

    @property
    def recurrence(self) -> str:
        """When it recurs; empty if it does not, or cannot."""
        if self.problem:
            return ""
        return self.repeats and recurrence_text(self.starts_at, self.repeats, self.time_zone)

    @cached_property
    def _tagged(self) -> set[int]:
        return set(Site.objects.filter(tags__contains=[self.tag]).values_list("pk", flat=True))

    def applies_at(self, site_ids: Collection[int]) -> bool:
        """Whether it covers one of some sites, or the whole network."""
        return not self._tagged.isdisjoint(site_ids) if self.tag else self.site_id in {None, *site_ids}

    @property
    def kind_names(self) -> list[str]:
        """Return what people call its kinds of alarms; an app's name stands for all of the app."""
        kinds = [] if _kinds_problem(self.kinds) else self.kinds
        return [KINDS[kind].title if kind in KINDS else kind for kind in kinds]

    def covers(self, kind: str, site_ids: Collection[int]) -> bool:
        """Whether an alarm of this kind and these sites is silent, if the silence is now."""
        return self.applies_at(site_ids) and is_among(kind, self.kinds)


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


class LogServer(models.Model):
    """A server of the firm that takes logs or flow records. The cursors are those of ``events/cursor.py``."""

    TLS, TCP, IPFIX = "syslog_tls", "syslog_tcp", "ipfix"
    PORTS = {TLS: 6514, TCP: 514, IPFIX: 4739}

    name = models.SlugField(max_length=64, unique=True)
    protocol = models.CharField(
        max_length=10,
        default=TLS,
        choices={
            TLS: "Syslog over TLS",
            TCP: "Syslog over TCP, unencrypted",
            IPFIX: "IPFIX over UDP, unencrypted",
        },
    )
    host = models.CharField(
        max_length=253, help_text="Its address or DNS name. With TLS, its certificate must have it."
    )
    port = models.PositiveIntegerField(
        null=True,
        blank=True,
        validators=[MinValueValidator(1), MaxValueValidator(65_535)],
        help_text="Empty: 6514 for TLS, 514 for TCP and 4739 for IPFIX.",
    )
    ca_certificate = models.TextField(
        "CA certificate",
        max_length=20_000,
        blank=True,
        default="",
        help_text="In PEM, if the server's certificate is not from a public authority.",
    )
    audit_cursor = models.TextField(editable=False, default="")
    event_cursor = models.TextField(editable=False, default="")
    delivered_at = models.DateTimeField(null=True, editable=False, help_text="Of the portal's last records.")
    error = models.TextField(editable=False, default="", help_text="Why the portal's last attempt failed.")
    lost_count = models.PositiveBigIntegerField(
        editable=False,
        default=0,
        help_text="The portal's events that were deleted for their age while they waited.",
    )

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the page of all servers."""
        return "/log-servers/"

    @property
    def receiver(self) -> Receiver:
        """Where the records go."""
        is_secure = self.protocol == self.TLS
        return Receiver(self.host, self.port or self.PORTS[self.protocol], is_secure, self.ca_certificate)
