"""The BGP sessions and routes of a site's gateways, on its tab LAN."""

from collections.abc import Iterator
from typing import Any

from django.http import HttpRequest, HttpResponse, QueryDict
from django.views.decorators.http import require_POST

from apps.wan.models import GatewayRouting
from apps.wan.specs.routing import RoutingSpecs
from apps.wan.views.gateway_panels import numbered_gateways, visible_gateway
from nfvportal.plugins import SiteBlock
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import object_page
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
        "is_headquarters": not pairs or gateway.pairs_b.exists(),
        "settings": settings,
    }


@role_required(Role.ADMIN)
@require_POST
def routing_change(request: HttpRequest, name: str) -> HttpResponse:
    """Deprecated: the address to which the forms of the routing page were sent."""
    preset, action = {"gateway": visible_gateway(request, name).name}, request.POST.get("action")
    if action == "settings":
        return object_page(request, "wan.gateway_routing", preset=preset)
    if action == "delete":
        request.POST = QueryDict(f"delete&{request.POST.urlencode()}")
    return object_page(request, "wan.bgp_neighbours", request.POST.get("neighbour") or None, preset=preset)


def _settings(gateway: Device) -> GatewayRouting:
    return GatewayRouting.objects.filter(gateway=gateway).first() or GatewayRouting(gateway=gateway)
