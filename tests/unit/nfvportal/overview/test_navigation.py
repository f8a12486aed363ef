"""The menu, the breadcrumbs, Settings, and the search for tasks."""

import re
from collections.abc import Callable
from html import unescape

import pytest
from django.contrib.auth.models import User
from django.template import RequestContext, Template
from django.test import Client, RequestFactory

from nfvportal.plugins import NavItem
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.config.changes.settings_area import OWN_PAGES, REPLACED_SECTIONS
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.navigation.menu import branches, menu_of
from nfvportal.portal.overview.search_tasks import search_pages, search_tasks
from tests.support.nights import sites_make
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
EVERY = 1000


def part(page: str, label: str) -> str:
    return page.partition(f'aria-label="{label}">')[2].partition("</nav>")[0]


def crumbs_in(page: str) -> list[str]:
    items = re.findall(r"<li.*?</li>", part(page, "Breadcrumbs"), re.DOTALL)
    return [unescape(re.sub(r"<[^>]+>", "", item)) for item in items]


def current_in(page: str) -> list[str]:
    return re.findall(r'<a href="([^"]+)"[^>]* aria-current=', part(page, "Main"))


def test_the_menu_has_groups_and_shows_the_sub_pages_of_the_current_app() -> None:
    client = session_client("viewer")
    page = client.get("/mptcp/sensors/").text
    menu = part(page, "Main")
    assert re.findall(r"<p [^>]+>(\w+)</p>", menu) == ["Monitoring", "Network", "Apps", "Operations"]
    assert all(f">{entry.title}</a>" in menu for entry in registry().navigation)
    assert ">Collectors</a>" in menu
    assert ">NF types</a>" not in menu
    assert current_in(page) == ["/mptcp/sensors/"]
    assert set(re.findall(r'data-go="(.)"', page)) == set("olsiwcmrnujxdfh")


def test_a_plugin_has_its_entry_and_its_shortcut(monkeypatch: pytest.MonkeyPatch) -> None:
    entry = NavItem("<Fans>", "/fans/", key="z")
    monkeypatch.setattr(registry(), "navigation", [*registry().navigation, entry])
    page = session_client("viewer").get("/tokens/").text
    assert '<a href="/fans/" data-go="z">&lt;Fans&gt;</a>' in part(page, "Main")
    assert "<kbd>z</kbd></dt><dd>go to &lt;Fans&gt;" in page


@pytest.mark.slow
def test_breadcrumbs_follow_the_menu_and_the_path() -> None:
    site = sites_make(1)[0]
    device = site.devices.get()
    client = session_client("admin")
    above = {
        "/": [],
        "/tokens/": ["Home"],
        "/nowhere/": ["Home"],
        "/config/changes/": ["Home"],
        "/alarms/silences/": ["Home", "Alarms"],
        "/mptcp/sensors/add/": ["Home", "MPTCP", "Sensors"],
        "/chains/suricata/rule-sets/add/": ["Home", "Chains", "Rule sets"],
        "/audit/": ["Home", "Settings"],
        "/config/objects/links/add/": ["Home", "Settings", "Links"],
        f"/sites/{site.pk}/": ["Home", "Sites"],
        f"/sites/{site.pk}/edit/": ["Home", "Sites", "Lyon"],
        f"/config/objects/links/add/?back=/sites/{site.pk}/wan/": ["Home", "Sites", "Lyon"],
        f"/config/objects/devices/{device.pk}/": ["Home", "Devices", device.name],
    }
    for path, expected in above.items():
        page = client.get(path).text
        title = unescape(page.partition("<title>")[2].partition(" · nfvportal")[0])
        assert crumbs_in(page) == [*expected, title], path


def test_a_view_names_further_ancestors() -> None:
    request = RequestFactory().get("/wan/anything/")
    request.user = user_make("vera", "viewer")
    template = Template('{% extends "base.html" %}{% block title %}{{ name }}{% endblock %}')
    page = template.render(RequestContext(request, {"crumbs": [("<b>", "/sites/7/#lan")], "name": "<i> & x"}))
    assert crumbs_in(page) == ["Home", "Sites", "<b>", "<i> & x"]
    assert current_in(page) == ["/sites/"]


def test_breadcrumbs_name_no_site_of_others(restricted: Callable[[Site], Client]) -> None:
    lyon, other = sites_make(2)
    client = restricted(other)
    for path in (f"/sites/{lyon.pk}/edit/", f"/devices/{lyon.devices.get().pk}/replace/"):
        assert "lyon" not in client.get(path).text.lower()
    assert client.get(f"/sites/{'9' * 40}/nothing/").status_code == 404


def test_settings_explain_every_section_and_hold_the_administration() -> None:
    response = session_client("admin", is_staff=True).get("/config/objects/")
    groups = response.context["groups"]
    pages = [page for listed in groups.values() for page in listed]
    assert all(page.description for page in pages)
    sections = set(registry().config_sections) - set(REPLACED_SECTIONS)
    assert {page.url for page in pages} >= {
        OWN_PAGES.get(name, f"/config/objects/{name}/") for name in sections
    }
    titles = {page.title for page in pages}
    assert titles >= {"Users", "Notifications", "Configuration files", "NetBox", "Audit log", "Admin"}
    security = {page.url.split("/")[-2] for page in groups["Firewall and security"]}
    assert security >= {"wan.zone_policies", "chains.rule_sets", "lists"}
    account = response.text.partition('class="user-menu"')[2].partition("</details>")[0]
    assert re.findall(r'href="([^"]+)"', account) == ["/second-factor/", "/wan/my-devices/", "/tokens/"]


def test_apps_group_only_their_own_sections() -> None:
    for app in registry().manifests:
        assert {name for names in app.config_groups.values() for name in names} <= set(app.config_sections)


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("block a website for guests", "/chains/tasks/block-websites/"),
        ("filter URL", "/chains/tasks/block-websites/"),
        ("How do I block domains?", "/chains/tasks/block-websites/"),
        ("IPS", "/chains/tasks/intrusion-prevention/"),
        ("suricata", "/chains/tasks/intrusion-prevention/"),
        ("ping", "/sites/?tab=tools"),
        ("port forwarding", "/sites/?tab=security"),
        ("vla", "/sites/?tab=lan"),
        ("2fa", "/second-factor/"),
    ],
)
def test_tasks_are_found_by_words_in_any_order(text: str, url: str) -> None:
    tasks = session_client("admin").get("/search/", {"q": text}).context["categories"][0]
    assert (tasks.title, tasks.hits[0].url) == ("Tasks", url)


def test_the_search_offers_only_what_the_user_may_do() -> None:
    viewer, admin = user_make("vera", "viewer"), user_make("ada", "admin")
    assert search_tasks(viewer, "block websites", EVERY) == []
    assert search_pages(viewer, "audit", EVERY) == []
    assert [hit.url for hit in search_pages(admin, "log audit", EVERY)] == ["/audit/", "/log-servers/"]
    assert [hit.url for hit in search_pages(viewer, "placement", EVERY)] == ["/chains/placement/"]
    assert search_tasks(admin, "the", EVERY) == []


@pytest.mark.slow
@pytest.mark.parametrize("is_restricted", [False, True])
@pytest.mark.parametrize("role", ["viewer", "operator", "admin"])
@pytest.mark.long(unless=["operator"])
def test_every_entry_and_task_opens_for_those_who_are_offered_it(role: str, is_restricted: bool) -> None:
    site = sites_make(1)[0]
    client = session_client(role, name="one", is_superuser=role == "admin" and not is_restricted)
    if is_restricted:
        SiteLimit.objects.create(user=User.objects.get(username="one"), site=site)
    user = User.objects.get(username="one")
    urls = {branch[-1].url for branch in branches(menu_of(user))}
    urls |= {hit.url for hit in search_pages(user, "settings", EVERY)}
    for app in registry().manifests:
        urls |= {hit.url for task in app.tasks for hit in search_tasks(user, task.title, EVERY)}
    statuses = {url: client.get(url, follow=True).status_code for url in urls}
    assert {url: status for url, status in statuses.items() if status != 200} == {}
