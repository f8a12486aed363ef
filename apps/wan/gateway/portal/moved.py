"""The addresses of site pairs and gateways, which lead to the tabs of their sites. Alarms and REST name them."""

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404

from apps.wan.pairs.portal.selectors import pairs_of
from apps.wan.shared.portal.gateway_panels import gateway_focus, visible_gateway
from apps.wan.shared.portal.host_addresses import shown_at
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.overview.site_page import tab_redirect


@role_required(Role.VIEWER, by_site=True)
def pair(request: HttpRequest, name: str, tab: str) -> HttpResponse:
    """Lead to a tab of the branch, or of the headquarters if the user may see only that."""
    row = get_object_or_404(pairs_of(request.user).select_related("gateway_a", "gateway_b"), name=name)
    site_ids = row.gateway_a.site_id, row.gateway_b.site_id
    return tab_redirect(request, shown_at(request.user, site_ids), tab, focus=name)


@role_required(Role.VIEWER, by_site=True)
def gateway(request: HttpRequest, name: str, tab: str, anchor: str) -> HttpResponse:
    """Lead to a tab of a gateway's site."""
    device = visible_gateway(request, name)
    return tab_redirect(request, device.site_id, tab, anchor, focus=gateway_focus(device))
