"""Configuration sections for the LAN of a site."""

from typing import Any, ClassVar

from django.db.models import Model, QuerySet

from apps.wan.api import lan
from apps.wan.services.lan import lan_delete, lan_save
from nfvportal.config.section import Data, Section


class _LanSection(Section):
    key: ClassVar[tuple[str, ...]] = ("gateway", "name")
    key_lookup = "gateway__name"

    @property
    def _model(self) -> Any:
        return self.serializer.Meta.model  # type: ignore[attr-defined]

    def rows(self) -> QuerySet[Any]:
        """Return the rows of all gateways."""
        rows: QuerySet[Any] = self._model.objects.select_related(
            *(each.name for each in self._model._meta.fields if each.is_relation)
        )
        return rows

    def save(self, row: Any, fields: Data) -> Model:
        """Save with an audit entry."""
        return lan_save(row=row or self._model(), fields=fields, actor=self.actor)

    def delete(self, row: Any) -> None:
        """Delete with an audit entry."""
        lan_delete(row=row, actor=self.actor)


class Networks(_LanSection):
    """LAN networks, with their zone and DHCP settings."""

    serializer = lan.LanNetworkSerializer


class DhcpReservations(_LanSection):
    """Hosts that always get the same address."""

    serializer = lan.DhcpReservationSerializer
    key = ("gateway", "mac")


class PortForwards(_LanSection):
    """Ports of hosts that are published on a public address."""

    serializer = lan.PortForwardSerializer


class ZonePolicies(_LanSection):
    """Ordered zone rules, for any number of sites."""

    serializer = lan.ZonePolicySerializer
    key = ("name",)
    key_lookup = ""


class Settings(_LanSection):
    """Zone policy, DNS and usage records of gateways."""

    serializer = lan.LanSettingsSerializer
    key = ("gateway",)
