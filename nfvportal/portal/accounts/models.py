"""API tokens."""

from django.conf import settings
from django.db import models


class ApiToken(models.Model):
    """A bearer token of a user. Only its SHA-256 is stored; ``prefix`` lets people tell tokens apart."""

    user = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE, related_name="api_tokens")
    name = models.CharField(max_length=100)
    prefix = models.CharField(max_length=16)
    token_hash = models.CharField(max_length=64, unique=True)
    can_write = models.BooleanField(default=False)
    created_at = models.DateTimeField(auto_now_add=True)
    expires_at = models.DateTimeField()
    last_used_at = models.DateTimeField(null=True, blank=True)
    revoked_at = models.DateTimeField(null=True, blank=True)

    class Meta:
        ordering = ("-created_at", "-id")

    def __str__(self) -> str:
        return f"{self.name} ({self.prefix}…)"


class LoginAttempt(models.Model):
    """A failed login, counted per client to slow guessing down; see ``login_client``."""

    username = models.CharField(max_length=150)
    client = models.CharField(max_length=64)
    at = models.DateTimeField(auto_now_add=True)

    class Meta:
        indexes = [models.Index(fields=["client", "at"], name="attempt_by_client")]

    def __str__(self) -> str:
        return f"{self.username} from {self.client}"


class SiteLimit(models.Model):
    """A site that a user is limited to; who has none of these may see and operate the whole network.

    A site that somebody is limited to cannot be deleted: without it the person could see everything.
    """

    user = models.ForeignKey(settings.AUTH_USER_MODEL, on_delete=models.CASCADE, related_name="site_limits")
    site = models.ForeignKey("inventory.Site", on_delete=models.PROTECT, related_name="+")

    class Meta:
        constraints = [models.UniqueConstraint(fields=["user", "site"], name="site_limit_once")]

    def __str__(self) -> str:
        return f"site restriction of {self.user}"
