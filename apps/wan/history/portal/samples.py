"""Fast samples, the newest measurement of each link, and the daily partitions. ``minutes.py`` has the aggregates.

- ``wan_linksample(at, wan_link_id, device_id, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, gap_ms_max)``
- ``wan_trafficbin(at, device_id, flow, bytes)``, 10 ms bins of receivers
"""

import io
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from typing import Any

from django.db import connection, transaction
from django.db.backends.utils import CursorWrapper

# The time constant of a link's mean loss. One lost probe is several per cent of a fast sample.
LOSS_MEAN_S = 10.0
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
PARTITIONED = {"wan_linksample": 7, "wan_trafficbin": 1, "wan_minutepack": 32, "wan_gatewayload": 32}
# Table -> the index of each new partition. One on the table would have to be built for gigabytes at an upgrade.
INDEXES = {
    "wan_linksample": "wan_link_id, at",
    "wan_trafficbin": "device_id, at",
    "wan_minutepack": "wan_link_id, hour",
}
LATE_AT_MOST = timedelta(days=1)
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


def is_storable(at_s: float, now: datetime, late_at_most: timedelta = CLOCK_SLACK) -> bool:
    """Whether a sample's time is near enough to ours to have a partition."""
    try:
        return -late_at_most < datetime.fromtimestamp(at_s, UTC) - now < CLOCK_SLACK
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
    for table in PARTITIONED:
        days_make(table, [today + timedelta(days=offset) for offset in range(-1, DAYS_AHEAD + 1)])


def days_make(table: str, days: Iterable[date]) -> None:
    """Make the missing ones of some partitions. Raises like ``partitions_make``."""
    for day in days:
        with connection.cursor() as cursor:
            cursor.execute("SELECT to_regclass(%s) IS NULL", [name := f"{table}_{day:%Y%m%d}"])
            is_missing = cursor.fetchone() == (True,)
        if is_missing:
            with _altering() as cursor:
                cursor.execute(
                    f"CREATE TABLE IF NOT EXISTS {name} PARTITION OF {table} "
                    f"FOR VALUES FROM ('{day}') TO ('{day + timedelta(days=1)}')"
                )
                if table in INDEXES:
                    cursor.execute(f"CREATE INDEX IF NOT EXISTS {name}_key ON {name} ({INDEXES[table]})")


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


def latest_set(rows: Iterable[Sequence[Any]]) -> dict[int, float | None]:
    """Replace the newest measurements of links, in one statement.

    Args:
        rows: wan_link_id, at, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, peer_rx_bps, interval_s, and the loss
            that counts towards the mean, which ``None`` resets; each link once.

    Returns:
        The mean loss of each link that had no newer measurement.
    """
    columns = [list(column) for column in zip(*rows, strict=True)]
    if not columns:
        return {}
    with connection.cursor() as cursor:
        cursor.execute(
            """
            INSERT INTO wan_linklatest AS old (
                wan_link_id, at, rtt_ms, jitter_ms, loss_ratio, rx_bps, tx_bps, peer_rx_bps, interval_s, mean_loss_ratio
            )
            SELECT * FROM unnest(%s::bigint[], %s::timestamptz[], %s::float8[], %s::float8[], %s::float8[],
                                 %s::float8[], %s::float8[], %s::float8[], %s::float8[], %s::float8[]) ORDER BY 1
            ON CONFLICT (wan_link_id) DO UPDATE SET
                at = excluded.at, rtt_ms = excluded.rtt_ms, jitter_ms = excluded.jitter_ms,
                loss_ratio = excluded.loss_ratio, rx_bps = excluded.rx_bps, tx_bps = excluded.tx_bps,
                peer_rx_bps = excluded.peer_rx_bps, interval_s = excluded.interval_s,
                mean_loss_ratio = round((
                    coalesce(old.mean_loss_ratio, 0) + (excluded.mean_loss_ratio - coalesce(old.mean_loss_ratio, 0))
                    * least(1, date_part('epoch', excluded.at - old.at) / %s)
                )::numeric, 9)
            WHERE old.at < excluded.at
            RETURNING wan_link_id, mean_loss_ratio, xmax = 0
            """,
            [*columns, LOSS_MEAN_S],
        )
        stored = cursor.fetchall()
        means = {pk: mean for pk, mean, _ in stored}
        if not any(is_inserted for _, _, is_inserted in stored):
            return means
        # A row may have been missing because its link has just been deleted. The commit would then fail.
        cursor.execute(
            "DELETE FROM wan_linklatest WHERE wan_link_id NOT IN (SELECT id FROM wan_wanlink) RETURNING wan_link_id"
        )
        gone = {pk for (pk,) in cursor.fetchall()}
        return {pk: mean for pk, mean in means.items() if pk not in gone}
