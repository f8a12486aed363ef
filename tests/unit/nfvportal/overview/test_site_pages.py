"""The list of sites and a site's page, also for site-restricted users."""

import re
from collections.abc import Callable

import pytest
from django.core.cache import cache
from django.test import Client

from nfvportal.plugins import SitePart
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview import timeline_parts
from nfvportal.portal.overview.site_tabs import tab_url
from tests.support.alarms import alarm_make
from tests.support.nights import links_make, night_make, sites_make
from tests.support.people import session_client
from tests.unit.nfvportal.overview.extra_app import FAULTS, HERE, text_of

pytestmark = pytest.mark.django_db


def listed(client: Client, **query: str) -> list[str]:
    return re.findall(r'<a href="/sites/\d+/">([^<]+)</a>', text_of(client, "/sites/", **query))


def tabs_of(client: Client, site: Site) -> dict[str, str]:
    return {tab.title: url for tab, url in client.get(site.get_absolute_url()).context["tabs"]}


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
    page = text_of(client, tab_url(lyon.pk, "devices")) + text_of(client, tab_url(lyon.pk, "history"))
    assert f'<a href="{lyon.devices.get().get_absolute_url()}">lyon-gw</a>' in page
    assert f'<a href="{paris.get_absolute_url()}">Paris</a>' in page
    assert all(text in page for text in ("lyon-lte", "50 Mbit/s", "lyon-fiber is down", "lyon-fiber failed"))
    assert "nice-" not in page
    hub = text_of(client, tab_url(paris.pk, "devices"), find="nice")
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
    assert '<span class="state" data-state="up">spinning' in page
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
    page = " ".join(text_of(client, url) for url in tabs_of(client, nice).values())
    assert "lyon" not in page.lower()
    for url in set(re.findall(r'href="(/(?:sites|devices|events)/[^"#]*)', page)):
        assert client.get(url, follow=True).status_code == 200, url
    (problem,) = client.get(nice.get_absolute_url()).context["problems"]
    client.post(problem.button.url, problem.button.body, content_type="application/json")
    assert Alarm.objects.get(site_id=nice.pk).taken_by == "local"


def test_the_list_can_lead_to_a_tab_and_lets_administrators_add_a_site() -> None:
    (lyon,) = sites_make(1)
    viewer = session_client("viewer")
    assert f'href="/sites/{lyon.pk}/tools/"' in text_of(viewer, "/sites/", tab="tools")
    assert listed(viewer, tab="../x") == ["Lyon"]
    assert "Add a site" not in text_of(viewer, "/sites/")
    assert 'button-primary" href="/wan/sites/add/">Add a site' in text_of(session_client("admin"), "/sites/")


def test_parts_join_tabs_by_position_role_and_restriction(
    app_enable: Callable[..., None], restricted: Callable[[Site], Client]
) -> None:
    (lyon,) = sites_make(1)
    app_enable(
        site_parts=[
            SitePart("Cooling", HERE + "part", 650, by_site=False),
            SitePart("Heating", HERE + "part", 660, roles=["extra.heater"]),
            SitePart("Devices", HERE + "part", 600),
        ]
    )
    client = session_client("viewer")
    assert list(tabs_of(client, lyon))[-4:] == ["Devices", "Cooling", "Tools", "History"]
    page = text_of(client, tab_url(lyon.pk, "devices"))
    assert page.index("&lt;lyon&gt;") < page.index("Devices as a table")
    assert client.get(tab_url(lyon.pk, "heating"))["Location"] == lyon.get_absolute_url()
    assert client.get(tab_url(lyon.pk, "nothing")).status_code == 404
    assert restricted(lyon).get(tab_url(lyon.pk, "cooling")).status_code == 302


@pytest.mark.parametrize("function", FAULTS)
def test_a_failing_part_costs_only_itself_and_only_on_its_tab(
    app_enable: Callable[..., None], function: str
) -> None:
    (lyon,) = sites_make(1)
    app_enable(site_parts=[SitePart("Devices", function, 600)])
    client = session_client("viewer")
    page = text_of(client, tab_url(lyon.pk, "devices"))
    assert ("failed to report" in page, "lyon-gw" in page) == (True, True)
    assert "failed to report" not in text_of(client, lyon.get_absolute_url())


def test_the_tabs_of_a_plugin_follow_and_keep_their_fragments(app_enable: Callable[..., None]) -> None:
    (lyon,) = sites_make(1)
    app_enable(site_tabs=HERE + "tabs")
    client = session_client("viewer")
    fragments = client.get(lyon.get_absolute_url()).context["fragments"]
    assert list(tabs_of(client, lyon))[-3:] == ["History", "Fans", "Editor"]
    for name in ("fans", "edit"):
        assert "&lt;lyon&gt;" in text_of(client, fragments[name])


def test_former_pages_lead_to_their_tabs_with_their_query() -> None:
    (lyon,) = sites_make(1)
    client, base = session_client("viewer"), lyon.get_absolute_url()
    assert (
        client.get(f"{base}explain/?source=10.0.0.1")["Location"] == f"{base}tools/?source=10.0.0.1#explain"
    )


def test_the_summary_and_updates_do_not_compute_the_timeline(monkeypatch: pytest.MonkeyPatch) -> None:
    (lyon,) = sites_make(1)
    client, calls, compute = session_client("viewer"), [], timeline_parts.site_timeline
    monkeypatch.setattr(timeline_parts, "site_timeline", lambda *given: calls.append(1) or compute(*given))
    cache.clear()
    assert "Loading" in text_of(client, lyon.get_absolute_url())
    assert client.get(tab_url(lyon.pk, "history"), headers={"X-Fetched": "1"}).status_code == 200
    assert not calls
    for path in ("findings/", "findings/", ""):
        assert "no measurements to examine" in text_of(client, lyon.get_absolute_url() + path)
    assert len(calls) == 1
