"""The further public addresses of a site, and the networks with an uplink of their own, on its tab WAN."""

from collections.abc import Iterator

from django.http import HttpRequest

from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.models import wan_settings_of
from apps.wan.internet.portal.specs import gateway_access
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels, status_row
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site


def panels(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield both lists."""
    return gateway_panels(request, site, _addresses, _exits)


def _addresses(own: GatewayPanels) -> SitePanel:
    addresses = list(own.gateway.public_addresses.all())
    rows = [
        status_row(
            own.link(row.address, f"addresses/{row.pk}/"),
            own.status.public_address(row),
            row.uplink,
            row.host,
            row.open_ports or ("none" if row.host else ""),
        )
        for row in addresses
    ]
    return SitePanel(
        "Further public addresses",
        ("Address", "State", "Uplink", "1:1 NAT to", "Open ports", "Details"),
        rows,
        "None. Add those that a provider gives you beside the uplink's own.",
        warning=_without_break_out(own) if any(row.host for row in addresses) else "",
        actions=own.actions(("Add public address", "addresses/add/")),
    )


def _exits(own: GatewayPanels) -> SitePanel:
    gateway, rows = own.gateway, []
    for name, _, way in (each.partition("=") for each in own.status.settings.exits):
        remark = ""
        if all(row.name != name for row in own.status.networks):
            remark = f"No effect: this site has no network {name}."
        elif not (
            gateway.uplinks.filter(interface__name=way) or gateway.public_addresses.filter(address=way)
        ):
            remark = f"No effect: this site has no uplink {way}."
        rows.append([Cell(name), Cell(way), Cell(remark)])
    return SitePanel(
        "Uplink by network",
        ("Network", "Uplink or public address", "Details"),
        rows,
        "None. All networks share the uplinks.",
        note="While that line is down, the network uses the others." if rows else "",
        warning=_without_break_out(own) if rows else "",
        actions=own.actions(("Edit uplinks by network", "settings/exits/")),
    )


def _without_break_out(own: GatewayPanels) -> str:
    if gateway_access(wan_settings_of(own.gateway), own.gateway.pairs_a.all()).uses(LOCAL):
        return ""
    return "The site has no local break-out, so connections that its hosts open do not use these."
