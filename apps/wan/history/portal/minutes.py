"""The history of links by minute and by hour.

| table | a row is | kept for |
|---|---|---|
| ``wan_linkminute`` | a minute: an agent's summary, or the aggregate of an older agent's samples | about an hour |
| ``wan_minutepack`` | the minutes of an hour, as arrays; partitioned by day | 32 days |
| ``wan_linkhour`` | an hour | 13 months |
| ``wan_linkmonth`` | the totals of a month's packed hours; see ``months`` | 13 months |

No table has an index on time alone, so all statements go link by link.
"""

import json
import time
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta
from typing import Any, Final

from django.db import connection, transaction

from apps.wan.history.portal.minute_queries import COLUMNS, NAMES, minutes_sql
from apps.wan.history.portal.months import months_advance
from apps.wan.history.portal.samples import PARTITIONED, days_make
from nfvportal.portal.jobs.turns import next_turn

MINUTES_KEPT, HOURS_KEPT = timedelta(days=PARTITIONED["wan_minutepack"]), timedelta(days=397)
PACKED_AT_ONCE: Final = 1000  # link hours
ROLLED_UP_AT_ONCE: Final = 4000  # links
PACK_BUDGET_S: Final = 5.0
_REPLACE: Final = "ON CONFLICT (wan_link_id, minute) DO UPDATE SET " + ", ".join(
    f"{name} = excluded.{name}" for name in (*COLUMNS, "is_summary")
)
_HOURLY: Final = {
    **{name: f"avg({name})" for name in COLUMNS if name.endswith("_avg")},
    "rtt_ms_max": "max(rtt_ms_max)",
    "busiest_bps": "max(greatest(rx_bps_avg, tx_bps_avg))",
    "minute_count": "count(*)",
    "heard_count": "count(rtt_ms_avg)",
}


def summaries_store(rows: Iterable[tuple[int, datetime, Mapping[str, Any]]]) -> None:
    """Store summaries, each with its link and minute. Of two for one minute, as at a takeover, the fuller one stays."""
    values = [
        {"wan_link_id": pk, "minute": str(minute), "is_summary": True}
        | {name: row[key] for name, key in COLUMNS.items()}
        for pk, minute, row in rows
    ]
    if values:
        _execute(
            f"""
            INSERT INTO wan_linkminute AS stored
            SELECT DISTINCT ON (wan_link_id, minute) * FROM json_populate_recordset(NULL::wan_linkminute, %(rows)s)
            ORDER BY wan_link_id, minute, sample_count DESC
            {_REPLACE} WHERE stored.sample_count <= excluded.sample_count
            """,
            rows=json.dumps(values),
        )


def minutes_roll_up(since: datetime) -> None:
    """Aggregate samples by minute from ``since`` on, where there is no summary; repeating it gives the same rows."""
    aggregates = ", ".join(
        "count(*)" if name == "sample_count" else f"{name[-3:]}(s.{name[:-4]})" for name in COLUMNS
    )
    _execute(
        f"""
        INSERT INTO wan_linkminute AS stored (wan_link_id, minute, {NAMES})
        SELECT s.wan_link_id, date_trunc('minute', s.at), {aggregates}
        FROM wan_linksample s
        JOIN wan_wanlink w ON w.id = s.wan_link_id
        JOIN wan_sitepair p ON p.id = w.pair_id AND p.gateway_a_id = s.device_id
        WHERE s.at >= date_trunc('minute', %(since)s)
        GROUP BY 1, 2 ORDER BY 1, 2
        {_REPLACE} WHERE NOT stored.is_summary
        """,
        since=since,
    )


def hours_roll_up(since: datetime) -> None:
    """Write the hours from ``since`` on, which are not packed yet; repeating it gives the same rows.

    Many links take turns, so their current hour is some minutes behind. Packing completes it.
    """
    links = _execute("SELECT id FROM wan_wanlink UNION ALL SELECT -id FROM wan_uplink WHERE latest <> '{}'")
    minutes = "SELECT * FROM wan_linkminute WHERE wan_link_id = due.link AND minute >= date_trunc('hour', %(since)s)"
    _execute(
        _hours_sql("unnest(%(links)s::bigint[]) AS due (link)", minutes, "<="),
        links=next_turn("wan.hours", (pk for (pk,) in links), ROLLED_UP_AT_ONCE),
        since=since,
    )


def minutes_pack(before: datetime) -> None:
    """Pack the hours that ended before a moment, for a limited time, and count late minutes into their hours.

    The minutes that earlier versions stored for a month take the same way, over many runs.
    """
    before, until_s = before.replace(minute=0, second=0, microsecond=0), time.monotonic() + PACK_BUDGET_S
    query = f"{_oldest_sql('wan_linkminute', 'minute')} SELECT date_trunc('hour', at), array_agg(link) FROM oldest"
    while groups := _execute(f"{query} WHERE at < %(before)s GROUP BY 1 ORDER BY 1", before=before):
        for since, links in groups:
            until = min(before, since.replace(hour=0) + timedelta(days=1))
            size = PACKED_AT_ONCE // ((until - since) // timedelta(hours=1))
            days_make("wan_minutepack", [since.date()])
            for at in range(0, len(links), size):
                _pack(links[at : at + size], since, until)
                if time.monotonic() > until_s:
                    return


def hours_drop(now: datetime) -> None:
    """Delete hours and months past their retention."""
    _execute(
        f"""{_oldest_sql("wan_linkhour", "hour")}
        DELETE FROM wan_linkhour
        WHERE wan_link_id = ANY(ARRAY(SELECT link FROM oldest WHERE at < %(limit)s)) AND hour < %(limit)s;
        DELETE FROM wan_linkmonth WHERE month < %(limit)s
        """,
        limit=now - HOURS_KEPT,
    )


@transaction.atomic
def _pack(links: list[int], since: datetime, until: datetime) -> None:
    # All aggregates of a group see its rows in the same order.
    values = ("least(sample_count, 32767)" if name == "sample_count" else name for name in COLUMNS)
    arrays = ", ".join(f"array_agg({value})" for value in values)
    _execute(
        f"""
        WITH moved AS (
            DELETE FROM wan_linkminute WHERE wan_link_id = ANY(%(links)s) AND minute >= %(since)s AND minute < %(until)s
            RETURNING *
        )
        INSERT INTO wan_minutepack (wan_link_id, hour, minutes, {NAMES})
        SELECT wan_link_id, date_trunc('hour', minute), array_agg(date_part('minute', minute)::smallint), {arrays}
        FROM moved GROUP BY 1, 2;
        {_hours_sql("unnest(%(links)s) AS due (link)", minutes_sql("due.link", "%(since)s", "%(until)s"), "<")}
        """,
        links=links,
        since=since,
        until=until,
    )
    months_advance(links, since, until)


def _hours_sql(links: str, minutes: str, comparison: str) -> str:
    """Return the statement that writes hours. A stored one is replaced if its count of minutes compares so."""
    return f"""
        INSERT INTO wan_linkhour AS stored (wan_link_id, hour, {", ".join(_HOURLY)})
        SELECT due.link, hours.* FROM {links} CROSS JOIN LATERAL (
            SELECT date_trunc('hour', minute), {", ".join(_HOURLY.values())} FROM ({minutes}) m GROUP BY 1
        ) hours
        ON CONFLICT (wan_link_id, hour) DO UPDATE SET {", ".join(f"{name} = excluded.{name}" for name in _HOURLY)}
        WHERE stored.minute_count {comparison} excluded.minute_count
    """


def _oldest_sql(table: str, column: str) -> str:
    """Return the query ``oldest(link, at)``, also of deleted links. It skips through the primary key."""
    first = f"SELECT wan_link_id, {column} FROM {table}"
    return f"""
        WITH RECURSIVE oldest (link, at) AS (
            ({first} ORDER BY 1, 2 LIMIT 1) UNION ALL
            SELECT next.* FROM oldest, LATERAL ({first} WHERE wan_link_id > oldest.link ORDER BY 1, 2 LIMIT 1) next
        )"""


def _execute(statement: str, **parameters: Any) -> list[tuple[Any, ...]]:
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        return list(cursor.fetchall()) if cursor.description else []
