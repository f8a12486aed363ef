"""The list of hosts, and the page of one."""

from datetime import UTC, datetime, tzinfo
from functools import partial
from typing import Final
from urllib.parse import urlencode
from zoneinfo import ZoneInfo

from django.http import HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, render

from apps.wan.diagnostics.portal.forms import BlockHostForm, UnblockHostForm
from apps.wan.history.portal.leases import site_lease
from apps.wan.history.portal.models import LanHost
from apps.wan.lan.portal.host_selectors import (
    host_usage,
    hosts_of,
    is_blocked,
    is_listed_as_blocked,
    last_seen,
    network_of,
)
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.pair_lines import size_text
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.accounts.access import Role, role_required
from nfvportal.portal.config.changes.pages import change_page
from nfvportal.portal.overview.drop_log import drop_log
from nfvportal.portal.overview.site_blocks import panel_block
from nfvportal.portal.overview.site_page import host_panels
from nfvportal.portal.overview.site_tabs import tab_url
from nfvportal.portal.web.pages.listing import Column, listing_of

COLUMNS: Final = (
    Column("Host", "name", "name"),
    Column("Site", "site", "gateway__site__name"),
    Column("Addresses"),
    Column("MAC address", "mac", "mac"),
    Column("Last seen", "seen", "seen_at"),
)


@role_required(Role.VIEWER, by_site=True)
def host_list(request: HttpRequest) -> HttpResponse:
    """List the hosts of all sites, or of ``?site=``."""
    site = request.GET.get("site", "").replace("\0", "")
    hosts = (
        hosts_of(request.user).order_by("-seen_at").prefetch_related("gateway__site", "gateway__lan_report")
    )
    hosts = hosts.filter(gateway__site__name=site) if site else hosts
    listing = listing_of(request, hosts, COLUMNS, find_in=["name", "mac", "addresses", "gateway__site__name"])
    rows = [(each, last_seen(each)) for each in listing.page]
    return render(request, "wan/lan_hosts.html", {"listing": listing, "rows": rows, "site": site})


@role_required(Role.VIEWER, by_site=True)
def host(request: HttpRequest, pk: int) -> HttpResponse:
    """Show a host's addresses, usage and denied connections, and what other apps know of it."""
    row = get_object_or_404(hosts_of(request.user), pk=pk)
    gateway, site = row.gateway, row.gateway.site
    site_lease(site)
    network = network_of(row, gateway.lan_networks.all())
    denied = drop_log("Blocked connections", site, request.user, row.addresses or [row.key])
    others, failed_apps = host_panels(site, request.user, row.addresses)
    shown = {
        "host": row,
        "site": site,
        "network": network,
        "last_seen": last_seen(row),
        "is_blocked": is_blocked(row),
        "can_unblock": is_listed_as_blocked(row),
        "reservation": gateway.dhcp_reservations.filter(mac=row.mac).first(),
        "reserve_query": _reserve_query(row, network),
        "failed_apps": failed_apps,
        "panels": [
            panel_block(f"records-{at}", panel).context
            for at, panel in enumerate([_usage_panel(row, _zone_of(request)), denied, *others], 1)
        ],
        "crumbs": [(str(site), site.get_absolute_url()), ("LAN", tab_url(site.pk, "lan"))],
    }
    return render(request, "wan/lan_host.html", shown)


@role_required(Role.ADMIN)
def host_block(request: HttpRequest, pk: int) -> HttpResponse:
    """Preview and add the block of a host."""
    row = get_object_or_404(LanHost, pk=pk)
    return change_page(request, partial(BlockHostForm, host=row), row.get_absolute_url())


@role_required(Role.ADMIN)
def host_unblock(request: HttpRequest, pk: int) -> HttpResponse:
    """Preview and lift the block of a host."""
    row = get_object_or_404(LanHost, pk=pk)
    return change_page(request, partial(UnblockHostForm, host=row), row.get_absolute_url())


def _reserve_query(row: LanHost, network: LanNetwork | None) -> str:
    """A host chooses its name, and that of a reservation is valid in the whole site."""
    if not (row.mac and network and network.has_dhcp and ":" not in row.main_addresses[0]):
        return ""
    name = row.name if network.zone == TRUSTED else ""
    return urlencode(
        {"mac": row.mac, "address": row.main_addresses[0], "name": name, "back": row.get_absolute_url()}
    )


def _zone_of(request: HttpRequest) -> tzinfo:
    try:
        return ZoneInfo(request.COOKIES.get("time_zone", "UTC"))
    except (KeyError, ValueError, OSError):
        return UTC


def _usage_panel(row: LanHost, zone: tzinfo) -> SitePanel:
    days: dict[str, list[dict[str, float]]] = {}
    for hour in reversed(host_usage(row)):
        days.setdefault(f"{datetime.fromtimestamp(hour['at_s'], zone):%Y-%m-%d}", []).append(hour)
    rows = []
    for day, hours in days.items():
        peak = max(hours, key=lambda each: each["down_bytes"] + each["up_bytes"])
        query = urlencode(
            {"since": int(peak["at_s"]), "until": int(peak["at_s"]) + 3600, "address": row.main_addresses},
            doseq=True,
        )
        sizes = (size_text(int(sum(each[name] for each in hours))) for name in ("down_bytes", "up_bytes"))
        most = size_text(int(peak["down_bytes"] + peak["up_bytes"]))
        text = f"{datetime.fromtimestamp(peak['at_s'], zone):%H:%M}, {most}"
        rows.append(
            [Cell(day), *map(Cell, sizes), Cell(text, f"/sites/{row.gateway.site_id}/history/?{query}")]
        )
    return SitePanel(
        "Usage",
        (f"Day ({zone})", "Download", "Upload", "Busiest hour"),
        rows,
        "No traffic over the WAN was recorded.",
    )
