"""The servers that have used this database, the fingerprints of their keys, and their backups."""

from django.db import models
from django.db.models.functions import Now


class Server(models.Model):
    """An installation that has started against this database."""

    host_name = models.CharField(max_length=255)
    state_dir = models.TextField()
    started_at = models.DateTimeField(db_default=Now())

    class Meta:
        constraints = [models.UniqueConstraint(fields=["host_name", "state_dir"], name="server_once")]

    def __str__(self) -> str:
        return self.host_name


class KeyFingerprint(models.Model):
    """The current ``SECRET_KEY``, or a key of ``FIELD_KEYS`` that may have encrypted a stored secret."""

    setting = models.CharField(max_length=16)
    fingerprint = models.CharField(max_length=16)

    class Meta:
        constraints = [models.UniqueConstraint(fields=["setting", "fingerprint"], name="fingerprint_once")]

    def __str__(self) -> str:
        return f"{self.setting} {self.fingerprint}"


class Backup(models.Model):
    """An automatic backup on a server's disk or, with an ``error``, that server's latest attempt."""

    class Kind(models.TextChoices):
        NIGHTLY = "nightly"
        MIGRATION = "migration"

    server = models.CharField(max_length=255)
    kind = models.CharField(max_length=16, choices=Kind.choices)
    path = models.TextField(blank=True)
    size_bytes = models.BigIntegerField(default=0)
    error = models.TextField(blank=True)
    created_at = models.DateTimeField(auto_now_add=True)

    def __str__(self) -> str:
        return f"{self.server}:{self.path}"
