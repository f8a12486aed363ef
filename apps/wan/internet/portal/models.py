"""The Internet access settings of a site pair."""

from collections.abc import Callable

from django.conf import settings
from django.core.exceptions import ValidationError
from django.db import models

from apps.wan.internet.engine import policy
from nfvportal.common.errors import InvalidInputError

INTERNET_FIELDS = (
    "internet_access",
    "internet_fallback",
    "internet_balances",
    "internet_classes",
    "internet_targets",
    "internet_inbound",
    "internet_allows_ssh",
)


def _validate(parse: Callable[[str, object], object], value: object) -> None:
    try:
        parse("", value)
    except InvalidInputError as error:
        raise ValidationError(error.limit) from error


def validate_class_modes(value: object) -> None:
    """Accept a list of traffic classes, each with a mode."""
    _validate(policy.parse_class_modes, value)


def validate_targets(value: object) -> None:
    """Accept a list of IPv4 addresses."""
    _validate(policy.parse_targets, value)


def validate_inbound(value: object) -> None:
    """Accept a list of ports and source prefixes."""
    _validate(policy.parse_inbound, value)


class InternetSettings(models.Model):
    """Fields of ``SitePair``. Saving a pair replaces an empty ``internet_access``."""

    internet_access = models.CharField(
        "Internet access",
        max_length=12,
        blank=True,
        default="",
        db_default=policy.UNMANAGED,
        choices=[
            (policy.LOCAL, "local break-out"),
            (policy.HEADQUARTERS, "through the headquarters"),
            (policy.OFF, "off"),
            (policy.UNMANAGED, "unmanaged"),
        ],
        help_text="Default for a new branch: local if it has Internet links, otherwise unmanaged.",
    )
    internet_fallback = models.BooleanField(
        "local fallback",
        default=False,
        db_default=False,
        help_text="Traffic through the headquarters breaks out locally while none is reachable. That skips the "
        "headquarters' service chain.",
    )
    internet_balances = models.BooleanField(
        "balance break-out",
        default=True,
        db_default=False,
        help_text="Distribute the hosts over the unmetered providers. Each host keeps one public address.",
    )
    internet_classes = models.JSONField(
        "Internet access by class",
        default=list,
        db_default=[],
        blank=True,
        validators=[validate_class_modes],
        help_text='Traffic classes with their own mode, e.g. ["voice=headquarters", "backup=off"].',
    )
    internet_targets = models.JSONField(
        "health check targets",
        default=list,
        db_default=[],
        blank=True,
        validators=[validate_targets],
        help_text="IPv4 addresses pinged through each provider. Default: the portal's setting INTERNET_TARGETS.",
    )
    internet_inbound = models.JSONField(
        "inbound exceptions",
        default=list,
        db_default=[],
        blank=True,
        validators=[validate_inbound],
        help_text='Gateway ports and source prefixes accepted from providers, e.g. ["tcp:2222", "198.51.100.0/24"].',
    )
    internet_allows_ssh = models.BooleanField(
        "allow SSH from providers",
        default=False,
        db_default=False,
        help_text="Accept TCP port 22 on the branch gateway's Internet uplinks.",
    )

    class Meta:
        abstract = True

    @property
    def default_targets(self) -> tuple[str, ...]:
        """The portal-wide health check targets."""
        return tuple(settings.INTERNET_TARGETS.split(","))

    @property
    def effective_targets(self) -> tuple[str, ...]:
        """The health check targets that the branch pings."""
        return tuple(self.internet_targets) or self.default_targets
