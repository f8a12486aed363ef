"""Search across tasks, pages, objects, alarms and the manual. Every hit is a page that the user may open."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final

from django.db.models import F, Q
from django.db.models.functions import Length
from django.urls import reverse

from nfvportal.common.inputs.notations import canonical_address
from nfvportal.plugins import SearchHit
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, sites_of, within_sites
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.selectors import alarm_data, alarm_list
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.overview.contributions import contribution, expect
from nfvportal.portal.overview.site_page import link_url
from nfvportal.portal.web.manual.pages import manual_search

HITS_SHOWN: Final = 8
HITS_SHOWN_ALONE: Final = 100
# The shortest name that contains the text is the closest match.
CLOSEST_FIRST: Final = (Length("name"), "name")
# TABLE: category -> its function, like ``search`` in a manifest. The apps' categories follow, then the manual.
CATEGORIES: Final = {
    "Tasks": "nfvportal.portal.overview.search_tasks:search_tasks",
    "Pages": "nfvportal.portal.overview.search_tasks:search_pages",
    "Sites": f"{__name__}:search_sites",
    "Devices": f"{__name__}:search_devices",
    "Interfaces": f"{__name__}:search_interfaces",
    "Links": f"{__name__}:search_links",
    "Alarms": f"{__name__}:search_alarms",
}


@dataclass(frozen=True, slots=True)
class Category:
    """The hits of one kind; ``has_failed`` if its function did."""

    title: str
    hits: Sequence[SearchHit]
    has_more: bool
    has_failed: bool


def search_all(user: AnyUser, text: str, only: str = "") -> list[Category]:
    """Return the categories that have hits or failed.

    Args:
        only: the title of the one category to search, for more hits.
    """
    functions = [*CATEGORIES.items(), *registry().search.items(), ("Manual", f"{__name__}:search_manual")]
    limit = HITS_SHOWN_ALONE if only else HITS_SHOWN

    def read(result: Iterable[object]) -> list[SearchHit]:
        return [expect(SearchHit, hit) for hit in islice(result, limit + 1)]

    categories = []
    for title, function in functions:
        hits = contribution(function, user, text, limit + 1, read=read) if only in ("", title) else []
        if hits is None:
            categories.append(Category(title, (), has_more=False, has_failed=True))
        elif hits:
            categories.append(Category(title, hits[:limit], has_more=len(hits) > limit, has_failed=False))
    return categories


def _contains(text: str, *fields: str) -> Q:
    return Q(*((f"{field}__icontains", text) for field in fields), _connector=Q.OR)


def search_sites(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find sites by name or title."""
    rows = within_sites(Site.objects.filter(_contains(text, "name", "title")), user, "pk")
    return [
        SearchHit(str(site), site.get_absolute_url(), site.name if site.title else "")
        for site in rows.order_by(*CLOSEST_FIRST)[:limit]
    ]


def search_devices(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find devices by name, role or note."""
    rows = within_sites(Device.objects.filter(_contains(text, "name", "roles", "note")), user, "site")
    return [
        SearchHit(device.name, device.get_absolute_url(), f"{device.kind} at {device.site}")
        for device in rows.prefetch_related("site").order_by(*CLOSEST_FIRST)[:limit]
    ]


def search_interfaces(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find interfaces by name, ``device:name``, MAC address or IP address."""
    device, _, name = text.partition(":")
    text = canonical_address(text)
    matches = _contains(text, "name", "mac", "addresses")
    if name:
        matches |= Q(device__name__iexact=device, name__istartswith=name)
    rows = within_sites(Interface.objects.filter(matches), user, "device__site").prefetch_related("device")
    # 10.0.0.1 must come before 10.0.0.10 to 10.0.0.199.
    is_exact = Q(addresses__icontains=f'"{text}/')
    rows = rows.annotate(is_exact=is_exact).order_by("-is_exact", *CLOSEST_FIRST, "device_id")
    return [
        SearchHit(str(row), row.device.get_absolute_url(), ", ".join(filter(None, [*row.addresses, row.mac])))
        for row in rows[:limit]
    ]


def search_links(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find links by name or provider."""
    rows = Link.objects.filter(_contains(text, "name", "provider")).prefetch_related("a__device", "b__device")
    rows = within_sites(rows, user, "a__device__site", "b__device__site")
    allowed = sites_of(user)
    hits = []
    for link in rows.order_by(*CLOSEST_FIRST)[:limit]:
        end = link.a if allowed is None or link.a.device.site_id in allowed else link.b
        detail = ", ".join(filter(None, [f"{link.a} to {link.b}", link.provider]))
        hits.append(SearchHit(link.name, link_url(end.device.site_id, link.name), detail))
    return hits


def search_alarms(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find alarms by title, subject or message; open ones first."""
    kinds = [name for name, kind in KINDS.items() if text.lower() in kind.title.lower()]
    rows = alarm_list().filter(_contains(text, "subject", "words") | Q(kind__in=kinds))
    rows = within_sites(rows, user, "site_id", device="device_id")
    return [
        SearchHit(
            f"{alarm['title']}: {alarm['subject']}",
            # An alarm's own page may be closed to site-restricted users.
            alarm["page"] if alarm["page"] and sites_of(user) is None else reverse("alarms"),
            f"{alarm['state'].capitalize()}. {alarm['message']}",
        )
        for alarm in map(alarm_data, rows.order_by(F("closed_at").desc(nulls_first=True), "-id")[:limit])
    ]


def search_manual(user: AnyUser, text: str, limit: int) -> list[SearchHit]:
    """Find the pages of the manual that contain every word."""
    del user
    return [SearchHit(page.title, f"/manual/{page.path}", page.path) for page in manual_search(text)[:limit]]
