"""Functions for the manifest of a test's app, and how tests read pages."""

from typing import Any

from django.db import connection
from django.test import Client

from nfvportal.plugins import Cell, Chart, MapLink, Metric, SearchHit, SitePanel, SiteSection, SiteTab, Tile
from nfvportal.portal.inventory.models import Site

HERE = f"{__name__}:"
FAULTS = [HERE + name for name in ("raises", "bad_query", "wrong_type", "missing")]


def text_of(client: Client, path: str = "/", **query: str) -> str:
    """Return a page with white space collapsed, as a browser does."""
    response = client.get(path, query)
    assert response.status_code == 200
    return " ".join(response.content.decode().split())


def tile() -> Tile:
    return Tile(
        "down", "2 <b>fans</b> down", [Metric("Fans", "7")], Chart("Speed", "rpm", [(0, 900), (5, 1200)])
    )


def map_links() -> list[MapLink]:
    lyon, nice = (Site.objects.get(name=name).pk for name in ("lyon", "nice"))
    return [
        MapLink("nice-fiber", (nice, lyon), "down", "/extra/1/"),
        MapLink("to a deleted site", (lyon, 10**9), "up", "/extra/2/"),
    ]


def section(site: Site, user: Any) -> SiteSection:
    rows = (
        [[Cell(f"<{site.name}>", "/extra/1/"), Cell("spinning", state="up")]] if site.name == "lyon" else []
    )
    return SiteSection("Fans", ["Fan", "State"], rows, len(rows), "/extra/")


def part(request: Any, site: Site) -> list[SitePanel]:
    return [SitePanel("Fans", ["Fan"], [[Cell(f"<{site.name}>")]])]


def tabs(site: Site, user: Any) -> list[SiteTab]:
    return [SiteTab("fans", "Fans", part(None, site)), SiteTab("edit", "Editor", part(None, site))]


def search(user: Any, text: str, limit: int) -> list[SearchHit]:
    return [SearchHit(f"fan for {text}", "/extra/1/")]


def raises(*arguments: Any) -> None:
    raise RuntimeError("a bug in the app")


def bad_query(*arguments: Any) -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT * FROM no_such_table")


def wrong_type(*arguments: Any) -> list[str]:
    return ["text"]
