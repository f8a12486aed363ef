"""A site's page: its state, and the parts of one tab."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, TypeVar
from urllib.parse import urlencode

from django.db.models import Q
from django.http import Http404, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render
from django.template.loader import render_to_string
from django.utils.text import slugify

from nfvportal.plugins import SiteBlock, SitePanel
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, within_sites
from nfvportal.portal.alarms.selectors import open_alarms
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.contributions import contribution
from nfvportal.portal.overview.problems import incidents_for, problem_of
from nfvportal.portal.overview.site_blocks import checked_panel, panel_block
from nfvportal.portal.overview.site_status import site_statuses
from nfvportal.portal.overview.site_tabs import (
    FOCUS,
    SUMMARY,
    declared_tabs,
    fragment_targets,
    tab_url,
    tabs_of,
)

T = TypeVar("T")
ALARMS_SHOWN: Final = 5


def visible_site(user: AnyUser, pk: int) -> Site:
    """Return a site that the user may see, or raise ``Http404``."""
    return get_object_or_404(within_sites(Site.objects.all(), user, "pk"), pk=pk)


def link_url(site_id: int, name: str) -> str:
    """Return where an inventory link is shown: in the list on the page of one of its sites."""
    return tab_url(site_id, "devices", "links", find=name)


def tab_redirect(
    request: HttpRequest, site_id: int, tab: str, anchor: str = "", *, focus: str = ""
) -> HttpResponse:
    """Redirect to a tab, with the request's query."""
    query = {**dict(request.GET.lists()), **({FOCUS: [focus]} if focus else {})}
    text = urlencode(query, doseq=True)
    return redirect(tab_url(site_id, tab) + (text and f"?{text}") + (anchor and f"#{anchor}"))


class _Content:
    """The HTML of a tab's blocks, and the static files that they need."""

    def __init__(self, request: HttpRequest, context: Mapping[str, Any]) -> None:
        self._request, self._context = request, context
        self._names = {"main", "failure", "verdict", "problems", "sections"}
        self.blocks: list[SiteBlock] = []
        self.html: list[str] = []

    def add(self, items: Iterable[object]) -> bool:
        """Add all panels and blocks of a part, or none if one of them fails."""
        blocks = [each if isinstance(each, SiteBlock) else self._block(checked_panel(each)) for each in items]
        self.html += [
            render_to_string(each.template, {**self._context, **each.context}, self._request)
            for each in blocks
        ]
        self.blocks += blocks
        return True

    def wish(self, name: str, default: T) -> T:
        """Return a value for the whole page from the first block that has it in its context."""
        return next((each.context[name] for each in self.blocks if name in each.context), default)

    def _block(self, panel: SitePanel) -> SiteBlock:
        name = slugify(panel.title) or "panel"
        if name in self._names:
            name = f"{name}-{len(self._names)}"
        self._names.add(name)
        return panel_block(name, panel)


def site_response(
    request: HttpRequest, site: Site, name: str, *, extra: Mapping[str, Any] | None = None, status: int = 200
) -> HttpResponse:
    """Return a tab of a site that the user may see; its summary, if only other sites have that tab.

    Args:
        extra: context for the tab's blocks, such as the error of a form that was sent to another address.
    """
    tabs, failed_apps = tabs_of(site, request.user)
    if name not in tabs:
        if name not in declared_tabs():
            raise Http404
        return redirect(site)
    tab, focus = tabs[name], request.GET.get(FOCUS, "")
    content = _Content(request, {"site": site, **(extra or {})})
    for owner, part in tab.parts:
        if not contribution(part.function, request, site, read=content.add) and owner not in failed_apps:
            failed_apps.append(owner)
    content.add(tab.panels)
    context = {
        **_state(site, request.user),
        "site": site,
        "tab": tab,
        "tabs": [(each, tab_url(site.pk, each.name, focus=focus)) for each in tabs.values()],
        "address": tab_url(site.pk, name, focus=focus) if request.method == "POST" else "",
        "fragments": fragment_targets(site, tabs) if name == SUMMARY else {},
        "crumbs": [("Sites", "/sites/")],
        "manual_page": content.wish("manual_page", "sites.md"),
        "failed_apps": failed_apps,
        "blocks": content.html,
        "scripts": dict.fromkeys(path for each in content.blocks for path in each.scripts),
        "styles": dict.fromkeys(path for each in content.blocks for path in each.styles),
    }
    return render(request, "overview/site.html", context, status=content.wish("status_code", status))


def _state(site: Site, user: AnyUser) -> dict[str, Any]:
    """Return what stands above the tabs."""
    device_ids = list(site.devices.values_list("pk", flat=True))
    about = Q(site_id=site.pk) | Q(device_id__in=device_ids) | Q(data__sites__contains=[site.pk])
    alarms = list(open_alarms(user).filter(about).defer("memory"))
    (status,) = site_statuses(Site.objects.filter(pk=site.pk), alarms)
    groups = incidents_for(user, alarms)[:ALARMS_SHOWN]
    shown = [alarm for group in groups for alarm in group]
    labels = {each.pk: str(each) for each in Site.objects.filter(pk__in=[alarm.site_id for alarm in shown])}
    return {
        "status": status,
        "problems": [problem_of(group, labels, user.get_username()) for group in groups],
        "more_alarms": len(alarms) - len(shown),
    }


def host_panels(site: Site, user: AnyUser, addresses: Sequence[str]) -> tuple[list[SitePanel], list[str]]:
    """Return the apps' panels about a host, and the titles of the apps that failed."""
    results = {
        app.title: contribution(app.host_panels, site, user, addresses, read=_panels)
        for app in registry().apps.values()
        if app.host_panels
    }
    failed = [title for title, own in results.items() if own is None]
    return [each for own in results.values() for each in own or ()], failed


def _panels(result: Any) -> list[SitePanel]:
    return list(map(checked_panel, result))
