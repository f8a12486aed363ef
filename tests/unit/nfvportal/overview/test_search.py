"""The search: what it finds, in which order, and for whom."""

from collections.abc import Callable

import pytest
from django.test import Client

from nfvportal.portal.inventory.models import Interface, Site
from tests.support.nights import links_make, night_make, pairs_make, sites_make
from tests.support.people import session_client
from tests.unit.nfvportal.overview.extra_app import FAULTS, HERE, text_of

pytestmark = pytest.mark.django_db


def found(client: Client, text: str, **query: str) -> dict[str, list[str]]:
    categories = client.get("/search/", {"q": text, **query}).context["categories"]
    assert not any(category.has_failed for category in categories)
    return {category.title: [hit.title for hit in category.hits] for category in categories}


@pytest.mark.slow
def test_each_kind_of_object_is_found() -> None:
    sites = sites_make(4)
    links_make(sites[2], sites)
    night_make(sites)
    Interface.objects.filter(device__name="nice-gw", name="lte").update(mac="02:00:00:aa:bb:cc")
    client = session_client("viewer")
    nice = found(client, " NICE ")
    assert (nice["Sites"], nice["Devices"], nice["Links"]) == (
        ["Nice"],
        ["nice-gw"],
        ["nice-lte", "nice-fiber"],
    )
    assert [title.rpartition(" ")[2] for title in nice["Alarms"]] == ["nice-fiber"]
    for text in ("10.1.0.2", "AA:BB", "nice-gw:lt"):
        assert found(client, text)["Interfaces"] == ["nice-gw:lte"]
    assert len(found(client, "nordlink")["Links"]) == 6
    page = text_of(client, "/search/", q="backup")
    assert 'href="/manual/upgrade.md"' in page


def test_the_exact_match_is_first_and_a_category_has_more() -> None:
    sites = sites_make(40)
    links_make(sites[0], sites[::-1])
    client = session_client("viewer")
    assert found(client, "10.0.0.1")["Interfaces"][0] == "branch-31-gw:fiber"
    assert found(client, "branch-2")["Sites"][:2] == ["Branch 2", "Branch 20"]
    assert "?q=branch&amp;in=Sites" in text_of(client, "/search/", q="branch")
    assert {title: len(hits) for title, hits in found(client, "branch", **{"in": "Sites"}).items()} == {
        "Sites": 32
    }


@pytest.mark.parametrize("text", ["%%", "_x_x", "\\q", "zz\0z", "<script>z", "z" * 5000])
def test_special_characters_are_text(text: str) -> None:
    sites_make(2)
    client = session_client("viewer")
    assert found(client, text) == {}
    page = text_of(client, "/search/", q=text)
    assert "No results" in page
    assert "<script>z" not in page


def test_an_app_adds_categories_and_a_failure_stays_in_its_own(app_enable: Callable[..., None]) -> None:
    sites_make(1)
    app_enable(search={**{name: name for name in FAULTS}, "Fans": HERE + "search"})
    page = text_of(session_client("viewer"), "/search/", q="lyon")
    assert page.count("This search failed") == len(FAULTS)
    assert "fan for lyon" in page
    assert "lyon-gw" in page


@pytest.mark.slow
def test_a_restricted_user_finds_only_what_they_can_open(restricted: Callable[[Site], Client]) -> None:
    sites = sites_make(4)
    pairs_make(links_make(sites[2], sites), down=set())
    night_make(sites)
    client = restricted(sites[1])
    assert found(client, "lyon").keys() <= {"Manual"}
    assert "Interfaces" not in found(client, "10.0.0.1")
    categories = client.get("/search/", {"q": "e"}).context["categories"]
    assert {"Sites", "Devices", "Interfaces", "Links", "Alarms", "Manual"} <= {
        each.title for each in categories
    }
    for url in {hit.url for each in categories for hit in each.hits[:2]}:
        assert client.get(url).status_code == 200, url
