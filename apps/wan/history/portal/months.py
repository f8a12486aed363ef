"""The totals of links by month, which keep a report as fast on the last day as on the first.

A row of ``wan_linkmonth`` adds up a link's hours before its ``until``. Readers add the later hours, so a row that is
missing or behind only costs time.
"""

from datetime import datetime
from typing import Any, Final

from django.db import connection

from apps.wan.history.portal.series import sql_rows

# Column -> its aggregate, and its value for one hour.
_TOTALS: Final = {
    "heard_count": ("sum", "heard_count"),
    "rtt_count": ("sum", "minute_count * (rtt_ms_avg IS NOT NULL)::int"),
    "rtt_sum": ("sum", "rtt_ms_avg * minute_count"),
    "loss_count": ("sum", "minute_count * (loss_ratio_avg IS NOT NULL)::int"),
    "loss_sum": ("sum", "loss_ratio_avg * minute_count"),
    "rx_sum": ("sum", "rx_bps_avg * minute_count"),
    "tx_sum": ("sum", "tx_bps_avg * minute_count"),
    "rtt_ms_max": ("max", "rtt_ms_max"),
    "busiest_bps": ("max", "busiest_bps"),
}
_SUMMED: Final = f"""
    SELECT link, {", ".join(f"{total}(part.{name}) AS {name}" for name, (total, _) in _TOTALS.items())}
    FROM unnest(%(links)s::bigint[]) AS link
    LEFT JOIN wan_linkmonth kept ON kept.month = %(month)s AND kept.wan_link_id = link AND kept.until <= %(until)s
    CROSS JOIN LATERAL (
        SELECT {", ".join(f"kept.{name}" for name in _TOTALS)} UNION ALL
        (SELECT {", ".join(value for _, value in _TOTALS.values())} FROM wan_linkhour
         WHERE wan_link_id = link AND hour >= coalesce(kept.until, %(month)s) AND hour < %(until)s)
    ) part GROUP BY 1
"""
_MEASURED: Final = f"""
    SELECT link, heard_count * 60 AS heard_s, rtt_ms_max, rtt_sum / nullif(rtt_count, 0) AS rtt_ms_avg,
           loss_sum / nullif(loss_count, 0) AS loss_ratio, rx_sum * 60 / 8 AS rx_bytes, tx_sum * 60 / 8 AS tx_bytes,
           busiest_bps
    FROM ({_SUMMED}) totals
"""
# Late minutes change hours that a row already has, so that row starts again.
_ADVANCE: Final = f"""
    DELETE FROM wan_linkmonth WHERE month = %(month)s AND wan_link_id = ANY(%(links)s) AND until > %(since)s;
    INSERT INTO wan_linkmonth (month, until, wan_link_id, {", ".join(_TOTALS)})
    SELECT %(month)s, %(until)s, * FROM ({_SUMMED}) totals
    ON CONFLICT (month, wan_link_id) DO UPDATE
    SET {", ".join(f"{name} = excluded.{name}" for name in ("until", *_TOTALS))}
"""


def month_measurements(links: list[int], month: datetime, until: datetime) -> dict[int, dict[str, Any]]:
    """Return what was measured on each link from the start of a month. What never was is ``None``."""
    rows = sql_rows(_MEASURED, {"links": links, "month": month, "until": until})
    return {row["link"]: row for row in rows}


def months_advance(links: list[int], since: datetime, until: datetime) -> None:
    """Count in the hours that have just been packed. They are all of one day."""
    month = since.replace(day=1, hour=0)
    with connection.cursor() as cursor:
        cursor.execute(_ADVANCE, {"links": links, "month": month, "since": since, "until": until})
