"""The core's tables on a site's page. A site-restricted user gets no link to a page outside their sites."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import timedelta
from operator import itemgetter
from typing import Final
from urllib.parse import urlencode

from django.db.models import Q
from django.http import HttpRequest
from django.utils import timezone

from nfvportal.plugins import Cell, SiteBlock, SitePanel, SiteSection
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role, sites_of, within_sites
from nfvportal.portal.config.changes.selectors import change_lines, change_list, record_list
from nfvportal.portal.config.section import object_url
from nfvportal.portal.fleet.device_status import device_lines
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.overview.contributions import contribution, expect
from nfvportal.portal.overview.event_log import event_log, event_rows
from nfvportal.portal.overview.site_blocks import checked_panel, table_block
from nfvportal.portal.web.pages.listing import Column, listing_of
from nfvportal.portal.web.pages.tables import Badge, Table, panel_table

ROWS_SHOWN: Final = 20
CHANGES_SHOWN: Final = 10
EVENTS_PAST: Final = timedelta(days=7)
LINK_COLUMNS: Final = (
    Column("Link", "name", "name"),
    Column("Kind", "kind", "kind"),
    Column("Local end"),
    Column("Remote end"),
    Column("Remote site"),
    Column("Provider", "provider", "provider"),
    Column("Bandwidth", "bandwidth", "capacity_bps"),
)


def sections(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the apps' ``site_sections`` that have rows."""
    found: list[SiteSection] = []
    failed = []
    for app in registry().apps.values():
        results = [contribution(each, site, request.user, read=_section) for each in app.site_sections]
        found += [result for result in results if result and result.total]
        if None in results:
            failed.append(app.title)
    tables = [
        (each, panel_table(f"section-{at}", SitePanel(each.title, each.columns, each.rows[:ROWS_SHOWN])))
        for at, each in enumerate(found)
    ]
    yield SiteBlock("overview/parts/site_sections.html", {"sections": tables, "failed_apps": failed})


def devices(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield a site's devices, worst first."""
    lines = device_lines(list(site.devices.defer("capabilities", "note")))
    columns = (
        Column("Device", cell=lambda line: Cell(line.device.name, line.device.get_absolute_url())),
        Column("State", cell=lambda line: Badge(line.chip, line.name)),
        Column("Kind", cell=lambda line: line.device.kind),
        Column("Roles", cell=lambda line: _roles(line.device)),
    )
    table = Table("devices", "Devices as a table", columns, lines[:ROWS_SHOWN], "No devices at this site.")
    show_all = Cell(f"Show all {len(lines):,}", f"/devices/?{urlencode({'find': site.name})}")
    yield table_block("site-devices", "Devices", table, actions=[show_all] if len(lines) > ROWS_SHOWN else [])


def links(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield a page of the inventory's links that end at a site."""
    ends = Interface.objects.filter(device__site=site).values("pk")
    rows = Link.objects.filter(Q(a__in=ends) | Q(b__in=ends))
    rows = rows.prefetch_related("a__device__site", "b__device__site")
    listing = listing_of(request, rows, LINK_COLUMNS, find_in=["name", "provider"])
    listing.page.object_list = [_link_row(link, site, request.user) for link in listing.page]
    columns = [replace(column, cell=itemgetter(at)) for at, column in enumerate(LINK_COLUMNS)]
    table = Table("link-rows", "Links as a table", columns, listing, "No links at this site.")
    yield SiteBlock("overview/parts/site_links.html", {"listing": listing, "table": table})


def changes(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the latest changes of a site's configuration."""
    records = record_list(request.user, site=site.name)
    lines = change_lines(list(change_list(records)[:CHANGES_SHOWN]), records, request.user)
    yield SiteBlock("overview/parts/site_changes.html", {"changes": lines})


def events(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield a site's latest events."""
    recent = event_log(site=site, since=timezone.now() - EVENTS_PAST)
    rows = within_sites(recent, request.user, device="device_id").order_by("-at", "-id")[:ROWS_SHOWN]
    yield SiteBlock("overview/parts/site_events.html", {"events": event_rows(list(rows))})


def _section(result: object) -> SiteSection:
    section = expect(SiteSection, result)
    checked_panel(SitePanel(section.title, section.columns, section.rows[:ROWS_SHOWN]))
    return section


def _roles(device: Device) -> str:
    roles = ", ".join(device.all_roles)
    if not device.standby_for_id:
        return roles
    return f"{roles} (standby, now active)" if device.has_taken_over else f"{roles} (standby)"


def _link_row(link: Link, site: Site, user: AnyUser) -> Sequence[Cell]:
    near, far = (link.a, link.b) if link.a.device.site_id == site.pk else (link.b, link.a)
    allowed = sites_of(user)
    is_visible = allowed is None or far.device.site_id in allowed
    far_site = far.device.site
    return (
        Cell(link.name, object_url("links", link.pk) if has_role(user, Role.ADMIN) else ""),
        Cell(link.kind),
        Cell(str(near), near.device.get_absolute_url()),
        Cell(str(far), far.device.get_absolute_url() if is_visible else ""),
        Cell("")
        if far_site == site
        else Cell(str(far_site), far_site.get_absolute_url() if is_visible else ""),
        Cell(link.provider),
        Cell(_bandwidth(link.capacity_bps)),
    )


def _bandwidth(rate_bps: int) -> str:
    """Return a rate with its unit.

    >>> _bandwidth(2_500_000), _bandwidth(10**10), _bandwidth(64_000)
    ('2.5 Mbit/s', '10 Gbit/s', '64 kbit/s')
    """
    size, prefix = (1e9, "G") if rate_bps >= 1e9 else (1e6, "M") if rate_bps >= 1e6 else (1e3, "k")
    return f"{rate_bps / size:g} {prefix}bit/s"
