"""What the troubleshooting checks of gateways found. Results have the fields of ``engine.diagnosis.Result``."""

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import Any

from django.db import models

from apps.wan.formats.gateway_spec import SITE
from nfvportal.portal.inventory.models import Device


class GatewayHealth(models.Model):
    """The failures among a gateway's periodic checks. Without ``has_checks``, its agent is too old to run any."""

    device = models.OneToOneField(Device, on_delete=models.CASCADE, primary_key=True, related_name="+")
    event_number = models.BigIntegerField(default=0)
    has_checks = models.BooleanField(default=True)
    findings = models.JSONField(default=list)

    def __str__(self) -> str:
        return f"health of {self.device}"


class Diagnosis(models.Model):
    """The latest run of all checks on one gateway, for a site pair or for its own site. It gets ``settings``."""

    pair = models.ForeignKey(
        "wan.SitePair", null=True, on_delete=models.CASCADE, related_name="+", db_index=False
    )
    device = models.ForeignKey(Device, on_delete=models.CASCADE, related_name="+")
    settings = models.JSONField()
    requested_by = models.CharField(max_length=150)
    requested_at = models.DateTimeField()
    finished_at = models.DateTimeField(null=True, blank=True)
    results = models.JSONField(default=list)

    class Meta:
        verbose_name_plural = "diagnoses"
        constraints = [models.UniqueConstraint(fields=["pair", "device"], name="diagnosis_once_per_gateway")]

    def __str__(self) -> str:
        return f"diagnosis on {self.device}"


def pending_diagnoses(devices: Collection[Device]) -> Mapping[int, list[dict[str, Any]]]:
    """Return the ``diagnoses`` of the spec of each gateway that has any, by device ID. One query."""
    found = defaultdict(list)
    for row in Diagnosis.objects.filter(device__in=devices, finished_at=None).order_by("pk"):
        found[row.device_id].append({"id": row.pk, "pair": row.pair_id or SITE, **row.settings})
    return found
