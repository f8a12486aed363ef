"""The overview, the site pages and the search."""

from typing import Final

from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.urls import reverse
from django.views.decorators.gzip import gzip_page

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import Role, role_required, within_sites
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.config.changes.pages import object_page
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.dashboard import dashboard
from nfvportal.portal.overview.search import search_all
from nfvportal.portal.overview.site_page import site_response, visible_site
from nfvportal.portal.overview.site_status import BADGES, RANKS, site_statuses, state_counts
from nfvportal.portal.overview.site_tabs import SUMMARY, declared_tabs
from nfvportal.portal.web.pages.listing import MAX_FIND_CHARS, Choice, Column, listing_of

ADD_SITE: Final = "Add a site"
SITE_COLUMNS: Final = (
    Column("Site", "name", "label"),
    Column("State", "state", lambda site: RANKS[site.state]),
    Column("Devices", "devices", "device_count", is_number=True),
    Column("Agents online", "online", "online_count", is_number=True),
    Column("Alarms", "alarms", "alarm_count", is_number=True),
    Column("Tags"),
    Column("Details"),
)
SITE_CHOICES: Final = (Choice("State", "state", "state", {state: state for state in BADGES}),)


@gzip_page  # the map of a large network is hundreds of kB, and is fetched every few seconds
@role_required(Role.VIEWER)
def index(request: HttpRequest) -> HttpResponse:
    """Show the state of the whole network."""
    context = dashboard(request.user.get_username(), request.GET.get("layout", ""))
    return render(request, "overview/index.html", context)


@role_required(Role.VIEWER, by_site=True)
def sites(request: HttpRequest) -> HttpResponse:
    """List the sites, worst first."""
    alarms = open_alarms(request.user).only("kind", "words", "lasts", "site_id", "device_id")
    rows = site_statuses(within_sites(Site.objects.all(), request.user, "pk"), alarms)
    tags = Choice(
        "Tag", "tag", "tags", {tag: tag for tag in sorted({tag for row in rows for tag in row.tags})}
    )
    listing = listing_of(
        request, rows, SITE_COLUMNS, find_in=["name", "label", "detail"], choices=(*SITE_CHOICES, tags)
    )
    tab = request.GET.get("tab", "")
    tab_title = declared_tabs().get(tab, "") if tab != SUMMARY else ""
    context = {
        "listing": listing,
        "counts": state_counts(rows),
        "tab": tab if tab_title else "",
        "tab_title": tab_title,
        "add_url": _add_url(),
    }
    return render(request, "overview/sites.html", context)


def _add_url() -> str:
    """An app's form also sets up what the site needs, so it comes before the core's."""
    steps = (step.url for step in registry().first_steps if step.title == ADD_SITE)
    return next(steps, reverse("object-add", args=["sites"]))


@role_required(Role.VIEWER, by_site=True)
def site(request: HttpRequest, pk: int, tab: str = SUMMARY) -> HttpResponse:
    """Show a site's state, and one tab of what the core and the apps have there."""
    return site_response(request, visible_site(request.user, pk), tab)


@role_required(Role.ADMIN)
def site_edit(request: HttpRequest, pk: int) -> HttpResponse:
    """Change a site's names, position and tags."""
    return object_page(request, "sites", pk)


@role_required(Role.VIEWER, by_site=True)
def search(request: HttpRequest) -> HttpResponse:
    """Show what matches ``?q=``; ``?in=`` names the one category to search."""
    text = request.GET.get("q", "").replace("\0", "").strip()[:MAX_FIND_CHARS]
    only = request.GET.get("in", "")
    categories = search_all(request.user, text, only) if text else []
    context = {
        "text": text,
        "only": only,
        "categories": categories,
        "hit_count": sum(len(category.hits) for category in categories),
        "has_more": any(category.has_more for category in categories),
    }
    return render(request, "overview/search.html", context)
