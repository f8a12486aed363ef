"""The gateways of a site and their high availability, on its tab Devices."""

from collections.abc import Iterator

from django.http import HttpRequest, HttpResponse
from django.shortcuts import redirect, render
from django.views.decorators.http import require_POST

from apps.wan.pairs.portal.selectors import site_addresses
from apps.wan.shared.portal.gateway_panels import (
    GatewayPanels,
    gateway_focus,
    gateway_panels,
    numbered_gateways,
    visible_gateway,
)
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import standby_add, standby_delete, standby_save
from apps.wan.standby.portal.takeover import takeover_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import Cell, SiteBlock, SitePanel
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.enrolment import join_line, portal_url
from nfvportal.portal.inventory.models import Device, DeviceStatus, Site
from nfvportal.portal.overview.site_page import site_response
from nfvportal.portal.overview.site_tabs import tab_url


def gateways(request: HttpRequest, site: Site) -> Iterator[SitePanel | SiteBlock]:
    """Yield each gateway's machines, and which of them is active or how to get a second one."""
    yield from gateway_panels(request, site, _machines)
    for context in numbered_gateways(request, site):
        standby = _standby(context["gateway"])
        addresses = "\n".join(standby.addresses or site_addresses(standby.gateway))
        context |= {"standby": standby, "takeover": takeover_of(standby), "addresses": addresses}
        yield SiteBlock("wan/site/standby.html", context)


@role_required(Role.ADMIN)
@require_POST
def standby_change(request: HttpRequest, name: str) -> HttpResponse:
    """Add or remove a standby, or change the shared addresses."""
    gateway = visible_gateway(request, name)
    standby, does = _standby(gateway), request.POST.get("does")
    standby.addresses = request.POST.get("addresses", "").split()
    try:
        if does == "add":
            device, code = standby_add(standby=standby, actor=request.user)
            line, page = join_line(portal_url(request), code), device.get_absolute_url()
            shown = {"gateway": device, "page": page, "join_line": line, "is_second": True}
            return render(request, "wan/site_added.html", shown)
        if does != "delete":
            standby.device = None if does == "remove" else standby.device
            standby_save(standby=standby, actor=request.user)
        elif standby.pk:
            standby_delete(standby=standby, actor=request.user)
    except InvalidInputError as error:
        extra = {"posted_to": gateway, "posted_addresses": "\n".join(standby.addresses), "error": str(error)}
        return site_response(request, gateway.site, "devices", extra=extra)
    return redirect(tab_url(gateway.site_id, "devices", "high-availability", focus=gateway_focus(gateway)))


def _standby(gateway: Device) -> Standby:
    return getattr(gateway, "standby", None) or Standby(gateway=gateway)


def _machines(own: GatewayPanels) -> SitePanel:
    gateway, rows = own.gateway, []
    for each in filter(None, (gateway, gateway.standby.device if hasattr(gateway, "standby") else None)):
        page = each.get_absolute_url()
        tasks = [
            Cell("Edit roles", object_url("devices", each.pk, part="roles")),
            Cell("Replace", f"{page}replace/"),
            Cell("Revoke", f"{page}revoke/"),
        ]
        agent = Cell(
            "never connected" if each.status == DeviceStatus.UNKNOWN else each.status,
            state="up" if each.status == DeviceStatus.ONLINE else "unknown",
        )
        rows.append([Cell(each.name, page), agent, Cell(each.agent_version), *tasks * own.can_edit])
    columns = ["Device", "Agent", "Version", *["Roles", "Hardware", "Access"] * own.can_edit]
    return SitePanel("Gateway", columns, rows)
