"""The Internet access and the QoS of a gateway."""

from typing import Final

from django.conf import settings
from django.db import models

from apps.wan.internet.engine.policy import MODES, UNMANAGED
from apps.wan.internet.settings import INTERNET
from apps.wan.qos.settings import QOS
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.portal.columns import column
from apps.wan.uplinks.settings import UPLINKS
from nfvportal.portal.inventory.models import Device

# A site pair shows these too, for its branch.
GATEWAY_SETTINGS: Final = {**INTERNET, **QOS, **UPLINKS}


class WanSettings(models.Model):
    """How a gateway uses its uplinks. A gateway without a row is unmanaged, and has no QoS."""

    gateway = models.OneToOneField(Device, on_delete=models.CASCADE, related_name="wan_settings")
    internet_access = column(INTERNET["internet_access"])
    internet_fallback = column(INTERNET["internet_fallback"])
    internet_balances = column(INTERNET["internet_balances"])
    internet_targets = column(INTERNET["internet_targets"])
    internet_inbound = column(INTERNET["internet_inbound"])
    internet_allows_ssh = column(INTERNET["internet_allows_ssh"])
    internet_answers_ping = column(INTERNET["internet_answers_ping"])
    internet_classes = column(INTERNET["internet_classes"])
    traffic_classes = column(QOS["traffic_classes"])
    class_matches = column(QOS["class_matches"])
    measures_rates = column(UPLINKS["measures_rates"])

    class Meta:
        verbose_name = verbose_name_plural = "WAN settings"

    def __str__(self) -> str:
        return f"WAN settings of {self.gateway}"

    def clean(self) -> None:
        """Take a form's empty field for an empty list."""
        for name, setting in GATEWAY_SETTINGS.items():
            if setting.default == ():
                setattr(self, name, getattr(self, name) or [])

    @property
    def is_managed(self) -> bool:
        """Whether the portal decides how the site reaches the Internet."""
        return self.internet_access in MODES

    @property
    def effective_targets(self) -> tuple[str, ...]:
        """The health check targets that the gateway pings."""
        return tuple(self.internet_targets or settings.INTERNET_TARGETS.split(","))

    def targets_of(self, version: int) -> tuple[str, ...]:
        """Return those of one IP version."""
        return tuple(of_version(version, self.effective_targets))

    def matches_of(self, name: str) -> list[str]:
        """Return the additional matches of a traffic class."""
        return [item.partition("=")[2] for item in self.class_matches if item.startswith(f"{name}=")]


def wan_settings_of(gateway: Device) -> WanSettings:
    """Return a gateway's settings, or those that apply without a row."""
    return getattr(gateway, "wan_settings", None) or WanSettings(
        gateway_id=gateway.pk, internet_access=UNMANAGED
    )
