"""Automation rules, and what they did with each matching event."""

from django.conf import settings
from django.contrib.postgres.fields import ArrayField
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from nfvportal.portal.accounts.fields import SettingsField
from nfvportal.portal.interfaces.models import ActionRun

DAY_S = 86_400


def default_group_by() -> list[str]:
    """Count and cool down per object."""
    return ["subject"]


def _between(low: int, high: int) -> list[MinValueValidator | MaxValueValidator]:
    return [MinValueValidator(low), MaxValueValidator(high)]


class Rule(models.Model):
    """When an event matches, run an action with the permissions of ``owner``, who last edited or enabled the rule.

    ``runs_as_portal`` marks a rule from the server's command line. A rule whose owner was deleted does not run.
    """

    name = models.SlugField(max_length=64, unique=True)
    description = models.CharField(max_length=500, blank=True)
    is_enabled = models.BooleanField(default=False)
    event = models.CharField(max_length=64, help_text="The event type that triggers the rule.")
    conditions = models.JSONField(default=list, blank=True)
    group_by = models.JSONField(default=default_group_by, blank=True)
    min_events = models.PositiveIntegerField(
        default=1,
        validators=_between(1, 1000),
        help_text="Matching events of one group that trigger the action.",
    )
    within_s = models.PositiveIntegerField(
        default=300, validators=_between(1, DAY_S), help_text="The window in which events are counted."
    )
    action = models.CharField(max_length=64)
    arguments = SettingsField(default=dict, blank=True)
    cooldown_s = models.PositiveIntegerField(
        default=60,
        validators=_between(0, 30 * DAY_S),
        help_text="Minimum time between two runs for one group.",
    )
    max_runs_per_hour = models.PositiveIntegerField(
        default=20,
        validators=_between(1, 10_000),
        help_text="For all groups together, including failed runs.",
    )
    undo_after_s = models.PositiveIntegerField(
        null=True, blank=True, validators=_between(1, 30 * DAY_S), help_text="Undo each run after this time."
    )
    undo_event = models.CharField(
        max_length=64, blank=True, help_text="Undo a run at the next event of this type in the same group."
    )
    owner = models.ForeignKey(
        settings.AUTH_USER_MODEL, null=True, on_delete=models.SET_NULL, related_name="+", editable=False
    )
    runs_as_portal = models.BooleanField(default=False, editable=False)

    class Meta:
        ordering = ("name",)

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the rule's page."""
        return f"/automation/rules/{self.pk}/"


class Outcome(models.TextChoices):
    """What a rule did with an event that met its conditions."""

    SUCCEEDED = "succeeded"
    FAILED = "failed"
    COUNTED = "counted"
    COOLDOWN = "cooldown"
    RATE_LIMITED = "rate_limited", "Rate limited"
    LOOP = "loop", "Loop stopped"


class Match(models.Model):
    """An event that met a rule's conditions. It holds its own undo schedule, which outlives changes to the rule.

    Events are counted by ``occurred_at``, so that an agent's backlog is not taken for a burst. Limits use
    ``received_at``, which a device cannot influence. ``caused_by`` lists the rules whose actions led to the event.
    """

    rule = models.ForeignKey(Rule, null=True, on_delete=models.SET_NULL, related_name="matches")
    rule_name = models.CharField(max_length=64)
    event_id = models.BigIntegerField()
    event_message = models.CharField(max_length=500)
    occurred_at = models.DateTimeField()
    received_at = models.DateTimeField()
    group = models.JSONField(default=dict)
    caused_by = ArrayField(models.CharField(max_length=64), default=list)
    outcome = models.CharField(max_length=16, choices=Outcome.choices)
    detail = models.CharField(max_length=500, blank=True)
    run = models.ForeignKey(ActionRun, null=True, on_delete=models.SET_NULL, related_name="+")
    undo_at = models.DateTimeField(null=True)
    undo_event = models.CharField(max_length=64, blank=True)
    undo_failures = models.PositiveSmallIntegerField(default=0)

    class Meta:
        ordering = ("-id",)
        verbose_name_plural = "matches"
        constraints = [models.UniqueConstraint(fields=["rule", "event_id"], name="match_once_per_event")]
        indexes = [
            models.Index(fields=["rule", "outcome", "received_at"], name="match_by_outcome"),
            models.Index(
                fields=["undo_at"], name="match_undo_due", condition=models.Q(undo_at__isnull=False)
            ),
            models.Index(fields=["undo_event"], name="match_undo_event", condition=~models.Q(undo_event="")),
        ]

    def __str__(self) -> str:
        return f"{self.rule_name} for event {self.event_id}"
