"""What Settings lists: the configuration sections by topic, and the pages that administer the portal."""

from typing import Final, NamedTuple

from django.utils.text import capfirst

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, Role, has_role
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.section import Section

SETTINGS_URL: Final = "/config/objects/"


class Page(NamedTuple):
    """A page in Settings; the search also finds it by its ``keywords``."""

    title: str
    url: str
    description: str
    keywords: str = ""


USERS: Final = Page(
    "Users",
    f"{SETTINGS_URL}users/",
    "Accounts with their roles and site restrictions.",
    "permissions password",
)
NOTIFICATIONS: Final = Page(
    "Notifications",
    f"{SETTINGS_URL}recipients/",
    "Who receives alarms, by email, chat or webhook.",
    "recipients alerts",
)
FILES: Final = Page(
    "Configuration files", "/config/", "Export the configuration, or preview and apply a file.", "YAML import"
)
NETBOX: Final = Page("NetBox", "/config/netbox/", "Import sites, devices and links from NetBox.", "sources")
AUDIT: Final = Page("Audit log", "/audit/", "Who did what, and when.", "history")
ADMIN: Final = Page("Admin", "/admin/", "Database tables, and CSV import and export of the inventory.")
# TABLE: heading -> its pages. They replace the lists of these sections.
ADMINISTRATION: Final = {
    "Users and access": (USERS, AUDIT),
    "Alarms and automation": (NOTIFICATIONS,),
    "Import and export": (FILES, NETBOX, ADMIN),
}
REPLACED_SECTIONS: Final = ("users", "recipients", "netbox_sources")
# Where a section's docstring is about its form in a file.
DESCRIPTIONS: Final = {
    "interfaces": "The ports of devices, with their addresses.",
    "links": "The lines between two interfaces.",
    "maintenance_windows": "Times at which alarms send no notifications.",
}

# Sections whose own page shows more than a list of their settings.
OWN_PAGES: Final = {"block_lists": "/lists/", "rule_groups": "/lists/groups/", "log_servers": "/log-servers/"}


def administration_pages(user: AnyUser) -> list[Page]:
    """Return the portal's own pages that a user may open."""
    if not has_role(user, Role.ADMIN):
        return []
    pages = [USERS, NOTIFICATIONS, FILES, NETBOX, AUDIT]
    return [*pages, ADMIN] if getattr(user, "is_staff", False) else pages


def section_title(section: Section) -> str:
    """Return what the objects of a section are called."""
    plural = f"{section.title}s" if section.title else section.rows().model._meta.verbose_name_plural
    return str(capfirst(plural))


def settings_groups(user: AnyUser) -> dict[str, list[Page]]:
    """Return the pages that a user may open, by heading. Apps that name the same heading share it."""
    allowed = administration_pages(user)
    groups = {title: [page for page in pages if page in allowed] for title, pages in ADMINISTRATION.items()}
    readable = {section.name: section for section in sections_for(user) if section.may_read(user)}
    for app in registry().manifests:
        headings = {name: title for title, names in app.config_groups.items() for name in names}
        for name in app.config_sections:
            if name in readable and name not in REPLACED_SECTIONS:
                groups.setdefault(headings.get(name, app.title), []).append(_page_of(readable[name]))
    return {title: pages for title, pages in groups.items() if pages}


def _page_of(section: Section) -> Page:
    first_line = (type(section).__doc__ or "").strip().partition("\n")[0].replace("``", "")
    title = section_title(section)
    if first_line.startswith(f"{title}: "):
        first_line = capfirst(first_line.removeprefix(f"{title}: "))
    description = DESCRIPTIONS.get(section.name, first_line)
    return Page(title, OWN_PAGES.get(section.name, f"{SETTINGS_URL}{section.name}/"), description)
