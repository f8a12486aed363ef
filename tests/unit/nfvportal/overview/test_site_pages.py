"""The list of sites and a site's page, also for site-restricted users."""

import re
from collections.abc import Callable

import pytest
from django.test import Client

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Site
from tests.support.alarms import alarm_make
from tests.support.nights import links_make, night_make, sites_make
from tests.support.people import session_client
from tests.unit.nfvportal.overview.extra_app import FAULTS, HERE, text_of

pytestmark = pytest.mark.django_db


def listed(client: Client, **query: str) -> list[str]:
    return re.findall(r'<a href="/sites/\d+/">([^<]+)</a>', text_of(client, "/sites/", **query))


def test_the_list_is_worst_first_and_can_be_filtered_sorted_and_paged() -> None:
    client = session_client("viewer")
    assert "No sites yet" in text_of(client, "/sites/")
    night_make(sites_make(60))
    assert listed(client)[:5] == ["Lyon", "Branch 51", "Nice", "Paris", "Branch 0"]
    assert listed(client, state="degraded") == ["Nice", "Paris"]
    assert listed(client, find="nice-fiber") == ["Nice"]
    assert listed(client, sort="-name")[:2] == ["Pau", "Paris"]
    assert listed(client, sort="-alarms")[0] == "Lyon"
    assert (len(listed(client)), len(listed(client, page="2"))) == (50, 10)


def test_a_site_shows_its_own_devices_links_alarms_and_events() -> None:
    lyon, nice, paris, _ = sites = sites_make(4)
    links_make(paris, sites)
    night_make(sites, troubled=2)
    client = session_client("viewer")
    page = text_of(client, lyon.get_absolute_url())
    assert f'<a href="{lyon.devices.get().get_absolute_url()}">lyon-gw</a>' in page
    assert f'<a href="{paris.get_absolute_url()}">Paris</a>' in page
    assert all(text in page for text in ("lyon-lte", "50 Mbit/s", "lyon-fiber is down", "lyon-fiber failed"))
    assert "nice-" not in page
    hub = text_of(client, paris.get_absolute_url(), find="nice")
    assert ("nice-lte" in hub, "lyon-lte" in hub) == (True, False)
    assert client.get(f"/sites/{nice.pk + 100}/").status_code == 404


def test_an_alarm_about_a_link_shows_at_both_ends() -> None:
    lyon, nice, paris = sites = sites_make(3)
    alarm_make(site_id=lyon.pk, data={"sites": [lyon.pk, nice.pk]}, words="The cable is cut.")
    client = session_client("viewer")
    assert [site for site in sites if "cable is cut" not in text_of(client, site.get_absolute_url())] == [
        paris
    ]


def test_an_app_adds_a_section_where_it_has_rows(app_enable: Callable[..., None]) -> None:
    lyon, nice = sites_make(2)
    app_enable(site_sections=[*FAULTS, HERE + "section"])
    client = session_client("viewer")
    page = text_of(client, lyon.get_absolute_url())
    assert '<a href="/extra/1/">&lt;lyon&gt;</a>' in page
    assert 'data-label="State"><span class="state" data-state="up">spinning' in page
    assert page.count("failed to report on this site") == 1
    assert "Fans" not in text_of(client, nice.get_absolute_url())


def test_a_restricted_user_has_only_their_sites(restricted: Callable[[Site], Client]) -> None:
    lyon, nice, paris, _ = sites = sites_make(4)
    links_make(paris, sites)
    night_make(sites)
    client = restricted(nice)
    assert listed(client) == ["Nice"]
    assert "1 down" not in text_of(client, "/sites/")
    assert client.get(lyon.get_absolute_url()).status_code == 404
    page = text_of(client, nice.get_absolute_url())
    assert "lyon" not in page.lower()
    for url in set(re.findall(r'href="(/(?:sites|devices|events)/[^"#]*)', page)):
        assert client.get(url).status_code == 200, url
    (problem,) = client.get(nice.get_absolute_url()).context["problems"]
    client.post(problem.button.url, problem.button.body, content_type="application/json")
    assert Alarm.objects.get(site_id=nice.pk).taken_by == "local"
