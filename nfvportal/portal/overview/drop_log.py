"""One log of what the firewalls and network functions of all apps have dropped at a site."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import urlencode

from django.http import HttpRequest

from nfvportal.plugins import Cell, Drop, SitePanel
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.inventory.site_networks import records_hosts
from nfvportal.portal.overview.contributions import contribution, expect

ENTRIES_SHOWN: Final = 50
COLUMNS: Final = ("Last", "Source", "Destination", "Service", "Packets", "Dropped by")
NOTE: Final = "A sample, up to a minute late. Drops by the firewall towards providers are not listed."


def site_part(request: HttpRequest, site: Site) -> Iterator[SitePanel]:
    """Yield the log of a whole site."""
    yield drop_log("Drop log", site, request.user)


def drop_log(title: str, site: Site, user: AnyUser, addresses: Sequence[str] = ()) -> SitePanel:
    """Return the newest entries; with ``addresses``, only those of that host."""
    results = {
        app.title: contribution(app.site_drops, site, user, addresses, read=_drops)
        for app in registry().apps.values()
        if app.site_drops
    }
    drops = sorted((each for own in results.values() for each in own or ()), key=lambda each: -each.at_s)
    shown = drops[:ENTRIES_SHOWN]
    hosts = _hosts(site, user, sorted({end for each in shown for end in (each.source, each.destination)}))
    rows = [
        [
            Cell("", at_s=each.at_s),
            hosts.get(each.source, Cell(each.source)),
            _destination(each, hosts),
            Cell(each.service),
            Cell(f"{each.packet_count:,}"),
            each.cause,
        ]
        for each in shown
    ]
    has_actions = any(each.website for each in shown) and has_role(user, Role.ADMIN)
    for row, each in zip(rows, shown, strict=True) if has_actions else ():
        row.append(_allow_link(site, each))
    is_recorded = bool(rows) or all(map(records_hosts, site.devices.only("roles")[:ENTRIES_SHOWN]))
    failed = ", ".join(name for name, own in results.items() if own is None)
    return SitePanel(
        title,
        (*COLUMNS, "Actions") if has_actions else COLUMNS,
        rows,
        "No dropped connections." if is_recorded else "Drops are logged only while usage is recorded.",
        note=f"The newest {ENTRIES_SHOWN}. {NOTE}" if len(shown) == ENTRIES_SHOWN else NOTE,
        warning=failed and f"{failed} failed to list its drops. See the web process's log.",
    )


def _destination(drop: Drop, hosts: Mapping[str, Cell]) -> Cell:
    if drop.website:
        return Cell(drop.website, detail=drop.destination)
    return hosts.get(drop.destination, Cell(drop.destination))


def _allow_link(site: Site, drop: Drop) -> Cell:
    page = next((app.allow_website for app in registry().apps.values() if app.allow_website), "")
    if not (page and drop.website):
        return Cell("")
    query = urlencode({"site": site.name, "website": drop.website, "source": drop.source})
    return Cell("Allow", f"{page}?{query}")


def _drops(result: Sequence[object]) -> list[Drop]:
    return [expect(Drop, each) for each in result]


def _hosts(site: Site, user: AnyUser, addresses: Sequence[str]) -> dict[str, Cell]:
    """Return the known hosts, each with its address below its name."""
    named: dict[str, Cell] = {}
    for app in registry().apps.values():
        if app.host_names and addresses:
            named |= contribution(app.host_names, site, user, addresses, read=dict) or {}
    return {
        address: replace(cell, detail="" if cell.text == address else address)
        for address, cell in named.items()
    }
