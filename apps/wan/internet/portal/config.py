"""The configuration section of gateways' WAN settings."""

from collections.abc import Iterator, Mapping
from typing import Any

from django import forms
from django.db.models import Exists, OuterRef, QuerySet

from apps.wan.internet.portal.api import WanSettingsSerializer
from apps.wan.internet.portal.models import GATEWAY_SETTINGS, WanSettings
from apps.wan.internet.portal.services import wan_settings_delete, wan_settings_save
from apps.wan.pairs.portal.models import SitePair
from apps.wan.shared.portal.columns import steps_of
from apps.wan.shared.portal.form_rows import gateway_rows
from apps.wan.shared.portal.gateway_section import GatewaySection
from apps.wan.shared.portal.kernel_warnings import gateway_warnings
from nfvportal.portal.config.section import Data, Services
from nfvportal.portal.web.pages.form_layout import Step


class Settings(GatewaySection):
    """Internet access and QoS of gateways. An export omits those of branches, whose site pairs show them."""

    serializer = WanSettingsSerializer
    services = Services(wan_settings_save, wan_settings_delete)
    audit = "wan.wan_settings_{}"
    key = ("gateway",)
    is_implied = True
    manual = "wan/internet.md"
    bulk_path = "gateway__site"
    steps = (Step("Gateway", ["gateway"]), *steps_of(GATEWAY_SETTINGS.values()))
    effects = "apps.wan.shared.portal.effects:ended_connections"
    effect_fields = ("internet_access", "internet_classes")
    address_fields, has_local_addresses = ("class_matches",), True

    def rows(self) -> QuerySet[WanSettings]:
        """Return the settings of all gateways."""
        pairs = SitePair.objects.filter(settings=OuterRef("pk"))
        rows: QuerySet[WanSettings] = WanSettings.objects.select_related("gateway").annotate(
            is_shown=Exists(pairs.filter(carries_internet=True)), has_pairs=Exists(pairs)
        )
        return rows

    def save(self, row: WanSettings | None, fields: Data) -> WanSettings:
        """Save, and warn of new options that the gateway cannot provide."""
        before = gateway_warnings(row.gateway, row) if row else []
        settings = wan_settings_save(settings=row or WanSettings(), fields=fields, actor=self.actor)
        self.warnings += [each for each in gateway_warnings(settings.gateway, settings) if each not in before]
        return settings

    def is_exported(self, row: Any) -> bool:
        """Whether no site pair shows them."""
        return not row.is_shown

    def is_prunable(self, row: Any) -> bool:
        """Whether they are not those of a branch."""
        return not row.has_pairs

    def form_fields(self, data: Data) -> Mapping[str, forms.Field]:
        """Return rows for the lists."""
        return gateway_rows()

    def dependents(self, row: WanSettings) -> Iterator[str]:
        """Name what ends with managed access."""
        if row.is_managed:
            yield f"{row.gateway} stops NAT and failover, and no longer closes its own ports to providers."
