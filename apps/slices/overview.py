"""What ``slices`` shows on the overview, on site pages and in the search. Site-restricted users see no slices."""

from django.contrib.auth.models import User
from django.db.models import Q
from django.urls import reverse

from apps.slices.charts import rate_text
from apps.slices.selectors import slice_list, slice_statuses
from nfvportal.plugins.overview import Cell, Metric, SearchHit, SiteSection, Tile
from nfvportal.portal.accounts.access import sites_of
from nfvportal.portal.inventory.models import Site

STATUS_TEXTS = {
    "missed": "off target",
    "unknown": "without data",
    "met": "on target",
    "exceeded": "on target",
}


def tile() -> Tile:
    """Return the state of the worst slices."""
    statuses = slice_statuses(slice_list())
    if not statuses:
        return Tile("idle", "no slices")
    texts = [STATUS_TEXTS.get(each.key, each.key) for each in statuses]
    built = [each.slice for each in statuses if each.slice.is_built]
    metrics = (
        Metric("Active", f"{len(built)} of {len(statuses)}"),
        Metric("Guaranteed", rate_text(sum(row.guaranteed_bps for row in built))),
    )
    return Tile(statuses[0].state, f"{texts.count(texts[0])} {texts[0]}", metrics)


def site_slices(site: Site, user: User) -> SiteSection:
    """Return the slices that start or end at a site."""
    found = (
        slice_statuses(slice_list().filter(Q(source=site) | Q(destination=site)))
        if sites_of(user) is None
        else []
    )
    rows = [
        (
            Cell(each.slice.name, each.slice.get_absolute_url()),
            Cell(each.label, state=each.state),
            Cell(rate_text(each.slice.guaranteed_bps)),
        )
        for each in found[:20]
    ]
    return SiteSection("Slices", ("Slice", "State", "Guaranteed"), rows, len(found), reverse("slices"))


def search_slices(user: User, text: str, limit: int) -> list[SearchHit]:
    """Find slices by name or title."""
    rows = slice_list().filter(Q(name__icontains=text) | Q(title__icontains=text))[:limit]
    return [SearchHit(row.name, row.get_absolute_url(), row.title) for row in rows if sites_of(user) is None]
