"""Samples: daily partitions, COPY in, BRIN index, roll-up by minute and hour, retention by dropping partitions.

Raw tables (see migration 0002):

- ``wan_linksample(at, wan_link_id, device_id, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, gap_ms_max)``
- ``wan_trafficbin(at, device_id, flow, bytes)``, 10 ms bins of the lab's receivers
- ``wan_linkminute(wan_link_id, minute, ...)``, the roll-up, not partitioned, kept for a month
- ``wan_linkhour(wan_link_id, hour, ...)``, rolled up from the minutes, kept for 13 months (migration 0006)
"""

import io
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from typing import Any

from django.db import connection, transaction
from django.db.backends.utils import CursorWrapper

LINK_COLUMNS = (
    "at",
    "wan_link_id",
    "device_id",
    "rtt_ms",
    "jitter_ms",
    "loss_ratio",
    "rx_bps",
    "tx_bps",
    "gap_ms_max",
)
BIN_COLUMNS = ("at", "device_id", "flow", "bytes")
# Table -> days kept.
PARTITIONED = {"wan_linksample": 7, "wan_trafficbin": 1}
# 200 branches with two links each make 18 million minutes a month.
MINUTES_KEPT, HOURS_KEPT = timedelta(days=32), timedelta(days=397)
DAYS_AHEAD = 2
CLOCK_SLACK = timedelta(hours=1)


def samples_copy(table: str, columns: Sequence[str], rows: Iterable[Sequence[Any]]) -> None:
    """Append rows with COPY. Rows whose partition is missing make it.

    Args:
        table: a key of ``PARTITIONED``.
        columns: the table's columns, in the order of the rows.
        rows: values; ``None`` is NULL; text must not hold tabs or line ends.
    """
    text = "".join("\t".join("\\N" if value is None else str(value) for value in row) + "\n" for row in rows)
    if not text:
        return
    statement = f"COPY {table} ({', '.join(columns)}) FROM STDIN"
    try:
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.copy_expert(statement, io.StringIO(text))
    except Exception as error:
        if "no partition of relation" not in str(error):
            raise
        partitions_make(datetime.now(UTC).date())
        with transaction.atomic(), connection.cursor() as cursor:
            cursor.copy_expert(statement, io.StringIO(text))


def is_storable(at_s: float, now: datetime) -> bool:
    """Whether a sample's time is near enough to ours to have a partition."""
    try:
        return abs(datetime.fromtimestamp(at_s, UTC) - now) < CLOCK_SLACK
    except (ValueError, OverflowError, OSError):
        return False


@contextmanager
def _altering() -> Iterator[CursorWrapper]:
    """Yield a cursor for changes of tables that gives up soon: all inserts wait behind whoever waits for a backup."""
    with transaction.atomic(), connection.cursor() as cursor:
        cursor.execute("SET LOCAL lock_timeout = '1s'")
        yield cursor


def partitions_make(today: date) -> None:
    """Make the partitions of yesterday (late samples), today and the next days; harmless when they exist.

    Raises:
        OperationalError: a backup reads the tables; the days ahead leave time to try again.
    """
    with _altering() as cursor:
        for table in PARTITIONED:
            for offset in range(-1, DAYS_AHEAD + 1):
                day = today + timedelta(days=offset)
                cursor.execute(
                    f"CREATE TABLE IF NOT EXISTS {table}_{day:%Y%m%d} PARTITION OF {table} "
                    f"FOR VALUES FROM ('{day}') TO ('{day + timedelta(days=1)}')"
                )


def partitions_drop(today: date) -> list[str]:
    """Drop partitions past their retention; return their names. Raises like ``partitions_make``."""
    dropped = []
    with _altering() as cursor:
        for table, days in PARTITIONED.items():
            cursor.execute(
                "SELECT inhrelid::regclass::text FROM pg_inherits WHERE inhparent = %s::regclass", [table]
            )
            for (name,) in cursor.fetchall():
                stamp = name.rsplit("_", 1)[-1]
                if stamp.isdigit() and datetime.strptime(stamp, "%Y%m%d").date() < today - timedelta(
                    days=days
                ):
                    cursor.execute(f"DROP TABLE IF EXISTS {name}")
                    dropped.append(name)
    return dropped


def minutes_roll_up(since: datetime) -> None:
    """Write one row per link and minute from ``since`` on; repeating it gives the same rows."""
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_linkminute
                (wan_link_id, minute, rtt_ms_avg, rtt_ms_max, loss_ratio_avg, rx_bps_avg, tx_bps_avg, sample_count)
            SELECT s.wan_link_id, date_trunc('minute', s.at), avg(s.rtt_ms), max(s.rtt_ms), avg(s.loss_ratio),
                   avg(s.rx_bps), avg(s.tx_bps), count(*)
            FROM wan_linksample s
            JOIN wan_wanlink w ON w.id = s.wan_link_id
            JOIN wan_sitepair p ON p.id = w.pair_id AND p.gateway_a_id = s.device_id
            WHERE s.at >= date_trunc('minute', %s::timestamptz)
            GROUP BY 1, 2
            ON CONFLICT (wan_link_id, minute) DO UPDATE SET
                rtt_ms_avg = excluded.rtt_ms_avg, rtt_ms_max = excluded.rtt_ms_max,
                loss_ratio_avg = excluded.loss_ratio_avg, rx_bps_avg = excluded.rx_bps_avg,
                tx_bps_avg = excluded.tx_bps_avg, sample_count = excluded.sample_count
            """,
            [since],
        )


def hours_roll_up(since: datetime) -> None:
    """Write one row per link and hour from ``since`` on; repeating it gives the same rows."""
    with connection.cursor() as cursor:
        # Link by link, so that each is found by its key: the table has no index on time alone.
        cursor.execute(
            """
            INSERT INTO wan_linkhour
                (wan_link_id, hour, rtt_ms_avg, rtt_ms_max, loss_ratio_avg, rx_bps_avg, tx_bps_avg, busiest_bps,
                 minute_count, heard_count)
            SELECT w.id, m.* FROM wan_wanlink w CROSS JOIN LATERAL (
                SELECT date_trunc('hour', minute), avg(rtt_ms_avg), max(rtt_ms_max), avg(loss_ratio_avg),
                       avg(rx_bps_avg), avg(tx_bps_avg), max(greatest(rx_bps_avg, tx_bps_avg)), count(*),
                       count(rtt_ms_avg)
                FROM wan_linkminute
                WHERE wan_link_id = w.id AND minute >= date_trunc('hour', %s::timestamptz)
                GROUP BY 1
            ) m
            ON CONFLICT (wan_link_id, hour) DO UPDATE SET
                rtt_ms_avg = excluded.rtt_ms_avg, rtt_ms_max = excluded.rtt_ms_max,
                loss_ratio_avg = excluded.loss_ratio_avg, rx_bps_avg = excluded.rx_bps_avg,
                tx_bps_avg = excluded.tx_bps_avg, busiest_bps = excluded.busiest_bps,
                minute_count = excluded.minute_count, heard_count = excluded.heard_count
            """,
            [since],
        )


def rolled_up_drop(now: datetime) -> None:
    """Delete minutes and hours past their retention."""
    with connection.cursor() as cursor:
        cursor.execute("DELETE FROM wan_linkminute WHERE minute < %s", [now - MINUTES_KEPT])
        cursor.execute("DELETE FROM wan_linkhour WHERE hour < %s", [now - HOURS_KEPT])


def latest_set(rows: Iterable[Sequence[Any]]) -> None:
    """Replace the newest measurements of links, in one statement; an older one changes nothing.

    Args:
        rows: wan_link_id, at, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, peer_rx_bps; each link once.
    """
    columns = [list(column) for column in zip(*rows, strict=True)]
    if not columns:
        return
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_linklatest (wan_link_id, at, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, peer_rx_bps)
            SELECT * FROM unnest(%s::bigint[], %s::timestamptz[], %s::float8[], %s::float8[], %s::float8[],
                                 %s::float8[], %s::float8[], %s::float8[])
            ON CONFLICT (wan_link_id) DO UPDATE SET
                at = excluded.at, rtt_ms = excluded.rtt_ms, jitter_ms = excluded.jitter_ms,
                loss_ratio = excluded.loss_ratio, rx_bps = excluded.rx_bps, tx_bps = excluded.tx_bps,
                peer_rx_bps = excluded.peer_rx_bps
            WHERE wan_linklatest.at < excluded.at
            """,
            columns,
        )
