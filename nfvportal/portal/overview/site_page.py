"""What a site's page shows. A site-restricted user gets no link to a page outside their sites."""

from collections.abc import Iterable, Sequence
from datetime import timedelta
from functools import partial
from typing import Any, Final
from urllib.parse import urlencode

from django.db.models import Q
from django.http import HttpRequest
from django.utils import timezone

from nfvportal.plugins import Cell, SitePanel, SiteSection, SiteTab
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role, sites_of, within_sites
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.config.changes.selectors import change_lines, change_list, record_list
from nfvportal.portal.config.section import object_url
from nfvportal.portal.fleet.device_status import device_lines
from nfvportal.portal.inventory.models import Interface, Link, Site
from nfvportal.portal.overview.contributions import contribution, expect
from nfvportal.portal.overview.event_log import event_log, event_rows
from nfvportal.portal.overview.problems import problem_of
from nfvportal.portal.overview.site_status import site_statuses
from nfvportal.portal.web.pages.listing import Column, listing_of

ROWS_SHOWN: Final = 20
CHANGES_SHOWN: Final = 10
ALARMS_SHOWN: Final = 5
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


def link_url(site_id: int, name: str) -> str:
    """Return where an inventory link is shown: in the list on the page of one of its sites."""
    return f"{Site(pk=site_id).get_absolute_url()}?{urlencode({'find': name})}#links"


def site_page(request: HttpRequest, site: Site) -> dict[str, Any]:
    """Return the template context of a site that the user may see."""
    user = request.user
    devices = list(site.devices.defer("capabilities", "note"))
    device_ids = [device.pk for device in devices]
    about = Q(site_id=site.pk) | Q(device_id__in=device_ids) | Q(data__sites__contains=[site.pk])
    alarms = list(open_alarms(user).filter(about).defer("memory"))
    (status,) = site_statuses(Site.objects.filter(pk=site.pk), alarms)
    shown_alarms = alarms[:ALARMS_SHOWN]
    alarm_sites = Site.objects.filter(pk__in=[alarm.site_id for alarm in shown_alarms])
    labels = {each.pk: str(each) for each in alarm_sites}
    sections, tabs, failed_apps = _app_parts(site, user)
    ends = Interface.objects.filter(device__in=device_ids).values("pk")
    links = Link.objects.filter(Q(a__in=ends) | Q(b__in=ends)).prefetch_related(
        "a__device__site", "b__device__site"
    )
    listing = listing_of(request, links, LINK_COLUMNS, find_in=["name", "provider"])
    events = within_sites(event_log(site=site, since=timezone.now() - EVENTS_PAST), user, device="device_id")
    records = record_list(user, site=site.name)
    return {
        "changes": change_lines(list(change_list(records)[:CHANGES_SHOWN]), records, user),
        "site": site,
        "status": status,
        "problems": [problem_of([alarm], labels, user.get_username()) for alarm in shown_alarms],
        "more_alarms": len(alarms) - len(shown_alarms),
        "devices": device_lines(devices)[:ROWS_SHOWN],
        "sections": sections,
        "tabs": tabs,
        "failed_apps": failed_apps,
        "listing": listing,
        "link_rows": [_link_row(link, site, user) for link in listing.page],
        "events": event_rows(list(events.order_by("-at", "-id")[:ROWS_SHOWN])),
    }


def _app_parts(site: Site, user: AnyUser) -> tuple[list[dict[str, Any]], list[dict[str, Any]], list[str]]:
    """Return the apps' sections that have rows, their tabs, and the titles of the apps whose function failed."""
    sections, tabs, failed = [], [], []
    for app in registry().apps.values():
        results = [contribution(function, site, user, read=_section) for function in app.site_sections]
        sections += [result for result in results if result and result["section"].total]
        own_tabs = contribution(app.site_tabs, site, user, read=_tabs) if app.site_tabs else []
        tabs += own_tabs or []
        if None in results or own_tabs is None:
            failed.append(app.title)
    return sections, tabs, failed


def host_panels(site: Site, user: AnyUser, addresses: Sequence[str]) -> tuple[list[Any], list[str]]:
    """Return the apps' panels about a host, as ``labelled_panels``, and the titles of the apps that failed."""
    results = {
        app.title: contribution(app.host_panels, site, user, addresses, read=labelled_panels)
        for app in registry().apps.values()
        if app.host_panels
    }
    failed = [title for title, own in results.items() if own is None]
    return [each for own in results.values() for each in own or ()], failed


def _section(result: object) -> dict[str, Any]:
    section = expect(SiteSection, result)
    return {"section": section, "rows": _labelled(section.columns, section.rows[:ROWS_SHOWN])}


def _tabs(result: Any) -> list[dict[str, Any]]:
    return [
        {
            "tab": expect(SiteTab, tab),
            "panels": labelled_panels(tab.panels),
        }
        for tab in result
    ]


def labelled_panels(panels: Iterable[Any]) -> list[tuple[SitePanel, list[list[tuple[str, Cell]]]]]:
    """Return panels as ``overview/parts/site_tab.html`` reads them. Raises ``TypeError`` for anything else."""
    return [(expect(SitePanel, panel), _labelled(panel.columns, panel.rows)) for panel in panels]


def _labelled(columns: Sequence[str], rows: Iterable[Iterable[object]]) -> list[list[tuple[str, Cell]]]:
    return [list(zip(columns, map(partial(expect, Cell), row), strict=True)) for row in rows]


def _link_row(link: Link, site: Site, user: AnyUser) -> list[tuple[str, Cell]]:
    near, far = (link.a, link.b) if link.a.device.site_id == site.pk else (link.b, link.a)
    allowed = sites_of(user)
    is_visible = allowed is None or far.device.site_id in allowed
    far_site = far.device.site
    cells = (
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
    return [(column.title, cell) for column, cell in zip(LINK_COLUMNS, cells, strict=True)]


def _bandwidth(rate_bps: int) -> str:
    """Return a rate with its unit.

    >>> _bandwidth(2_500_000), _bandwidth(10**10), _bandwidth(64_000)
    ('2.5 Mbit/s', '10 Gbit/s', '64 kbit/s')
    """
    size, prefix = (1e9, "G") if rate_bps >= 1e9 else (1e6, "M") if rate_bps >= 1e6 else (1e3, "k")
    return f"{rate_bps / size:g} {prefix}bit/s"
