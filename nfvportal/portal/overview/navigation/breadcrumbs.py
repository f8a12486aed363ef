"""Where a page is: its entry in the menu, and the pages above it."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from django.http import HttpRequest
from django.urls import is_valid_path

from nfvportal.plugins import NavItem
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, within_sites
from nfvportal.portal.config.changes.settings_area import section_title
from nfvportal.portal.config.section import section_named
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.navigation.menu import Group, branch_of

_SITE: Final = re.compile(r"/sites/([0-9]{1,18})/")
_SITE_TAB: Final = re.compile(r"^(/sites/[0-9]+/).+")
_DEVICE: Final = re.compile(r"/devices/([0-9]{1,18})/")
_SECTION: Final = re.compile(r"/config/objects/([^/]+)/")


class Crumb(NamedTuple):
    """A page above the current one."""

    text: str
    url: str


class Place(NamedTuple):
    """The menu's entry and sub-page that a page belongs to, and the pages above it, outermost first."""

    branch: Sequence[NavItem]
    crumbs: Sequence[Crumb]


def place_of(request: HttpRequest, menu: Sequence[Group], given: Sequence[Crumb], back: str) -> Place:
    """Locate a page. At most one query per object.

    Args:
        given: the ancestors that its view names. The first of them decides the menu's entry.
        back: where a form's Cancel leads. The form lies below that page if it is a site, a device or a sub-page
            of the same entry.
    """
    path, back = request.path, _path_of(back)
    branch = branch_of(menu, path)
    if not given and (owner := _object_crumb(request.user, _SITE_TAB.sub(r"\1", back))):
        given = [owner]
    if given:
        branch = branch_of(menu, _path_of(given[0].url)) or branch
    elif len(branch) == 1 and (around := branch_of(menu, back))[:1] == branch:
        branch = around
    crumbs = {entry.url: Crumb(entry.title, entry.url) for entry in branch}
    for crumb in given or _path_crumbs(request):
        crumbs.setdefault(crumb.url, crumb)
    return Place(branch, [crumb for crumb in crumbs.values() if crumb.url != path])


def _path_of(url: str) -> str:
    return re.split(r"[?#]", url, maxsplit=1)[0]


def _path_crumbs(request: HttpRequest) -> list[Crumb]:
    """An object that the path names is an ancestor if it has a page, as ``web`` has in ``/chains/web/rollout/``."""
    segments = request.path.strip("/").split("/")
    names = request.resolver_match.kwargs.values() if request.resolver_match else ()
    crumbs = []
    for length, segment in enumerate(segments[:-1], 1):
        url = f"/{'/'.join(segments[:length])}/"
        if crumb := _object_crumb(request.user, url) or _section_crumb(request.user, url):
            crumbs.append(crumb)
        elif segment in names and not _SECTION.fullmatch(url) and is_valid_path(url):
            crumbs.append(Crumb(segment, url))
    return crumbs


def _object_crumb(user: AnyUser, url: str) -> Crumb | None:
    """Name the site or the device at an address, if the user may see it."""
    if match := _SITE.fullmatch(url):
        site = within_sites(Site.objects.filter(pk=match[1]), user, "pk").first()
        return Crumb(str(site), url) if site else None
    if match := _DEVICE.fullmatch(url):
        device = within_sites(Device.objects.filter(pk=match[1]), user, "site").only("name").first()
        return Crumb(device.name, url) if device else None
    return None


def _section_crumb(user: AnyUser, url: str) -> Crumb | None:
    if (match := _SECTION.fullmatch(url)) and match[1] in registry().config_sections:
        section = section_named(match[1], user)
        return Crumb(section_title(section), url) if section.may_read(user) else None
    return None
