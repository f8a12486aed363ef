"""The availability report of a month, by site and by link."""

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple, cast

from apps.wan.events import ClassVolume, LinkReport, SiteReport
from apps.wan.history.engine.availability import Span, availability, length_s, overlap, without
from apps.wan.history.portal.downtime import Downtime, LinkPast
from apps.wan.history.portal.months import month_measurements
from apps.wan.history.portal.series import sql_rows
from apps.wan.pairs.portal.models import ClassMonth
from nfvportal.portal.accounts.access import AnyUser
from nfvportal.portal.base.bulk_sql import among
from nfvportal.portal.notices.models import Silence, is_among

_SITES_HEARD: Final = """
    SELECT site, sum(heard_count) * 60 AS heard_s FROM (
        SELECT site, max(heard_count) AS heard_count FROM unnest(%s::bigint[], %s::bigint[]) AS own (site, link)
        JOIN wan_linkhour ON wan_link_id = link AND hour >= %s AND hour < %s GROUP BY site, hour
    ) hours GROUP BY site
"""
# Failures count at once, and measurements within this time. Until the first one, there is no ratio to state.
MEASURED_WITHIN_S: Final = 300
_METRICS: Final = ("rtt_ms_avg", "rtt_ms_max", "loss_ratio", "rx_bytes", "tx_bytes", "busiest_bps")
_FLAWLESS: Final = {"down_s": 0, "maintenance_s": 0, "longest_s": 0.0, "failure_count": 0}


class Report(NamedTuple):
    """Each list has the least available first."""

    sites: list[SiteReport]
    links: list[LinkReport]


def month_report(user: AnyUser, since: datetime, until: datetime) -> Report:
    """Return the report of a user's sites, with links that were removed since. Failover tests do not count.

    A spare tunnel has no row: its line has one already.

    Complexity: a constant number of queries, and one for each maintenance window with a tag.
    """
    downtime = Downtime(user, since, until)
    measured = month_measurements(list(downtime.links), since, until)
    volumes = defaultdict[int, list[ClassVolume]](list)
    months = ClassMonth.objects.filter(month=since, link_number__in=among(downtime.links)).order_by("name")
    for number, name, rx_bytes, tx_bytes in months.values_list("link_number", "name", "rx_bytes", "tx_bytes"):
        volumes[number].append({"name": name, "rx_bytes": rx_bytes, "tx_bytes": tx_bytes})
    windows, heard_s = Silence.objects.during(since, until), _sites_heard_s(downtime, measured, since, until)
    sites = [_site_report(downtime, own[0], heard_s[pk], windows) for pk, own in downtime.by_site.items()]
    links = [
        _link_report(downtime, link, measured[number], windows, volumes[number])
        for number, link in downtime.links.items()
        if not link.is_spare
    ]
    return Report(
        sorted(sites, key=lambda row: (row["availability"] is None, row["availability"], row["site"])),
        sorted(links, key=lambda row: (row["availability"] is None, row["availability"], row["link"])),
    )


def _sites_heard_s(
    downtime: Downtime, measured: Mapping[int, Any], since: datetime, until: datetime
) -> dict[int, float]:
    """Return how long each site had a working link. Hours are compared only where no link covers the whole time."""
    since_s, until_s = downtime.window
    heard_s, patchy = {}, []
    for pk, own in downtime.by_site.items():
        heard_s[pk] = max(float(measured[link.number]["heard_s"] or 0) for link in own)
        existed_s = until_s - max(since_s, min(link.since_s for link in own))
        if len(own) > 1 and heard_s[pk] < existed_s - 3600:
            patchy += own
    given = [[link.site_id for link in patchy], [link.number for link in patchy], since, until]
    return heard_s | {row["site"]: float(row["heard_s"]) for row in sql_rows(_SITES_HEARD, given)}


def _planned(windows: Sequence[Silence], site_id: int, alarm: str) -> list[Span]:
    """Return the maintenance windows that suppress an alarm at a site."""
    own = (each for each in windows if is_among(alarm, each.kinds) and each.applies_at([site_id]))
    return [(each.starts_at.timestamp(), each.ends_at.timestamp()) for each in own]


def _figures(failures: Iterable[Span], planned: Sequence[Span], heard_s: float, window: Span) -> Any:
    """Return the fields that sites and links have in common. Downtime during maintenance is left out of both sides."""
    if not (failures := list(failures)):
        known_s = min(heard_s, window[1] - window[0])
        return {**_FLAWLESS, "availability": 1.0 if known_s else None, "known_s": known_s, "failures": []}
    maintenance_s = length_s(overlap(failures, planned))
    found = availability(
        without(failures, planned), min(heard_s, window[1] - window[0] - length_s(failures)), window
    )
    return {
        "availability": found.ratio if heard_s or found.down_s > MEASURED_WITHIN_S else None,
        "known_s": found.known_s,
        "down_s": found.down_s,
        "maintenance_s": maintenance_s,
        "longest_s": found.longest_s,
        "failure_count": len(found.failures),
        "failures": [{"began_s": began_s, "ended_s": ended_s} for began_s, ended_s in found.failures],
    }


def _site_report(
    downtime: Downtime, link: LinkPast, heard_s: float, windows: Sequence[Silence]
) -> SiteReport:
    outages = downtime.of_site(link.site_id)
    planned = (
        _planned(windows, link.site_id, "wan.site_cut_off" if link.pair else "wan.internet_lost")
        if outages
        else []
    )
    figures = _figures((each[:2] for each in outages), planned, heard_s, downtime.window)
    for failure in figures["failures"]:
        failure["cause"] = next(each.cause for each in outages if each.ended_s >= failure["ended_s"])
    return cast(SiteReport, {"site": link.site, "site_id": link.site_id, **figures})


def _link_report(
    downtime: Downtime,
    link: LinkPast,
    measured: Mapping[str, Any],
    windows: Sequence[Silence],
    volumes: list[ClassVolume],
) -> LinkReport:
    failures = downtime.of_link(link)
    planned = (
        _planned(windows, link.site_id, "wan.link_down" if link.pair else "wan.uplink_down")
        if failures
        else []
    )
    report = {
        "link": link.name,
        "pair": link.pair,
        "site": link.site,
        "provider": link.provider,
        "capacity_bps": link.capacity_bps,
        **_figures(failures, planned, float(measured.get("heard_s") or 0), downtime.window),
        **{name: measured.get(name) for name in _METRICS},
        "classes": volumes,
    }
    return cast(LinkReport, report)
