"""Direct tunnels on a site's tab WAN."""

from collections.abc import Iterator
from functools import partial
from typing import Final

from django.db.models import Q
from django.http import HttpRequest

from apps.wan.direct.portal.models import at_gateways
from apps.wan.direct.portal.selectors import shortcut_list, status_of
from apps.wan.routing.portal.models import OFF, GatewayRouting
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels, status_row
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.accounts.access import within_sites
from nfvportal.portal.inventory.models import Site

MAX_SHOWN: Final = 32


def panels(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield those of each branch, and at a headquarters those of its branches."""
    return gateway_panels(request, site, partial(_panel, request))


def _panel(request: HttpRequest, own: GatewayPanels) -> SitePanel | None:
    gateway = own.gateway
    hubs = GatewayRouting.objects.filter(
        Q(gateway=gateway) | Q(gateway__in=gateway.pairs_a.values("gateway_b"))
    )
    if not (modes := set(hubs.filter(connects_branches=True).values_list("direct_tunnels", flat=True))):
        return None
    rows = shortcut_list().filter(
        at_gateways([gateway.pk]) | at_gateways(gateway.pairs_b.values("gateway_a"))
    )
    shown = list(within_sites(rows, request.user, "a__site", "b__site").reverse()[: MAX_SHOWN + 1])
    return SitePanel(
        "Direct tunnels",
        ("Branches", "Path", "Details"),
        [
            status_row(Cell(f"{row.a.site.name} and {row.b.site.name}"), status_of(row))
            for row in shown[:MAX_SHOWN]
        ],
        "Off, in the headquarters' routing settings."
        if modes == {OFF}
        else "None. One is built when the hosts of two branches exchange traffic.",
        note=f"The newest {MAX_SHOWN}." * (len(shown) > MAX_SHOWN),
    )
