"""Sums the seconds of live chains by the minute, which are kept for a month."""

from typing import Final

from django.db import connection

from apps.chains.engine.plane.compile import CLASSIFIER


def _grown(name: str) -> str:
    """The counters start again with each epoch and each start of the agent."""
    value = f"coalesce((counters ->> '{name}')::bigint, 0)"
    return f"greatest(0, {value} - lag({value}) OVER (PARTITION BY chain_id, epoch ORDER BY at))"


# A sample without a rate follows a gap, whose counts belong to no single minute.
_ROLL_UP: Final = f"""
    INSERT INTO chains_chainminute (chain_id, site_id, minute, packet_count, lost_count, latency_us_p99)
    SELECT s.chain_id, max(device.site_id), date_trunc('minute', at), sum(entered + unread), sum(timed_out + unread),
           avg(latency_us_p99)
    FROM (
        SELECT chain_id, epoch, at, rate_pps, latency_us_p99, {_grown("in")} AS entered,
               {_grown("timed_out")} AS timed_out, {_grown("unread")} AS unread
        FROM chains_latencysample WHERE at > date_trunc('minute', now()) - interval '4 minutes'
    ) s
    JOIN chains_deployment d ON d.chain_id = s.chain_id AND d.epoch = s.epoch
    JOIN inventory_device device ON device.id = (d.device_ids ->> %s)::bigint
    WHERE rate_pps IS NOT NULL AND at >= date_trunc('minute', now()) - interval '3 minutes'
    GROUP BY 1, 3 ORDER BY 1, 3
    ON CONFLICT (chain_id, minute) DO UPDATE
    SET packet_count = excluded.packet_count, lost_count = excluded.lost_count, latency_us_p99 = excluded.latency_us_p99
    WHERE chains_chainminute.packet_count <> excluded.packet_count
"""  # noqa: S608  # constants


def minutes_roll_up() -> None:
    """Write the current minute and the last three; repeating it gives the same rows."""
    with connection.cursor() as cursor:
        cursor.execute(_ROLL_UP, [CLASSIFIER])
