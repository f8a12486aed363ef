"""The data of the topology map, which ``static/js/overview/map.js`` draws."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from nfvportal.plugins import MapLink
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.overview.contributions import contribution, expect
from nfvportal.portal.overview.map_layout import geographic_layout, schematic_layout
from nfvportal.portal.overview.site_page import link_url
from nfvportal.portal.overview.site_status import BADGES, SiteStatus

LINK_STATES: Final = frozenset(BADGES.values())
FEW_SITES: Final = 12  # a schematic of so few has space for the name of every link


@dataclass(frozen=True, slots=True)
class Topology:
    """The map.

    Args:
        data: for the script. Rows are lists, because keys would double its size. ``sites`` has id, label, state,
            number of devices, x and y; ``bundles`` has two site ids, and the name, state and URL of their links.
        has_coordinates: whether the geographic layout is possible.
        unlocated_count: how many sites the geographic layout lists below the others.
        failed_apps: the titles of the apps whose links are missing.
    """

    data: dict[str, Any]
    link_count: int
    has_coordinates: bool
    unlocated_count: int
    failed_apps: Sequence[str]


def topology_of(sites: Sequence[SiteStatus], layout: str = "") -> Topology:
    """Return the map of all sites. Three queries, and those of the apps.

    Args:
        layout: ``geographic`` or ``schematic``; otherwise geographic if most sites, and more than a few, have
            coordinates.
    """
    ids = {site.pk for site in sites}
    links, failed_apps = _app_links()
    links += _inventory_links({link.name for link in links})
    bundles: dict[tuple[int, int], list[tuple[str, str, str]]] = defaultdict(list)
    for link in links:
        a, b = sorted(link.site_ids)
        if a != b and a in ids and b in ids:
            bundles[a, b].append((link.name, link.state, link.url))
    located = {site.pk: site.coordinates for site in sites if site.coordinates}
    has_coordinates = len(set(located.values())) > 1
    is_geographic = has_coordinates and (
        layout == "geographic" or (layout != "schematic" and len(located) > max(len(ids) / 2, FEW_SITES))
    )
    spots = geographic_layout(ids, located) if is_geographic else schematic_layout(ids, bundles)
    data = {
        "is_geographic": is_geographic,
        "badges": BADGES,
        "sites": [
            (site.pk, site.label, site.state, site.device_count, *(round(at, 4) for at in spots[site.pk]))
            for site in sites
        ],
        "bundles": [(a, b, members) for (a, b), members in bundles.items()],
    }
    return Topology(
        data,
        link_count=sum(map(len, bundles.values())),
        has_coordinates=has_coordinates,
        unlocated_count=len(ids) - len(located) if is_geographic else 0,
        failed_apps=failed_apps,
    )


def _app_links() -> tuple[list[MapLink], list[str]]:
    links, failed = [], []
    for app in registry().apps.values():
        reported = contribution(app.map_links, read=_checked) if app.map_links else []
        if reported is None:
            failed.append(app.title)
        else:
            links += reported
    return links, failed


def _checked(result: Iterable[object]) -> list[MapLink]:
    links = [expect(MapLink, link) for link in result]
    for link in links:
        if link.state not in LINK_STATES or [type(end) for end in link.site_ids] != [int, int]:
            raise ValueError(f"{link} needs a known state and two site ids")
    return links


def _inventory_links(reported: set[str]) -> Iterator[MapLink]:
    """Yield the links between sites whose state no app reports.

    The tables are joined here, because PostgreSQL may join them in quadratic time right after a bulk import.
    """
    site_of = dict(Device.objects.order_by().values_list("pk", "site_id"))
    device_of = dict(Interface.objects.order_by().values_list("pk", "device_id"))
    for name, *ends in Link.objects.values_list("name", "a_id", "b_id"):
        if name not in reported:
            a, b = (site_of.get(device_of.get(end, 0), 0) for end in ends)
            if a != b:
                yield MapLink(name, (a, b), "idle", link_url(a, name))
