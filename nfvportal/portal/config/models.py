"""Diffs and applies that were requested over REST or on the page, and the list of changes."""

from django.contrib.postgres.fields import ArrayField
from django.contrib.postgres.indexes import GinIndex
from django.db import models
from django.db.models.functions import Now

from nfvportal.portal.accounts.fields import SealedJSONField
from nfvportal.portal.config.outcome import key_name
from nfvportal.portal.jobs.models import Job


class RunAction(models.TextChoices):
    """What a run does."""

    DIFF = "diff"
    APPLY = "apply"


class ConfigRun(models.Model):
    """One request with its result.

    Every viewer can read a job, and its parameters are audited. So the files, which may carry secrets, and the result
    are stored here. ``files`` holds (name, text) pairs, encrypted, until they are no longer needed.
    ``skipped`` has the ``kind``, ``name`` and ``reason`` of each object that an import left out of its document.
    """

    action = models.CharField(max_length=8, choices=RunAction.choices)
    source = models.CharField(max_length=200)
    files = SealedJSONField(null=True, blank=True)
    keeps_files = models.BooleanField(default=False)
    prune = models.BooleanField(default=False)
    force = models.BooleanField(default=False)
    digest = models.CharField(max_length=64, blank=True, default="")
    job = models.ForeignKey(Job, null=True, blank=True, on_delete=models.SET_NULL, related_name="+")
    outcome = models.JSONField(null=True, blank=True)
    error = models.TextField(blank=True, default="")
    problems = models.JSONField(default=list)
    skipped = models.JSONField(default=list, db_default=[])
    created_by = models.CharField(max_length=150)
    created_at = models.DateTimeField(db_default=Now())

    def __str__(self) -> str:
        return f"{self.action} {self.source}"

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/config/runs/{self.pk}/"


class ChangeSet(models.Model):
    """What one request, file or staged rollout has changed.

    ``device_ids`` are the devices that it may affect. ``plan`` belongs to ``changes/rollout.py``.
    """

    at = models.DateTimeField(db_index=True)
    actor = models.CharField(max_length=150, blank=True, db_index=True)
    via = models.CharField(max_length=100)
    title = models.CharField(max_length=200, blank=True)
    device_ids = ArrayField(models.BigIntegerField(), default=list)
    is_applied = models.BooleanField(default=False)
    reverts = models.ForeignKey("self", null=True, on_delete=models.SET_NULL, related_name="reversals")
    job = models.ForeignKey(Job, null=True, on_delete=models.SET_NULL, related_name="+")
    plan = models.JSONField(null=True)

    class Meta:
        ordering = ("-id",)

    def __str__(self) -> str:
        return f"change {self.pk}"

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/config/changes/{self.pk}/"


_ON_ITS_PAGE = "Use Roll back, Apply or Undeploy on the chain's page to undo this."
# The actions that are no edit, and what to do instead of a revert.
IRREVERSIBLE = {
    "revoke": "A revocation or token rotation cannot be reverted. Enrol the device again.",
    "deploy": _ON_ITS_PAGE,
    "rollback": _ON_ITS_PAGE,
    "undeploy": _ON_ITS_PAGE,
}


class ChangeRecord(models.Model):
    """The change of one object, with its secrets masked. An update has only the fields that differ.

    ``action`` is create, update, delete, or one of ``IRREVERSIBLE``. ``key`` is the object's last one.
    """

    change_set = models.ForeignKey(ChangeSet, on_delete=models.CASCADE, related_name="records")
    section = models.CharField(max_length=200)
    object_id = models.CharField(max_length=200)
    key = models.JSONField()
    action = models.CharField(max_length=8)
    before = models.JSONField(default=dict)
    after = models.JSONField(default=dict)
    site_ids = ArrayField(models.BigIntegerField(), default=list)

    class Meta:
        ordering = ("id",)
        indexes = [
            GinIndex(fields=["site_ids"], name="change_by_site"),
            models.Index(fields=["section", "object_id"], name="change_by_object"),
        ]

    def __str__(self) -> str:
        return key_name(self.key)


class AppliedSafeValues(models.Model):
    """The name of a manifest's ``safe_values`` that the stored objects have had. A revert leaves this row."""

    name = models.CharField(max_length=200, primary_key=True)

    def __str__(self) -> str:
        return self.name
