"""The routing page of a gateway."""

from collections.abc import Callable
from functools import partial
from typing import Any

from django import forms
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.views.decorators.http import require_POST

from apps.wan.models import BgpNeighbour, GatewayRouting
from apps.wan.services.routing import NEIGHBOUR_FIELDS, SETTINGS, neighbour_save, routing_delete, routing_save
from apps.wan.specs.routing import RoutingSpecs
from nfvportal.accounts.access import Role, role_required, within_sites
from nfvportal.inventory.models import Device
from nfvportal.pages.row_forms import form_save, row_form


@role_required(Role.VIEWER, by_site=True)
def routing(request: HttpRequest, name: str) -> HttpResponse:
    """Show a gateway's BGP sessions, routes and routing settings."""
    gateway = _gateway(request, name)
    return _page(request, gateway, _neighbour(gateway, request.GET.get("neighbour", "")))


@role_required(Role.ADMIN)
@require_POST
def routing_change(request: HttpRequest, name: str) -> HttpResponse:
    """Save the settings, or save or delete a neighbour."""
    gateway, action = _gateway(request, name), request.POST.get("action")
    neighbour = _neighbour(gateway, request.POST.get("neighbour", ""))
    if action == "settings":
        settings = _settings(gateway)
        form = _form(settings, SETTINGS, request.POST)
        if not _save(form, partial(routing_save, routing=settings, actor=request.user)):
            return _page(request, gateway, neighbour, settings_form=form)
    elif action == "delete" and neighbour.pk:
        routing_delete(row=neighbour, actor=request.user)
    else:
        form = _form(neighbour, NEIGHBOUR_FIELDS, request.POST)
        if not _save(form, partial(neighbour_save, neighbour=neighbour, actor=request.user)):
            return _page(request, gateway, neighbour, neighbour_form=form)
    return redirect("wan-routing", gateway.name)


def _gateway(request: HttpRequest, name: str) -> Device:
    devices = within_sites(Device.objects.filter(roles__contains=["wan.gateway"]), request.user, "site")
    device: Device = get_object_or_404(devices, name=name)
    return device.stands_by.gateway if hasattr(device, "stands_by") else device


def _settings(gateway: Device) -> GatewayRouting:
    return GatewayRouting.objects.filter(gateway=gateway).first() or GatewayRouting(gateway=gateway)


def _neighbour(gateway: Device, number: str) -> BgpNeighbour:
    """Return the neighbour with an ID, or a new one if that is empty."""
    rows = {"": BgpNeighbour(gateway=gateway), **{str(row.pk): row for row in gateway.bgp_neighbours.all()}}
    if number not in rows:
        raise Http404
    return rows[number]


def _form(row: GatewayRouting | BgpNeighbour, names: tuple[str, ...], data: Any = None) -> forms.Form:
    """Return a form for some fields of a row; the services validate the values."""
    form = row_form(row, names, data)
    if isinstance(row, BgpNeighbour):
        form.fields["password"] = forms.CharField(
            required=False,
            widget=forms.PasswordInput({"autocomplete": "new-password"}),
            help_text="Leave empty to keep the current one."
            if row.password_sealed
            else "Optional, for TCP MD5.",
        )
        form.fields["remove_password"] = forms.BooleanField(required=False)
    return form


def _save(form: forms.Form, save: Callable[..., object]) -> bool:
    """Pass a form's values to a service; return whether it accepted them."""

    def with_password(fields: dict[str, Any]) -> None:
        if not fields.pop("remove_password", False) and not fields.get("password"):
            fields.pop("password", None)
        save(fields=fields)

    return form_save(form, with_password)


def _page(request: HttpRequest, gateway: Device, edited: BgpNeighbour, **bound: forms.Form) -> HttpResponse:
    pairs = list(gateway.pairs_a.select_related("gateway_b").prefetch_related("subnets"))
    specs, settings = RoutingSpecs({gateway.pk, *(pair.gateway_b_id for pair in pairs)}), _settings(gateway)
    shown = {
        "gateway": gateway,
        "active": gateway.standby.at_work if hasattr(gateway, "standby") else gateway,
        "neighbours": gateway.bgp_neighbours.order_by("address"),
        "routes": [(pair, specs.routed(pair)) for pair in pairs],
        "is_headquarters": not pairs or gateway.pairs_b.exists(),
        "settings": settings,
        "edited": edited,
        "settings_form": _form(settings, SETTINGS),
        "neighbour_form": _form(edited, NEIGHBOUR_FIELDS),
    }
    return render(request, "wan/routing.html", shown | bound)
