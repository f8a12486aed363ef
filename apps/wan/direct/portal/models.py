"""Two branches whose hosts exchange traffic."""

from django.db import models

from nfvportal.portal.inventory.models import Device


class Shortcut(models.Model):
    """Exists from the first packet until a gateway reports it idle. ``a`` has the lower ID.

    ``ends`` and ``reports`` are by the ID of the gateway that they are about, as text.
    """

    a = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    b = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    created_at = models.DateTimeField(auto_now_add=True)
    reviewed_at = models.DateTimeField(null=True)
    refusal = models.TextField(default="", help_text="Why they get no direct tunnel.")
    attempt = models.PositiveIntegerField(default=0)
    ends = models.JSONField(
        default=dict, help_text="Each gateway as the other's spec names it, and its link."
    )
    reports = models.JSONField(
        default=dict, help_text="state, attempt, link and endpoint, as each last said."
    )

    class Meta:
        verbose_name = "direct tunnel"
        ordering = ("pk",)
        constraints = [models.UniqueConstraint(fields=["a", "b"], name="shortcut_once")]

    def __str__(self) -> str:
        return f"{self.a} and {self.b}"

    def other_id(self, gateway_id: int) -> int:
        """Return the ID of the other end."""
        return self.b_id if gateway_id == self.a_id else self.a_id


def at_gateways(gateway_ids: object) -> models.Q:
    """Return a filter for the rows with an end among some gateways."""
    return models.Q(a__in=gateway_ids) | models.Q(b__in=gateway_ids)
