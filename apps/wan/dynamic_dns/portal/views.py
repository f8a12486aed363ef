"""Dynamic DNS on a site's tab WAN."""

from collections.abc import Iterator

from django.http import HttpRequest, HttpResponse

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.lan.portal.selectors import Status
from apps.wan.shared.portal.gateway_panels import GatewayPanels, editable_gateway, gateway_panels, status_row
from nfvportal.plugins import SitePanel
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_tabs import tab_url


def panels(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the name of each gateway."""
    return gateway_panels(request, site, _panel)


def _panel(own: GatewayPanels) -> SitePanel:
    columns, rows = ("Name", "State", "Address", "Uplink", "Details"), []
    if row := getattr(own.gateway, "dynamic_dns", None):
        texts = (row.report.get(name, "") for name in ("address", "uplink"))
        rows.append(status_row(own.link(row.name, "dynamic-dns/"), _status(row, own), *texts))
    actions = own.actions(("Edit dynamic DNS" if row else "Add a DNS name", "dynamic-dns/"))
    return SitePanel(
        "Dynamic DNS",
        columns,
        rows,
        "None. A name lets others follow this site to its working line.",
        actions=actions,
    )


def _status(row: DynamicDns, own: GatewayPanels) -> Status:
    if not row.password:
        return Status("down", "stopped", "It has no password. Enter a new one.")
    if own.status.unconfirmed or not row.report:
        return own.status.unconfirmed or Status(
            "unknown", "pending", "The gateway has not reported an update yet."
        )
    return Status("down", "failed", row.report["error"]) if row.report["error"] else Status("up", "updated")


@role_required(Role.ADMIN)
def settings_page(request: HttpRequest, name: str) -> HttpResponse:
    """Add, change or delete a gateway's name."""
    back = tab_url(editable_gateway(name).site_id, "wan", "dynamic-dns")
    return object_page(request, "wan.dynamic_dns", preset={"gateway": name}, back=back)
