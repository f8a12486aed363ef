"""The hosts and destinations with the most traffic, on a site's page."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final
from urllib.parse import urlencode

from django.http import HttpRequest

from apps.wan.history.portal.leases import site_lease
from apps.wan.history.portal.models import LanHost
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.pairs.portal.pair_lines import rate_text, size_text
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_tabs import tab_url

HOSTS_ON_SUMMARY: Final = 5


def usage(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the top hosts and destinations."""
    site_lease(site)
    return gateway_panels(request, site, _hosts, _destinations)


def top_hosts(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the first few hosts."""
    site_lease(site)
    more = Cell("More usage", tab_url(site.pk, "traffic", "top-hosts"))
    for panel in gateway_panels(request, site, _hosts):
        yield replace(panel, rows=panel.rows[:HOSTS_ON_SUMMARY], actions=[more])


def _hosts(own: GatewayPanels) -> SitePanel:
    actions = own.actions(("Usage settings", "settings/usage/"))
    if not own.status.counts_usage:
        return SitePanel("Top hosts", (), [], "Usage is not recorded at this site.", actions=actions)
    all_hosts = Cell("All hosts", f"/wan/lan-hosts/?site={own.gateway.site.name}")
    return replace(_top(own.status, "hosts"), actions=[all_hosts, *actions])


def _destinations(own: GatewayPanels) -> SitePanel | None:
    return _top(own.status, "destinations") if own.status.counts_usage else None


def _top(status: LanStatus, kind: str) -> SitePanel:
    live = status.live_usage(kind)
    rates = {each["address"]: each for each in live or ()}
    volumes = {each["address"]: each for each in status.day_usage(kind)}
    talkers = {**volumes, **rates}
    hosts = _hosts_by_address(status, list(talkers)) if kind == "hosts" else {}
    rows = []
    for address in {**rates, **volumes}:
        first = _host_cells(talkers[address], hosts.get(address)) if kind == "hosts" else [Cell(address)]
        rows.append([*first, *_amounts(rates.get(address), volumes.get(address))])
    names = ("Address", "Name") if kind == "hosts" else ("Address",)
    columns = (*names, "Download", "Upload", "Download, 24 h", "Upload, 24 h")
    warning = "The gateway has sent no recent rates." if live is None and kind == "hosts" else ""
    return SitePanel(f"Top {kind}", columns, rows, "No traffic yet.", warning=warning)


def _hosts_by_address(status: LanStatus, addresses: list[str]) -> dict[str, LanHost]:
    """Of hosts that have had the same address, the one that was seen last counts."""
    hosts = LanHost.objects.filter(gateway=status.gateway, addresses__overlap=addresses).order_by("seen_at")
    return {address: host for host in hosts for address in host.addresses}


def _host_cells(talker: dict[str, Any], host: LanHost | None) -> list[Cell]:
    """A talker with another name is a host that had the address earlier."""
    address, name = talker["address"], talker["name"]
    if host and name in ("", host.name):
        return [Cell(address, host.get_absolute_url()), Cell(host.name)]
    return [Cell(address, f"/search/?{urlencode({'q': address, 'in': 'Hosts'})}"), Cell(name)]


def _amounts(rate: dict[str, Any] | None, volume: dict[str, Any] | None) -> list[Cell]:
    rates = (rate_text(rate[key]) if rate else "" for key in ("down_bps", "up_bps"))
    sizes = (size_text(volume[key]) if volume else "" for key in ("down_bytes", "up_bytes"))
    return [Cell(text) for text in (*rates, *sizes)]
