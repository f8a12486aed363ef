"""The menu: its groups, and the entries that a user may open."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from nfvportal.plugins import NavItem
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.config.changes.settings_area import SETTINGS_URL, administration_pages

MONITORING: Final = (
    NavItem("Overview", "/", key="o"),
    NavItem("Alarms", "/alarms/", key="l", by_site=True),
    NavItem("Events", "/events/", by_site=True),
)
NETWORK: Final = (
    NavItem("Sites", "/sites/", key="s", by_site=True),
    NavItem("Devices", "/devices/", key="i", by_site=True),
)
OPERATIONS: Final = (
    NavItem("Automation", "/automation/", key="u"),
    NavItem("Jobs", "/jobs/", key="j"),
    NavItem("Changes", "/config/changes/", key="x", by_site=True),
)


class Group(NamedTuple):
    """A part of the menu; the last has no title."""

    title: str
    entries: Sequence[NavItem]


def menu_of(user: AnyUser) -> list[Group]:
    """Return the groups in which a user may open an entry. No query after ``role_of``."""
    pages = [NavItem(page.title, page.url, by_site=True) for page in administration_pages(user)]
    groups = [
        Group("Monitoring", MONITORING),
        Group("Network", NETWORK),
        Group("Apps", registry().navigation),
        Group("Operations", OPERATIONS),
        Group("", [NavItem("Settings", SETTINGS_URL, by_site=True, children=pages)]),
    ]
    return [Group(title, allowed) for title, entries in groups if (allowed := _allowed(entries, user))]


def _allowed(entries: Iterable[NavItem], user: AnyUser) -> list[NavItem]:
    return [
        replace(entry, children=_allowed(entry.children, user))
        for entry in entries
        if has_role(user, Role.VIEWER, by_site=entry.by_site)
    ]


def branches(menu: Iterable[Group]) -> Iterator[list[NavItem]]:
    """Yield each entry alone, and then with each of its sub-pages."""
    for group in menu:
        for entry in group.entries:
            yield [entry]
            yield from ([entry, child] for child in entry.children)


def branch_of(menu: Iterable[Group], path: str) -> list[NavItem]:
    """Return the entry, and its sub-page if any, whose address is the longest start of a path; else nothing."""
    matches = [branch for branch in branches(menu) if _covers(branch[-1].url, path)]
    return max(matches, key=lambda branch: (len(branch[-1].url), len(branch)), default=[])


def _covers(url: str, path: str) -> bool:
    return path == url or (url != "/" and path.startswith(url))
