"""Configuration sections for routing between sites."""

from typing import Any

from django.db.models import QuerySet

from apps.wan.api.routing import BgpNeighbourSerializer, GatewayRoutingSerializer
from apps.wan.models import BgpNeighbour, GatewayRouting
from apps.wan.services.routing import neighbour_save, routing_delete, routing_save
from nfvportal.config.section import Data, Section


class _RoutingSection(Section):
    key_lookup = "gateway__name"

    def delete(self, row: Any) -> None:
        """Delete with an audit entry."""
        routing_delete(row=row, actor=self.actor)


class RoutingSettings(_RoutingSection):
    """Branch-to-branch routing and public addresses of headquarters gateways."""

    serializer = GatewayRoutingSerializer
    key = ("gateway",)

    def rows(self) -> QuerySet[GatewayRouting]:
        """Return the settings of all gateways that have any."""
        return GatewayRouting.objects.select_related("gateway")

    def save(self, row: GatewayRouting | None, fields: Data) -> GatewayRouting:
        """Save the settings."""
        return routing_save(routing=row or GatewayRouting(), fields=fields, actor=self.actor)


class BgpNeighbours(_RoutingSection):
    """LAN routers that exchange prefixes with a gateway by BGP."""

    serializer = BgpNeighbourSerializer
    key = ("gateway", "address")
    secrets = bound_secrets = ("password",)

    def rows(self) -> QuerySet[BgpNeighbour]:
        """Return all neighbours."""
        return BgpNeighbour.objects.select_related("gateway")

    def represent(self, row: BgpNeighbour) -> Data:
        """Add the write-only password."""
        return {**super().represent(row), "password": row.password}

    def save(self, row: BgpNeighbour | None, fields: Data) -> BgpNeighbour:
        """Save the neighbour."""
        return neighbour_save(neighbour=row or BgpNeighbour(), fields=fields, actor=self.actor)
