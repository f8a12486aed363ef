"""Reads of what links were like over time."""

from datetime import datetime, timedelta
from typing import Any, Final

from django.core.cache import cache
from django.db import connection
from django.utils import timezone

from apps.wan.history.portal.minute_queries import COLUMNS, minutes_sql
from apps.wan.pairs.portal.models import WanLink
from apps.wan.pairs.portal.selectors import FRESH

_MINUTES = minutes_sql("%(link)s", "%(since)s")
_MEANS = ", ".join(f"{column} AS {name}" for column, name in COLUMNS.items() if column.endswith("_avg"))
_EXTREMES = ", ".join(column for column in COLUMNS if column.endswith(("_min", "_max")))
# How fine measurements of a link are wanted -> what reads them.
SERIES = {
    "raw": f"""
        WITH fast AS (
            SELECT s.* FROM wan_linksample s
            JOIN wan_wanlink w ON w.id = s.wan_link_id
            JOIN wan_sitepair p ON p.id = w.pair_id AND p.gateway_a_id = s.device_id
            WHERE s.wan_link_id = %(link)s AND s.at >= %(since)s ORDER BY s.at LIMIT %(limit)s + 1
        )
        SELECT date_part('epoch', at) AS at_s, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, false AS is_summary
        FROM fast
        UNION ALL
        SELECT date_part('epoch', minute), {_MEANS}, true FROM ({_MINUTES}) m
        WHERE minute NOT IN (SELECT date_trunc('minute', at) FROM fast)
        ORDER BY 1 LIMIT %(limit)s
    """,
    "1m": f"""
        SELECT date_part('epoch', minute) AS at_s, {_MEANS}, {_EXTREMES} FROM ({_MINUTES}) m
        ORDER BY minute LIMIT %(limit)s
    """,
    "1h": f"""
        SELECT date_part('epoch', hour) AS at_s, {_MEANS}
        FROM wan_linkhour WHERE wan_link_id = %(link)s AND hour >= %(since)s ORDER BY hour LIMIT %(limit)s
    """,
}
# Fewer seconds of fast samples say less about a link than its last minute.
SAMPLED_AT_LEAST = timedelta(seconds=10)

# Resolution -> seconds per point, and the query for each link's rate in each such period.
_LINK_RATES = {
    "raw": (5, """
        SELECT wan_link_id, floor(extract(epoch FROM at) / 5) * 5 AS at_s, avg(greatest(rx_bps, tx_bps)) AS bps
        FROM wan_linksample WHERE at >= %(since)s GROUP BY 1, 2
    """),
    "1m": (60, f"""
        SELECT own.id AS wan_link_id, date_part('epoch', minute) AS at_s, greatest(rx_bps_avg, tx_bps_avg) AS bps
        FROM wan_wanlink own CROSS JOIN LATERAL ({minutes_sql("own.id", "%(since)s")}) m
    """),
}  # fmt: skip
SUMMARIES_WITHIN: Final = timedelta(seconds=30)
LINKS_PER_S: Final = 70
_THROUGHPUT: Final = "wan:total_bps"


def total_throughput(since: datetime, until: datetime, resolution: str) -> list[tuple[float, float]]:
    """Return (epoch seconds, bit/s) over all links, each capped at its bandwidth. Only finished periods count.

    Args:
        resolution: ``raw`` for a point every 5 s from the samples, or ``1m``.
    """
    period_s, rates = _LINK_RATES[resolution]
    statement = f"""
        SELECT r.at_s::float8 AS at_s, sum(least(r.bps, l.capacity_bps))::float8 AS bps FROM ({rates}) r
        JOIN wan_wanlink w ON w.id = r.wan_link_id JOIN inventory_link l ON l.id = w.link_id
        WHERE r.bps IS NOT NULL AND r.at_s <= %(until)s GROUP BY 1 ORDER BY 1
    """
    return [
        (row["at_s"], row["bps"])
        for row in sql_rows(statement, {"since": since, "until": until.timestamp() - period_s})
    ]


def recent_throughput() -> list[tuple[float, float]]:
    """Return ``total_throughput`` of the last 30 minutes, as last computed."""
    return cache.get_or_set(_THROUGHPUT, _recent_throughput, 60) or []


def recent_throughput_refresh() -> None:
    """Compute it for a large network, so that no page waits for it. The more links, the less often."""
    every_s = WanLink.objects.count() // LINKS_PER_S
    if every_s >= 60 and cache.add(f"{_THROUGHPUT}:fresh", True, every_s):
        cache.set(_THROUGHPUT, _recent_throughput(), every_s + 180)


def _recent_throughput() -> list[tuple[float, float]]:
    now = timezone.now()
    return total_throughput(now - timedelta(minutes=30), now - SUMMARIES_WITHIN, "1m")


def link_series(wan_link_id: int, since: datetime, resolution: str, limit: int) -> list[dict[str, Any]]:
    """Return a link's samples (side ``a``) from ``since`` on, ascending, at most ``limit``.

    Args:
        resolution: a key of ``SERIES``.
    """
    return sql_rows(SERIES[resolution], {"link": wan_link_id, "since": since, "limit": limit})


def link_quality(wan_link_ids: list[int], since: datetime) -> dict[int, dict[str, Any]]:
    """Return ``rtt_ms`` and ``loss_ratio`` of links: of the samples since a moment, or else of the last summary."""
    statement = """
        SELECT wan_link_id, percentile_cont(0.5) WITHIN GROUP (ORDER BY rtt_ms) AS rtt_ms,
               avg(loss_ratio) AS loss_ratio, max(at) AS at
        FROM wan_linksample WHERE wan_link_id = ANY(%(links)s) AND at >= %(since)s
        GROUP BY 1 HAVING max(at) >= %(since)s + %(least)s
        UNION ALL
        SELECT wan_link_id, rtt_ms_avg, loss_ratio_avg, least(minute, %(since)s) FROM wan_linkminute
        WHERE wan_link_id = ANY(%(links)s) AND minute >= %(since)s - %(fresh)s AND is_summary
        ORDER BY at
    """
    parameters = {"links": wan_link_ids, "since": since, "least": SAMPLED_AT_LEAST, "fresh": FRESH}
    return {row["wan_link_id"]: row for row in sql_rows(statement, parameters)}


def sql_rows(statement: str, parameters: list[Any] | dict[str, Any]) -> list[dict[str, Any]]:
    """Return the rows of a query by column name."""
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        assert cursor.description is not None
        names = [column[0] for column in cursor.description]
        return [dict(zip(names, row, strict=True)) for row in cursor.fetchall()]
