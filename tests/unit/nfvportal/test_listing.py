"""Filtering, sorting and paging give the same rows for a queryset and for a list."""

import pytest
from django.template.loader import render_to_string
from django.test import RequestFactory

from nfvportal.portal.inventory.models import Site
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

COLUMNS = [Column("Name", "name", "name"), Column("Latitude", "north", "latitude"), Column("Note")]
TITLES = Choice("Title", "title", "title", {"Even": "Even", "Odd": "Odd"})


@pytest.fixture(params=["queryset", "list"])
def listing(request, db):
    Site.objects.bulk_create(
        Site(name=f"s{number}", title=("Even", "Odd")[number % 2], latitude=-number) for number in range(7)
    )
    rows = Site.objects.all() if request.param == "queryset" else list(Site.objects.all())
    return lambda query: listing_of(
        RequestFactory().get(f"/?{query}"),
        rows,
        COLUMNS,
        find_in=["name", "title"],
        choices=[TITLES],
        page_size=3,
    )


def test_the_query_string_chooses_the_rows(listing):
    for query, names in {
        "": "s0 s1 s2",
        "page=3": "s6",
        "page=99": "s6",
        "sort=north": "s6 s5 s4",
        "sort=-north&title=Odd": "s1 s3 s5",
        "find=EVEN+4": "s4",
        "find=%25": "",
        "find=%00&page=x&sort=title&title=None": "s0 s1 s2",
    }.items():
        assert " ".join(site.name for site in listing(query).page) == names, query


def test_links_keep_the_filter_and_sorting_starts_at_the_first_page(listing):
    shown = listing("find=s&sort=name&page=2")
    assert [heading.url for heading in shown.headings] == ["?find=s&sort=-name", "?find=s&sort=north", ""]
    assert (shown.previous_url, shown.next_url) == ("?find=s&sort=name&page=1", "?find=s&sort=name&page=3")
    assert "4\u20136 of 7" in render_to_string("parts/list_pager.html", {"listing": shown})
    assert "<b>" not in render_to_string("parts/list_filters.html", {"listing": listing("find=%22><b>")})
