"""The timeline on a site's page: all of it on the tab History, and the recent findings on the summary."""

from collections import Counter
from collections.abc import Iterable, Iterator
from ipaddress import ip_address
from typing import Any, Final

from django.core.cache import cache
from django.http import HttpRequest

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins import SiteBlock, Track
from nfvportal.portal.accounts.access import AnyUser, role_of, sites_of
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.overview.site_blocks import PLOTLY_SCRIPT, PLOTLY_STYLE, is_refresh
from nfvportal.portal.overview.timeline import site_timeline
from nfvportal.portal.web.pages.time_range import DEFAULT, period_of

MAX_ADDRESSES: Final = 16
COLOUR_COUNT: Final = 5
DASHES: Final = ("solid", "dot", "dash")
FINDINGS_SHOWN: Final = 5
FINDINGS_KEPT_S: Final = 60


def addresses_of(texts: Iterable[str]) -> list[str]:
    """Return the addresses of the host that a question is about."""
    try:
        return [str(ip_address(text.partition("%")[0])) for text in texts if text][:MAX_ADDRESSES]
    except ValueError as error:
        raise InvalidInputError("address", "must be an IP address") from error


def timeline(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the findings, charts and events of a time range."""
    if is_refresh(request):
        return
    context: dict[str, Any] = {
        "manual_page": "timeline.md",
        "preset": "" if request.GET.get("since") else request.GET.get("range", DEFAULT),
    }
    try:
        context["addresses"] = addresses_of(request.GET.getlist("address"))
        shown = site_timeline(site, request.user, period_of(request.GET), context["addresses"])
        data = shown.as_json()
        tracks = list(zip(data["tracks"], map(_legend, shown.tracks), strict=True))
        context |= {"timeline": shown, "period": shown.period, "data": data, "tracks": tracks}
    except InvalidInputError as error:
        context |= {"error": error, "status_code": 400}
    scripts = (PLOTLY_SCRIPT, "js/overview/timeline_page.js")
    yield SiteBlock("overview/parts/timeline.html", context, scripts, ("css/timeline.css", PLOTLY_STYLE))


def _legend(track: Track) -> list[tuple[str, int, str]]:
    """Return name, colour and dash of each line that is drawn. Lines of one colour differ in their dashes."""
    legend = []
    used: Counter[int] = Counter()
    for at, series in enumerate(track.series):
        if series.points:
            colour = (at if series.colour is None else series.colour) % COLOUR_COUNT
            legend.append((series.name, colour, DASHES[(colour + used[colour]) % len(DASHES)]))
            used[colour] += 1
    return legend


def recent_findings(request: HttpRequest, site: Site) -> Iterator[SiteBlock]:
    """Yield the findings that are cached. The page fetches current ones, which take a whole timeline to compute."""
    context = {"recent": cache.get(_cache_key(site, request.user))}
    yield SiteBlock("overview/parts/recent_findings.html", context, styles=["css/timeline.css"])


def findings_compute(site: Site, user: AnyUser) -> dict[str, Any] | None:
    """Return the newest findings of the default range, which are at most ``FINDINGS_KEPT_S`` old."""

    def compute() -> dict[str, Any]:
        shown = site_timeline(site, user, period_of({}))
        newest = sorted(shown.findings, key=lambda each: -each.until_s)
        return {
            "findings": newest[:FINDINGS_SHOWN],
            "more_count": len(newest[FINDINGS_SHOWN:]),
            "has_tracks": bool(shown.tracks),
            "failed_apps": shown.failed_apps,
        }

    return cache.get_or_set(_cache_key(site, user), compute, FINDINGS_KEPT_S)


def _cache_key(site: Site, user: AnyUser) -> str:
    """Findings depend on the user's rights, which may change meanwhile."""
    return f"site-findings:{site.pk}:{user.pk}:{role_of(user)}:{hash(sites_of(user) or 0)}"
