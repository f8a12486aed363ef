"""The routing page of a gateway."""

from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import get_object_or_404, render
from django.views.decorators.http import require_POST

from apps.wan.models import GatewayRouting
from apps.wan.specs.routing import RoutingSpecs
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.models import Device


@role_required(Role.VIEWER, by_site=True)
def routing(request: HttpRequest, name: str) -> HttpResponse:
    """Show a gateway's BGP sessions, routes and routing settings."""
    gateway = _gateway(request, name)
    pairs = list(gateway.pairs_a.select_related("gateway_b").prefetch_related("subnets"))
    specs, settings = RoutingSpecs({gateway.pk, *(pair.gateway_b_id for pair in pairs)}), _settings(gateway)
    shown = {
        "gateway": gateway,
        "active": gateway.standby.at_work if hasattr(gateway, "standby") else gateway,
        "neighbours": gateway.bgp_neighbours.order_by("address"),
        "routes": [(pair, specs.routed(pair)) for pair in pairs],
        "is_headquarters": not pairs or gateway.pairs_b.exists(),
        "settings": settings,
    }
    return render(request, "wan/routing.html", shown)


@role_required(Role.ADMIN)
@require_POST
def routing_change(request: HttpRequest, name: str) -> HttpResponse:
    """Deprecated: the address to which the forms of the routing page were sent."""
    preset, action = {"gateway": _gateway(request, name).name}, request.POST.get("action")
    if action == "settings":
        return object_page(request, "wan.gateway_routing", preset=preset)
    if action == "delete":
        request.POST = QueryDict(f"delete&{request.POST.urlencode()}")
    return object_page(request, "wan.bgp_neighbours", request.POST.get("neighbour") or None, preset=preset)


def _gateway(request: HttpRequest, name: str) -> Device:
    devices = within_sites(Device.objects.filter(roles__contains=["wan.gateway"]), request.user, "site")
    device: Device = get_object_or_404(devices, name=name)
    return device.stands_by.gateway if hasattr(device, "stands_by") else device


def _settings(gateway: Device) -> GatewayRouting:
    return GatewayRouting.objects.filter(gateway=gateway).first() or GatewayRouting(gateway=gateway)
