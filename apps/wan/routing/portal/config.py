"""Configuration sections for routing between sites."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from apps.wan.routing.portal.api import (
    BgpNeighbourSerializer,
    GatewayRoutingSerializer,
    StaticRouteSerializer,
)
from apps.wan.routing.portal.models import ALWAYS, BgpNeighbour
from apps.wan.routing.portal.services import neighbour_save, routing_delete, routing_save
from apps.wan.routing.portal.site_routes import routing_lock
from apps.wan.routing.portal.static_routes import route_delete, route_save
from apps.wan.shared.portal.gateway_section import GatewaySection
from nfvportal.portal.accounts.sealing import can_unseal
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data, Services


class _RoutingSection(GatewaySection):
    manual = "wan/routing.md"

    @contextmanager
    def batch(self, count: int) -> Iterator[None]:
        """Take the routing lock before a row is locked, in the same order as a gateway's report."""
        routing_lock()
        yield

    def page_of(self, row: Any) -> str:
        """Return the gateway's routing page."""
        return f"/sites/{row.gateway.site_id}/lan/#routing"


class RoutingSettings(_RoutingSection):
    """Branch-to-branch routing and public addresses of headquarters gateways."""

    serializer = GatewayRoutingSerializer
    services = Services(routing_save, routing_delete)
    audit = "wan.routing_{}"
    key = ("gateway",)
    title = "headquarters setting"
    port_fields = ("public_addresses",)

    @classmethod
    def review(cls, records: Sequence[ChangeRecord]) -> Iterator[str]:
        """Warn that turning branch-to-branch routing off ends connections."""
        for each in (each for each in records if each.section == "wan.gateway_routing"):
            is_off = each.action == "delete" or each.after.get("connects_branches") is False
            if is_off and each.before.get("connects_branches"):
                yield f"Open connections between the branches of {each.key[0]} end."
            if each.after.get("direct_tunnels") == ALWAYS:
                yield f"Traffic between branches then bypasses the zone rules, blocks and chains of {each.key[0]}."


class BgpNeighbours(_RoutingSection):
    """LAN routers that exchange prefixes with a gateway by BGP."""

    serializer = BgpNeighbourSerializer
    services = Services(neighbour_save, routing_delete)
    audit = "wan.bgp_neighbour_{}"
    key = ("gateway", "address")
    secrets = bound_secrets = ("password",)
    bound_to = ("address",)
    bulk_path = "gateway__site"
    form = "apps.wan.lan.portal.forms:NeighbourForm"

    def represent(self, row: BgpNeighbour) -> Data:
        """Add the write-only password, unless its key is lost."""
        return {**super().represent(row), "password": row.password if can_unseal(row.password_sealed) else ""}


class StaticRoutes(GatewaySection):
    """Networks behind the routers of a LAN."""

    serializer = StaticRouteSerializer
    services = Services(route_save, route_delete)
    audit = "wan.static_route_{}"
    key = ("gateway", "prefix")
    manual = "wan/addresses.md#static-routes"
    tab = "lan/#static-routes"
    address_fields, has_local_addresses = ("via",), True
    effects = "apps.wan.shared.portal.effects:ended_connections"
