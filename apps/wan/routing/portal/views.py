"""The BGP sessions and routes of a site's gateways, on its tab LAN."""

from collections.abc import Iterator
from typing import Any

from django.http import HttpRequest

from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.portal.gateway_panels import numbered_gateways
from nfvportal.plugins import SiteBlock
from nfvportal.portal.inventory.models import Device, Site


def routing(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield each gateway's BGP sessions, routes and routing settings."""
    for context in numbered_gateways(request, site):
        yield SiteBlock("wan/site/routing.html", context | _routing_of(context["gateway"]))


def _routing_of(gateway: Device) -> dict[str, Any]:
    pairs = list(gateway.pairs_a.select_related("gateway_b").prefetch_related("subnets"))
    specs, settings = RoutingSpecs({gateway.pk, *(pair.gateway_b_id for pair in pairs)}), _settings(gateway)
    return {
        "manual_page": "wan/lan.md",
        "active": gateway.standby.at_work if hasattr(gateway, "standby") else gateway,
        "neighbours": gateway.bgp_neighbours.order_by("address"),
        "routes": [(pair, specs.routed(pair)) for pair in pairs],
        "is_headquarters": gateway.pairs_b.exists()
        or not (pairs or (gateway.uplinks.exists() and not settings.pk)),
        "settings": settings,
    }


def _settings(gateway: Device) -> GatewayRouting:
    return GatewayRouting.objects.filter(gateway=gateway).first() or GatewayRouting(gateway=gateway)
