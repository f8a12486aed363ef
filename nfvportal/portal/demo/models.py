"""Tables of the lab."""

from django.db import models


class HeavyTraffic(models.Model):
    """The demo's senders with this agent role send at full rate for as long as the row exists."""

    role = models.CharField(max_length=64, unique=True)
    requested_until = models.DateTimeField(null=True, blank=True)

    def __str__(self) -> str:
        return self.role
