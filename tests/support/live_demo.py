"""What a running demo shows, read from its database: a browser's subscription would make the traffic heavy."""

from collections.abc import Callable
from typing import Any

Ask = Callable[[str], list[tuple[Any, ...]]]
RECENTLY = "now() - interval '6 seconds'"
# TABLE: app -> a query that is true while it works on live traffic.
LIVE = {
    "wan": f"""
        SELECT count(*) = 3 FROM wan_linklatest l WHERE at > {RECENTLY} AND rtt_ms IS NOT NULL
        AND 2 = (SELECT count(*) FROM wan_linkstate WHERE wan_link_id = l.wan_link_id AND state IN ('up', 'pausing'))
    """,
    "chains": f"""
        SELECT count(DISTINCT chain_id) >= 2 FROM chains_latencysample
        WHERE at > {RECENTLY} AND latency_us_p50 IS NOT NULL
    """,
    "mptcp": f"""
        SELECT count(*) > 0 FROM mptcp_connection
        WHERE subflow_count > 1 AND state = 'active' AND to_timestamp(last_s) > {RECENTLY}
    """,
    "cluster": f"""
        SELECT count(*) = 3 FROM cluster_clustermember m JOIN cluster_cluster c ON c.id = m.cluster_id
        WHERE c.leader <> '' AND m.leader = c.leader AND m.problem = '' AND m.answered_at > {RECENTLY}
    """,
}


def live_apps(ask: Ask) -> set[str]:
    """Return the apps that work on live traffic now."""
    return {app for app, query in LIVE.items() if ask(query)[0][0]}


def alarms_opened(ask: Ask) -> list[str]:
    """Return every alarm that has ever opened, also those that closed again."""
    return [words for (words,) in ask("SELECT data::text FROM events_event WHERE type = 'alarms.opened'")]


def median_latencies_us(ask: Ask, seconds: int) -> tuple[float, float]:
    """Return the median latency of the hybrid chain and of its baseline over the last seconds."""
    from apps.chains.seeds import (
        HYBRID,
        SEQUENTIAL,
    )  # needs Django, which the screenshot script does not load

    query = f"""
        SELECT c.name, percentile_cont(0.5) WITHIN GROUP (ORDER BY latency_us_p50)
        FROM chains_latencysample s JOIN chains_chain c ON c.id = s.chain_id
        WHERE at > now() - interval '{seconds} seconds' GROUP BY c.name
    """
    medians_us = dict(ask(query))
    return medians_us[HYBRID], medians_us[SEQUENTIAL]


def _recently(table: str, may_lag: bool) -> str:
    return f"(SELECT max(at) FROM {table}) - interval '6 seconds'" if may_lag else RECENTLY


def wan_bps(ask: Ask, *, may_lag: bool = False) -> float:
    """Return what the branch has sent over all links, averaged over the last seconds."""
    query = f"SELECT 3 * avg(tx_bps) FROM wan_linksample WHERE at > {_recently('wan_linksample', may_lag)}"
    return float(ask(query)[0][0] or 0)


def chains_pps(ask: Ask, *, may_lag: bool = False) -> float:
    """Return the mean packet rate of a chain over the last seconds."""
    since = _recently("chains_latencysample", may_lag)
    return float(ask(f"SELECT avg(rate_pps) FROM chains_latencysample WHERE at > {since}")[0][0] or 0)
