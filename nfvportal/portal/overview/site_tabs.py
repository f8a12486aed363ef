"""Which tabs a site's page has, and their addresses."""

from dataclasses import dataclass, field
from typing import Any, Final
from urllib.parse import urlencode

from django.utils.text import slugify

from nfvportal.plugins import SitePanel, SitePart, SiteTab
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, sites_of
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.contributions import contribution, expect
from nfvportal.portal.overview.site_blocks import checked_panel

SUMMARY: Final = "summary"
# The query parameter that names the object to show where a site has several. Links between tabs keep it.
FOCUS: Final = "focus"
_HERE: Final = "nfvportal.portal.overview"
CORE_PARTS: Final = (
    SitePart("Summary", f"{_HERE}.timeline_parts:recent_findings", 150),
    SitePart("Summary", f"{_HERE}.site_parts:sections", 160),
    SitePart("Security", f"{_HERE}.drop_log:site_part", 490),
    SitePart("Devices", f"{_HERE}.site_parts:devices", 610),
    SitePart("Devices", f"{_HERE}.site_parts:links", 690),
    SitePart("Tools", f"{_HERE}.explain.views:site_part", 790),
    SitePart("History", f"{_HERE}.timeline_parts:timeline", 810),
    SitePart("History", f"{_HERE}.site_parts:changes", 820),
    SitePart("History", f"{_HERE}.site_parts:events", 830),
)
# Other pages have these addresses below a site's.
TAKEN_NAMES: Final = frozenset({"", "edit", "remove", "explain", "findings"})


@dataclass(slots=True)
class Tab:
    """A tab. ``parts`` has each with its owner's title; ``panels`` and ``fragments`` are from ``site_tabs``."""

    name: str
    title: str
    parts: list[tuple[str, SitePart]] = field(default_factory=list)
    panels: list[SitePanel] = field(default_factory=list)
    fragments: list[str] = field(default_factory=list)


def tab_url(site_id: int, tab: str = SUMMARY, anchor: str = "", **query: Any) -> str:
    """Return the address of a tab. Empty values of ``query`` are left out.

    >>> tab_url(3), tab_url(3, "devices", "links", find="a b", sort="")
    ('/sites/3/', '/sites/3/devices/?find=a+b#links')
    """
    path = f"/sites/{site_id}/" if tab == SUMMARY else f"/sites/{site_id}/{tab}/"
    text = urlencode({name: value for name, value in query.items() if value}, doseq=True)
    return path + (text and f"?{text}") + (anchor and f"#{anchor}")


def declared_parts() -> list[tuple[str, SitePart]]:
    """Return the parts of the core and of all apps in their order, each with its owner's title."""
    parts = [("The portal", part) for part in CORE_PARTS]
    parts += [(app.title, part) for app in registry().apps.values() for part in app.site_parts]
    return sorted(parts, key=lambda each: each[1].position)


def declared_tabs() -> dict[str, str]:
    """Return name -> title of the tabs that a site may have."""
    return {_name(part.tab): part.tab for _, part in declared_parts()}


def tabs_of(site: Site, user: AnyUser) -> tuple[dict[str, Tab], list[str]]:
    """Return a site's tabs by name, and the titles of the apps whose ``site_tabs`` failed."""
    held = site.devices.order_by().values_list("roles", flat=True).distinct()
    roles = {role for each in held for role in each}
    tabs: dict[str, Tab] = {}
    for owner, part in declared_parts():
        if (part.by_site or sites_of(user) is None) and (not part.roles or roles.intersection(part.roles)):
            name = _name(part.tab)
            tabs.setdefault(name, Tab(name, part.tab)).parts.append((owner, part))
    failed = []
    for app in (each for each in registry().apps.values() if each.site_tabs):
        own = contribution(app.site_tabs, site, user, read=_checked)
        if own is None:
            failed.append(app.title)
        for given in own or ():
            name = _name(given.name)
            tab = tabs.setdefault(name, Tab(name, given.title))
            tab.panels.extend(given.panels)
            tab.fragments.append(given.name)
    return tabs, failed


def fragment_targets(site: Site, tabs: dict[str, Tab]) -> dict[str, str]:
    """Return the name of each plugin's tab -> its address. A plugin links to its tab by a fragment."""
    return {name: tab_url(site.pk, tab.name) for tab in tabs.values() for name in tab.fragments}


def _name(text: str) -> str:
    name = slugify(text)
    return f"app-{name or text.encode().hex()}" if name in TAKEN_NAMES else name


def _checked(result: Any) -> list[SiteTab]:
    tabs = [expect(SiteTab, each) for each in result]
    return [SiteTab(tab.name, tab.title, list(map(checked_panel, tab.panels))) for tab in tabs]
