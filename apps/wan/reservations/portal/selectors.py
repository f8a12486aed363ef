"""The status and measurements of bandwidth reservations."""

import time
from collections.abc import Mapping
from typing import Any, Final

from django.db.models import QuerySet

from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import SAMPLE_FRESH
from apps.wan.reservations.engine.delay_histogram import Histogram, merged, percentile_ms, upper_ms
from apps.wan.reservations.portal.capacity import sites_of
from apps.wan.reservations.portal.models import REMOVED, Reservation, ReservationReport
from apps.wan.reservations.portal.specs import demand_of, links_by_id

_SETTINGS: Final = (
    *("name", "matches", "up_bps", "down_bps", "max_up_bps", "max_down_bps"),
    *("priority", "requires_encryption", "queue_ms", "owner_url"),
)


def reservation_list(reservations: QuerySet[Reservation]) -> list[dict[str, Any]]:
    """Return the rows of ``wan.reservations``, one per name, in a constant number of queries."""
    rows = list(reservations.prefetch_related("reports"))
    pairs = SitePair.objects.select_related("gateway_a__site", "gateway_b__site").in_bulk(
        {row.pair_id for row in rows}
    )
    links = links_by_id(WanLink.objects.filter(pair__in=pairs).select_related("link"))
    newest = {
        row.name: row
        for row in rows
        if row.pair_id in pairs and any(each.revision != REMOVED for each in row.reports.all())
    }
    return [_described(row, pairs[row.pair_id], links) for row in newest.values()]


def settings_of(row: Reservation, links: Mapping[int, WanLink]) -> dict[str, Any]:
    """Return the input of ``wan.reserve`` for a reservation, without its pair."""
    return {"links": list(demand_of(row, links).links), **{name: getattr(row, name) for name in _SETTINGS}}


def _described(row: Reservation, pair: SitePair, links: Mapping[int, WanLink]) -> dict[str, Any]:
    up, down = sorted(row.reports.all(), key=lambda each: each.side)
    fresh = [each for each in (up, down) if each.at_s > time.time() - SAMPLE_FRESH.total_seconds()]
    windows = up.recent if up in fresh else []
    histogram = merged(each["histogram"] for each in windows)
    recent = _probes(histogram, sum(each["lost_count"] for each in windows))
    return {
        **settings_of(row, links),
        **sites_of(pair),
        **_status(row, {pair.gateway_a.name: up, pair.gateway_b.name: down}),
        "revision": row.revision,
        "created_at_s": row.created_at.timestamp(),
        "measured_at_s": up.at_s or None,
        "is_stale": len(fresh) < 2,
        "is_degraded": any(
            each in fresh and each.revision == row.revision and each.granted_bps < wanted_bps
            for each, wanted_bps in ((up, row.up_bps), (down, row.down_bps))
        ),
        "link": (up.link or None) if up in fresh else None,
        "up": _direction(up, is_fresh=up in fresh),
        "down": _direction(down, is_fresh=down in fresh),
        "recent": {
            **recent,
            "loss_ratio": recent["lost_count"] / recent["probe_count"] if recent["probe_count"] else None,
            "rtt_p50_ms": percentile_ms(histogram, 50),
            "rtt_p99_ms": percentile_ms(histogram, 99),
        },
        "total": _probes(up.total_histogram, up.total_lost_count),
    }


def _status(row: Reservation, reports: Mapping[str, ReservationReport]) -> dict[str, str]:
    wanted = REMOVED if row.released_at else row.revision
    problems = [
        f"{name} {each.problem}" for name, each in reports.items() if each.revision == wanted and each.problem
    ]
    if problems:
        return {"status": "failed", "problem": "; ".join(problems)}
    if awaited := [name for name, each in reports.items() if each.revision != wanted]:
        return {
            "status": "removing" if row.released_at else "pending",
            "problem": f"waiting for {' and '.join(awaited)}",
        }
    return {"status": "applied", "problem": ""}


def _direction(report: ReservationReport, *, is_fresh: bool) -> dict[str, Any]:
    live = {name: getattr(report, name) for name in ("granted_bps", "rate_bps", "dropped_count")}
    live["link"] = report.link or None
    totals = {"total_bytes": report.total_bytes, "total_dropped_count": report.total_dropped_count}
    return {**(live if is_fresh else dict.fromkeys(live)), **totals}


def _probes(histogram: Histogram, lost_count: int) -> dict[str, Any]:
    return {
        "probe_count": lost_count + sum(count for _, count in histogram),
        "lost_count": lost_count,
        "histogram": [{"le_ms": upper_ms(bucket), "count": count} for bucket, count in histogram],
    }
