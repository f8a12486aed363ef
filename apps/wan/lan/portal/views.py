"""The networks, DHCP, DNS and hosts of a site, on its tab LAN."""

import time
from collections.abc import Iterator
from typing import Final
from urllib.parse import urlencode

from django.http import HttpRequest

from apps.wan.history.portal.models import LanHost
from apps.wan.lan.engine.values import parse_range
from apps.wan.lan.portal.host_selectors import last_seen
from apps.wan.lan.portal.ipv6 import prefixes_panel
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.shared.portal.gateway_panels import GatewayPanels, gateway_panels, status_row
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.plugins import Cell, SitePanel
from nfvportal.portal.inventory.models import Site

MAX_ROWS: Final = 500
HOSTS_SHOWN: Final = 20
CHAIN_NOTE: Final = "A service chain at this site inspects the networks that its attachment point selects."


def networks(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the networks and their services."""
    return gateway_panels(
        request, site, _networks, prefixes_panel, _routes, _leases, _reserved, _dns, _time, _hosts
    )


def _networks(own: GatewayPanels) -> SitePanel:
    status, rows = own.status, []
    for row in status.networks:
        dhcp = " to ".join(parse_range("", row.dhcp_range, row.address)) if row.has_dhcp else "off"
        addresses = ", ".join(filter(None, (row.address, row.address6)))
        texts = (row.device, addresses, row.get_zone_display(), dhcp)
        rows.append(status_row(own.link(row.name, f"networks/{row.pk}/"), status.network(row), *texts))
    return SitePanel(
        "Networks",
        ("Network", "State", "Interface", "Gateway address", "Zone", "DHCP", "Details"),
        rows,
        note=CHAIN_NOTE if len({row.device for row in status.networks}) > 1 else "",
        empty="No networks. The gateway's own system configures its LAN.",
        warning=status.error and f"{own.gateway} reports: {status.error}",
        actions=own.actions(("Add network", "networks/add/")),
    )


def _routes(own: GatewayPanels) -> SitePanel:
    rows = [
        status_row(
            own.link(row.prefix, f"routes/{row.pk}/"),
            own.status.route(row),
            row.via,
            "yes" if row.is_offered else "no",
        )
        for row in own.gateway.static_routes.all()
    ]
    return SitePanel(
        "Static routes",
        ("Network", "State", "Router", "Offered to other sites", "Details"),
        rows,
        "None. A network behind a router of the LAN needs one.",
        actions=own.actions(("Add static route", "routes/add/")),
    )


def _time(own: GatewayPanels) -> SitePanel:
    rows = [status_row(Cell("NTP"), own.status.time_server())] if own.status.settings.serves_time else []
    return SitePanel(
        "Time",
        ("Service", "State", "Details"),
        rows,
        "The gateway serves no time.",
        actions=own.actions(("Edit time service", "settings/time/")),
    )


def _leases(own: GatewayPanels) -> SitePanel:
    status, reserved, rows = own.status, {row.mac for row in own.gateway.dhcp_reservations.all()}, []
    leases = status.leases()
    for lease in leases[:MAX_ROWS]:
        home = next((row for row in status.networks if containing(lease["address"], row.prefixes)), None)
        # A host chooses its name, and that of a reservation is valid in the whole site.
        network, name = home.name if home else "", lease["name"] if home and home.zone == TRUSTED else ""
        query = urlencode({"mac": lease["mac"], "address": lease["address"], "name": name})
        action = own.link("Reserve", f"reservations/add/?{query}") if network and own.can_edit else Cell("")
        left = _duration(lease["expires_at_s"] - time.time())
        texts = (lease["address"], lease["name"], lease["mac"], network, left)
        rows.append([*map(Cell, texts), Cell("reserved") if lease["mac"] in reserved else action])
    return SitePanel(
        "DHCP leases",
        ("Address", "Name", "MAC address", "Network", "Expires in", "Reservation"),
        rows,
        empty="No leases.",
        note=f"The first {MAX_ROWS} of {len(leases):,}; the API lists all." if len(leases) > MAX_ROWS else "",
        warning="" if status.is_online or not rows else "The gateway is offline, so this list may be stale.",
    )


def _reserved(own: GatewayPanels) -> SitePanel:
    served = {row.prefixes[0]: row.name for row in own.status.networks if row.has_dhcp}
    rows = [
        [
            own.link(row.address, f"reservations/{row.pk}/"),
            *map(
                Cell,
                (
                    row.name,
                    row.mac,
                    served.get(containing(row.address, served), "none, so it is inactive"),
                    row.ipv6_suffix,
                ),
            ),
        ]
        for row in own.gateway.dhcp_reservations.all()[:MAX_ROWS]
    ]
    actions = own.actions(("Add reservation", "reservations/add/"))
    return SitePanel(
        "DHCP reservations",
        ("Address", "Name", "MAC address", "Network", "IPv6 suffix"),
        rows,
        "No reservations.",
        actions=actions,
    )


def _dns(own: GatewayPanels) -> SitePanel:
    settings = own.status.settings
    resolver = (
        "off"
        if not settings.has_resolver
        else "on"
        if own.status.networks
        else "starts with the first network"
    )
    texts = (
        resolver,
        settings.domain,
        ", ".join(settings.name_servers) or "automatic",
        ", ".join(settings.forwarded_domains),
    )
    columns = ("Resolver", "Local domain", "Name servers", "Forwarded domains")
    return SitePanel(
        "DNS", columns, [list(map(Cell, texts))], actions=own.actions(("Edit DNS", "settings/dns/"))
    )


def _hosts(own: GatewayPanels) -> SitePanel:
    hosts = list(LanHost.objects.filter(gateway=own.gateway).order_by("-seen_at")[:HOSTS_SHOWN])
    rows = []
    for host in hosts:
        host.gateway = own.gateway
        name, seen = Cell(str(host), host.get_absolute_url()), Cell("", at_s=last_seen(host).timestamp())
        rows.append([name, Cell(", ".join(host.main_addresses)), Cell(host.mac), seen])
    return SitePanel(
        "Hosts",
        ("Host", "Addresses", "MAC address", "Last seen"),
        rows,
        "No hosts. Gateways report them while their site's usage is recorded.",
        note=f"The {HOSTS_SHOWN} that were seen last." if len(rows) == HOSTS_SHOWN else "",
        actions=[Cell("All hosts", f"/wan/lan-hosts/?site={own.gateway.site.name}")],
    )


def _duration(left_s: float) -> str:
    return f"{left_s / 3600:.0f} h" if left_s >= 7200 else f"{left_s / 60:.0f} min"
