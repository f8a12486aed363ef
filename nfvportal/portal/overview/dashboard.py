"""What the overview shows: the state of the network and of each app, open alarms, and the last 24 hours."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Any, Final, NamedTuple

from django.db.models import Count, Max, Q
from django.template.defaultfilters import pluralize
from django.utils import timezone
from django.utils.text import capfirst

from nfvportal.common.time_axis import SHORTEST, on_axis
from nfvportal.plugins import State
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_list, alarm_spans
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.words import names_line, shared_causes
from nfvportal.portal.overview.past import moments, together
from nfvportal.portal.overview.problems import incidents, problem_of
from nfvportal.portal.overview.shared_result import SharedResult
from nfvportal.portal.overview.site_status import SiteStatus, site_statuses, sites_summary, state_counts
from nfvportal.portal.overview.tiles import AppTile, app_tiles
from nfvportal.portal.overview.topology import topology_of
from nfvportal.portal.runtime.health.selectors import PartData, part_health

PAST: Final = timedelta(days=1)
PROBLEMS_SHOWN: Final = 20
SITES_SHOWN: Final = 5
DEVICE_PARTS: Final = ("agents", "lab")  # their state shows in that of the sites, not in the portal's
SHARED_FROM_SITES: Final = 100
MAP_UP_TO_SITES: Final = 1000  # a larger map costs more than the rest of the page, so it is drawn on request

_shared = SharedResult[dict[str, Any]]()


class Summary(NamedTuple):
    """The banner: a badge and a few sentences."""

    state: State
    status: str
    text: str


def dashboard(username: str, layout: str = "") -> dict[str, Any]:
    """Return the overview's template context. The number of queries does not depend on the size of the network.

    Args:
        layout: see ``topology_of``.
    """
    sites = Site.objects.aggregate(count=Count("pk"), last=Max("pk"))
    action = AuditEntry.objects.aggregate(last=Max("pk"))["last"]  # what a user has done shows at once
    if sites["count"] < SHARED_FROM_SITES:
        context = _for_all_users(layout)
    else:
        context = _shared.get((layout, action, *sites.values()), lambda: _for_all_users(layout))
    return context | {
        "problems": [problem_of(group, context["labels"], username) for group in context["groups"]]
    }


def _for_all_users(layout: str) -> dict[str, Any]:
    now = timezone.now()
    since = now - PAST
    recent = list(alarm_list().filter(Q(closed_at=None) | Q(closed_at__gte=since)).defer("memory"))
    # The sort is stable, so the newest stay first among equals.
    alarms = sorted(
        (alarm for alarm in recent if alarm.is_open),
        key=lambda alarm: (KINDS[alarm.kind].severity != "critical", not alarm.lasts, bool(alarm.taken_by)),
    )
    sites = site_statuses(Site.objects.all(), alarms)
    labels = {site.pk: site.label for site in sites}
    groups = incidents(alarms)
    spans = together([*alarm_spans(recent), *moments(since)], PAST.total_seconds() * SHORTEST / 100)
    tiles, parts = app_tiles(), part_health()
    faulty = [
        part for part in parts if part["state"] not in ("ok", "off") and part["name"] not in DEVICE_PARTS
    ]
    return {
        "summary": _summary(sites, alarms, tiles, faulty),
        "now": now,
        "tiles": [each for each in tiles if not each.is_unused],
        "unused": [each for each in tiles if each.is_unused],
        "topology": topology_of(sites, layout) if layout or len(sites) <= MAP_UP_TO_SITES else None,
        "alarm_count": len(alarms),
        "groups": groups[:PROBLEMS_SHOWN],
        "labels": labels,
        "more_alarms": sum(map(len, groups[PROBLEMS_SHOWN:])),
        "site_count": len(sites),
        "counts": state_counts(sites),
        "sites": sites[:SITES_SHOWN],
        "starters": [app for app in (*registry().apps.values(), registry().manifests[0]) if app.first_steps],
        "axis": on_axis(spans, since.timestamp(), now.timestamp()),
        "parts": parts,
        "faulty_parts": faulty,
    }


def _summary(
    sites: Sequence[SiteStatus], alarms: Sequence[Alarm], tiles: Sequence[AppTile], faulty: Sequence[PartData]
) -> Summary:
    critical = (alarm for alarm in alarms if KINDS[alarm.kind].severity == "critical")
    causes = shared_causes(critical, {site.pk: site.label for site in sites})
    sentences = [f"{capfirst(names_line(causes))}: " * bool(causes) + sites_summary(sites)]
    states = {site.badge for site in sites}
    for each in tiles:
        states.add(each.tile.state if each.tile else "degraded")
        if each.tile is None or each.tile.state in ("down", "degraded"):
            sentences.append(f"{each.app.title}: {each.tile.status if each.tile else 'status unavailable'}.")
    if alarms:
        states.add("down" if KINDS[alarms[0].kind].severity == "critical" else "degraded")
        sentences.append(f"{len(alarms):,} open alarm{pluralize(alarms)}.")
    if any(part["state"] == "down" for part in faulty):
        states.add("degraded")
        sentences.append("The portal is degraded; this data may be stale.")
    statuses: dict[State, str] = {
        "down": "critical",
        "degraded": "degraded",
        "up": "healthy",
        "unknown": "no data",
    }
    for state, status in statuses.items():
        if state in states:
            return Summary(state, status, " ".join(sentences))
    return Summary("idle", "not set up", " ".join(sentences))
