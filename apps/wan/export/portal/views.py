"""Whether a site's gateway reaches the log server and the flow collector, on its tab Security."""

from collections.abc import Iterator

from django.http import HttpRequest

from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels, status_row
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.log_servers import LIST_URL, gateway_receivers


def panels(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the state of both."""
    return gateway_panels(request, site, _panel)


def _panel(own: GatewayPanels) -> SitePanel:
    kinds = (("Syslog", "log_server", "delivered", "records"), ("IPFIX", "flow_collector", "sent", "packets"))
    settings, rows = own.status.settings, []
    is_private = bool(settings.pk) and not settings.counts_usage
    for receiver, (label, name, working, unit) in zip(gateway_receivers(), kinds, strict=True):
        if receiver and not is_private:
            status, lost_count = own.status.export(name, working)
            rows.append(status_row(Cell(label), status, f"{lost_count:,} {unit}"))
    return SitePanel(
        "Log export",
        ("Export", "State", "Lost on the gateway", "Details"),
        rows,
        "None, because the site's usage is not counted."
        if is_private
        else "No log server takes this site's logs.",
        note="Losses count from the start of the agent." if rows else "",
        actions=[Cell("Log servers", LIST_URL)] * own.can_edit,
    )
