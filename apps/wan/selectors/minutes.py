"""The SQL that reads a link's minutes, wherever they are stored; see ``services/minutes.py``."""

from typing import Final

# Column -> the field of a summary, and of the REST API.
COLUMNS: Final = {
    **{f"{name}_avg": name for name in ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps")},
    **{f"{name}_{end}": f"{name}_{end}" for name in ("rtt_ms", "rx_bps", "tx_bps") for end in ("min", "max")},
    "sample_count": "sample_count",
}
NAMES: Final = ", ".join(COLUMNS)


def minutes_sql(link: str, since: str, until: str = "'infinity'") -> str:
    """Return a query for ``minute`` and ``COLUMNS``, by time. The arguments are SQL; ``until`` is a full hour.

    A summary that arrives late may repeat a packed minute. Then the one with more samples counts.
    """
    return f"""
        SELECT DISTINCT ON (minute) * FROM (
            SELECT minute, {NAMES} FROM wan_linkminute WHERE wan_link_id = {link} AND minute < {until}
            UNION ALL
            SELECT hour + unnest(minutes) * interval '1 minute', {", ".join(f"unnest({name})" for name in COLUMNS)}
            FROM wan_minutepack
            WHERE wan_link_id = {link} AND hour >= date_trunc('hour', {since}) AND hour < {until}
        ) stored WHERE minute >= {since} ORDER BY minute, sample_count DESC
    """


# The minutes that overlap the range from %(since)s to %(until)s: of the link %(link)s, and of the gateway %(gateway)s.
_ENDS: Final = ("date_trunc('minute', %(since)s)", "date_trunc('hour', %(until)s) + interval '1 hour'")
PERIOD_MINUTES: Final = f"SELECT * FROM ({minutes_sql('%(link)s', *_ENDS)}) m WHERE minute < %(until)s"
GATEWAY_MINUTES: Final = """
    SELECT * FROM (
        SELECT hour + unnest(minutes) * interval '1 minute' AS minute, unnest(cpu_percent) AS cpu_percent,
               unnest(memory_percent) AS memory_percent, unnest(queue_drop_count) AS queue_drop_count
        FROM wan_gatewayload
        WHERE gateway_id = %(gateway)s AND hour >= date_trunc('hour', %(since)s) AND hour < %(until)s
    ) m WHERE minute >= date_trunc('minute', %(since)s) AND minute < %(until)s
"""
