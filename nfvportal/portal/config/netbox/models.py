"""The NetBox servers that the portal imports from."""

import re
from typing import Any, Final

from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models

from nfvportal.portal.accounts.fields import SealedJSONField
from nfvportal.portal.inventory.models import DeviceKind
from nfvportal.portal.inventory.validators import validate_name
from nfvportal.portal.jobs.models import Job

MIN_INTERVAL_S: Final = 300
MAX_INTERVAL_S: Final = 30 * 86_400
MAX_SLUGS: Final = 100
_SLUG: Final = re.compile(r"[\w-]{1,100}")


def validate_slugs(value: Any) -> None:
    """Accept a list of NetBox slugs."""
    if not isinstance(value, list) or len(value) > MAX_SLUGS:
        raise ValidationError(f"must be a list of at most {MAX_SLUGS} slugs")
    if not all(isinstance(slug, str) and _SLUG.fullmatch(slug) for slug in value):
        raise ValidationError("must be NetBox slugs such as new-york, not names")


def validate_roles(value: Any) -> None:
    """Accept a mapping from slugs of device roles to the portal's kinds."""
    if not isinstance(value, dict) or not all(kind in DeviceKind.values for kind in value.values()):
        raise ValidationError(f"must map each role to one of {', '.join(DeviceKind.values)}")
    validate_slugs(list(value))


def validate_interface(value: str) -> None:
    """Accept ``device:interface``."""
    if not re.fullmatch(r"[a-z0-9._-]+:[^\s:]+", value):
        raise ValidationError("must look like hq-gw:wan0")


def default_statuses() -> list[str]:
    """Return the statuses that a new source imports."""
    return ["active"]


def _slugs(help_text: str, default: Any = list) -> Any:
    return models.JSONField(default=default, blank=True, validators=[validate_slugs], help_text=help_text)


class Source(models.Model):
    """A NetBox with the selection to import. ``job`` is the latest scheduled import, started at ``scheduled_at``."""

    name = models.CharField(max_length=64, unique=True, validators=[validate_name])
    url = models.CharField("URL", max_length=300, help_text="For example https://netbox.example.net.")
    token = SealedJSONField(editable=False, default="", is_replaceable=True)
    ca_certificate = models.TextField(
        "CA certificate",
        max_length=100_000,
        blank=True,
        default="",
        help_text="PEM. Empty: the system's certificate authorities.",
    )
    roles = models.JSONField(
        default=dict,
        blank=True,
        validators=[validate_roles],
        help_text="The portal's kind for each slug of a device role. Devices with other roles are skipped.",
    )
    tags = _slugs("Only devices that have all of these tags.")
    sites = _slugs("Only devices at one of these sites.")
    tenants = _slugs("Only devices of one of these tenants.")
    statuses = _slugs("Only devices and circuits with one of these statuses. Empty: all.", default_statuses)
    prefix_site = models.BooleanField(
        "prefix device names with the site",
        default=False,
        help_text="For device names that repeat across sites: gw at porto becomes porto-gw.",
    )
    hub_interface = models.CharField(
        max_length=80,
        blank=True,
        default="",
        validators=[validate_interface],
        help_text="For example hq-gw:wan0. A circuit with only one end at a site becomes a tunnel to it.",
    )
    interval_s = models.PositiveIntegerField(
        "interval",
        null=True,
        blank=True,
        validators=[MinValueValidator(MIN_INTERVAL_S), MaxValueValidator(MAX_INTERVAL_S)],
        help_text=f"Seconds between imports, at least {MIN_INTERVAL_S}. They are applied without a preview. "
        "Empty: no schedule.",
    )
    scheduled_at = models.DateTimeField(null=True, blank=True, editable=False)
    job = models.ForeignKey(
        Job, null=True, blank=True, editable=False, on_delete=models.SET_NULL, related_name="+"
    )

    class Meta:
        ordering = ("name",)
        verbose_name = "NetBox source"

    def __str__(self) -> str:
        return self.name

    def get_absolute_url(self) -> str:
        """Return the address of its page."""
        return f"/config/netbox/{self.pk}/"
