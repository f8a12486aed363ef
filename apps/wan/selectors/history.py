"""Reads of what links were like over time: series, and the report of a month."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser
from django.db import connection
from django.db.models import Q

from apps.wan.engine.availability import availability
from apps.wan.events import (
    ClassVolume,
    LinkPlace,
    LinkReport,
)
from apps.wan.models import (
    ClassMonth,
    FailoverEvent,
)
from apps.wan.selectors import FRESH, former_links_of, links_of_user
from apps.wan.selectors.minutes import COLUMNS, minutes_sql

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
        for row in _rows(statement, {"since": since, "until": until.timestamp() - period_s})
    ]


def link_series(wan_link_id: int, since: datetime, resolution: str, limit: int) -> list[dict[str, Any]]:
    """Return a link's samples (side ``a``) from ``since`` on, ascending, at most ``limit``.

    Args:
        resolution: a key of ``SERIES``.
    """
    return _rows(SERIES[resolution], {"link": wan_link_id, "since": since, "limit": limit})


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
    return {row["wan_link_id"]: row for row in _rows(statement, parameters)}


def _rows(statement: str, parameters: list[Any] | dict[str, Any]) -> list[dict[str, Any]]:
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        assert cursor.description is not None
        names = [column[0] for column in cursor.description]
        return [dict(zip(names, row, strict=True)) for row in cursor.fetchall()]


def link_report(user: AbstractBaseUser | AnonymousUser, since: datetime, until: datetime) -> list[LinkReport]:
    """Return what a time was like on a user's links, the least available first. Five queries, whatever their number.

    A link that left its site pair since is there, too. Drills are no failures.
    """
    window = (since.timestamp(), until.timestamp())
    links = links_of_user(user).order_by()
    rows = links.values_list(
        "pk",
        "link__name",
        "pair__name",
        "pair__gateway_a__site__name",
        "link__provider",
        "link__capacity_bps",
    )
    former = {row.pk: row for row in former_links_of(user).filter(left_at__gt=since).select_related("site")}
    failures: defaultdict[int, list[tuple[float, float]]] = defaultdict(list)
    for number, left in former.items():
        failures[number] += [(began_s, ended_s) for began_s, ended_s in left.failures]
    told = FailoverEvent.objects.filter(wan_link__in=links, last_heard_at__lt=until, is_drill=False)
    told = told.filter(Q(restored_at=None) | Q(restored_at__gt=since))
    for link_id, began, ended in told.values_list("wan_link_id", "last_heard_at", "restored_at"):
        failures[link_id].append((began.timestamp(), ended.timestamp() if ended else window[1]))
    places = {
        left.pk: _place(left.name, left.pair, left.site.name, left.provider, left.capacity_bps)
        for left in former.values()
    }
    places |= {row[0]: _place(*row[1:]) for row in rows}
    measured = {
        row["wan_link_id"]: row
        for row in _rows(
            """
            SELECT wan_link_id, sum(heard_count) * 60 AS heard_s, max(rtt_ms_max) AS rtt_ms_max,
                   sum(rtt_ms_avg * minute_count) / sum(minute_count) FILTER (WHERE rtt_ms_avg IS NOT NULL)
                       AS rtt_ms_avg,
                   sum(loss_ratio_avg * minute_count) / sum(minute_count) FILTER (WHERE loss_ratio_avg IS NOT NULL)
                       AS loss_ratio,
                   sum(rx_bps_avg * minute_count) * 60 / 8 AS rx_bytes,
                   sum(tx_bps_avg * minute_count) * 60 / 8 AS tx_bytes, max(busiest_bps) AS busiest_bps
            FROM wan_linkhour WHERE wan_link_id = ANY(%s) AND hour >= %s AND hour < %s GROUP BY 1
            """,
            [list(places), since, until],
        )
    }
    volumes: defaultdict[int, list[ClassVolume]] = defaultdict(list)
    months = ClassMonth.objects.filter(month=since, link_number__in=places).order_by("name")
    for number, name, rx_bytes, tx_bytes in months.values_list("link_number", "name", "rx_bytes", "tx_bytes"):
        volumes[number].append({"name": name, "rx_bytes": rx_bytes, "tx_bytes": tx_bytes})
    reports = [
        _link_report(place, measured.get(number, {}), failures[number], window, volumes[number])
        for number, place in places.items()
    ]
    return sorted(reports, key=lambda row: (row["availability"] is None, row["availability"], row["link"]))


def _place(link: str, pair: str, site: str, provider: str, capacity_bps: int) -> LinkPlace:
    """Return where a link is, or was."""
    return {
        "link": link,
        "pair": pair,
        "site": site,
        "provider": provider,
        "capacity_bps": capacity_bps,
    }


def _link_report(
    place: LinkPlace,
    measured: Mapping[str, float | None],
    failures: Iterable[tuple[float, float]],
    window: tuple[float, float],
    volumes: list[ClassVolume],
) -> LinkReport:
    found = availability(failures, float(measured.get("heard_s") or 0), window)
    return {
        **place,
        "availability": found.ratio,
        "known_s": found.known_s,
        "down_s": found.down_s,
        "longest_s": found.longest_s,
        "failure_count": len(found.failures),
        "failures": [{"began_s": began_s, "ended_s": ended_s} for began_s, ended_s in found.failures],
        "rtt_ms_avg": measured.get("rtt_ms_avg"),
        "rtt_ms_max": measured.get("rtt_ms_max"),
        "loss_ratio": measured.get("loss_ratio"),
        "rx_bytes": measured.get("rx_bytes"),
        "tx_bytes": measured.get("tx_bytes"),
        "busiest_bps": measured.get("busiest_bps"),
        "classes": volumes,
    }
