"""The SQL that reads a link's minutes, wherever they are stored; see ``history/portal/minutes.py``."""

from typing import Final

# Column -> the field of a summary, and of the REST API.
COLUMNS: Final = {
    **{f"{name}_avg": name for name in ("rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps")},
    **{f"{name}_{end}": f"{name}_{end}" for name in ("rtt_ms", "rx_bps", "tx_bps") for end in ("min", "max")},
    "sample_count": "sample_count",
}
NAMES: Final = ", ".join(COLUMNS)


def minutes_sql(link: str, since: str, until: str = "'infinity'", *, packs: str = "true") -> str:
    """Return a query for ``minute`` and ``COLUMNS``, by time. The arguments are SQL; ``until`` is a full hour.

    A summary that arrives late may repeat a packed minute. Then the one with more samples counts.

    Args:
        packs: a condition on the arrays of an hour, to unpack only some.
    """
    return f"""
        SELECT DISTINCT ON (minute) * FROM (
            SELECT minute, {NAMES} FROM wan_linkminute WHERE wan_link_id = {link} AND minute < {until}
            UNION ALL
            SELECT hour + unnest(minutes) * interval '1 minute', {", ".join(f"unnest({name})" for name in COLUMNS)}
            FROM wan_minutepack
            WHERE wan_link_id = {link} AND hour >= date_trunc('hour', {since}) AND hour < {until} AND ({packs})
        ) stored WHERE minute >= {since} ORDER BY minute, sample_count DESC
    """


def period_minutes_sql(packs: str = "true") -> str:
    """Return a query for the minutes of the link ``%(link)s`` that overlap ``%(since)s`` to ``%(until)s``."""
    # As subqueries they are computed once, and not for each minute.
    ends = (
        "(SELECT date_trunc('minute', %(since)s))",
        "(SELECT date_trunc('hour', %(until)s) + interval '1 hour')",
    )
    return f"SELECT * FROM ({minutes_sql('%(link)s', *ends, packs=packs)}) m WHERE minute < %(until)s"


def gateway_minutes_sql(*columns: str, packs: str = "true") -> str:
    """Return a query for ``at_s`` and some columns of the load of ``%(gateway)s``, in the same range."""
    return f"""
        WITH hours AS MATERIALIZED (
            SELECT date_part('epoch', hour) AS hour_s, * FROM wan_gatewayload
            WHERE gateway_id = %(gateway)s AND hour >= date_trunc('hour', %(since)s) AND hour < %(until)s
                AND ({packs})
        )
        SELECT * FROM (
            SELECT hour_s + 60 * unnest(minutes) AS at_s, {", ".join(f"unnest({each}) AS {each}" for each in columns)}
            FROM hours
        ) m WHERE at_s > (SELECT date_part('epoch', %(since)s) - 60) AND at_s < (SELECT date_part('epoch', %(until)s))
    """
