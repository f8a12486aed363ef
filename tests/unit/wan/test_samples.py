"""Partitioned samples: written by COPY, rolled up by minute, dropped by day."""

import random
from collections.abc import Sequence
from datetime import UTC, date, datetime, timedelta
from typing import Any

import psycopg2
import pytest
from django.db import connection
from django.utils import timezone

from apps.wan.history.portal.minutes import HOURS_KEPT, minutes_pack, minutes_roll_up
from apps.wan.history.portal.months import month_measurements
from apps.wan.history.portal.samples import (
    BIN_COLUMNS,
    DAYS_AHEAD,
    LINK_COLUMNS,
    PARTITIONED,
    is_storable,
    partitions_drop,
    partitions_make,
    samples_copy,
)
from apps.wan.history.portal.series import link_series
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import goodput_by_second, traffic_bins
from apps.wan.tasks import partitions, rollup
from nfvportal.portal.jobs.retention import RETENTION

pytestmark = pytest.mark.django_db
NOON = datetime(2026, 3, 10, 12, 0, tzinfo=UTC)


def _sql(statement: str, *parameters: Any) -> list[tuple[Any, ...]]:
    with connection.cursor() as cursor:
        cursor.execute(statement, parameters)
        return list(cursor.fetchall()) if cursor.description else []


def _partitions(table: str) -> set[str]:
    return {
        name
        for (name,) in _sql(
            "SELECT inhrelid::regclass::text FROM pg_inherits WHERE inhparent = %s::regclass", table
        )
    }


def _drop_all() -> None:
    for table in PARTITIONED:
        for name in _partitions(table):
            _sql(f"DROP TABLE {name}")


def _sample(pair: SitePair, link: str, at: datetime, device: str = "a", **values: Any) -> Sequence[Any]:
    row = WanLink.objects.get(link__name=link)
    gateway = pair.gateway_a_id if device == "a" else pair.gateway_b_id
    return (at.isoformat(), row.pk, gateway, *(values.get(name) for name in LINK_COLUMNS[3:]))


def test_partitions_are_made_for_yesterday_to_the_days_ahead_and_again_without_harm(db: None) -> None:
    _drop_all()
    for _ in range(2):
        partitions_make(NOON.date())
    for table in PARTITIONED:
        days = {f"{table}_202603{day:02d}" for day in range(9, 11 + DAYS_AHEAD)}
        assert _partitions(table) == days


def test_rows_make_a_missing_partition_and_land_in_the_right_one(pair: SitePair) -> None:
    _drop_all()
    now = timezone.now()
    rows = [_sample(pair, "fiber", now, rtt_ms=1.5), _sample(pair, "fiber", now - timedelta(days=1))]
    samples_copy("wan_linksample", LINK_COLUMNS, rows)
    stored = _sql("SELECT tableoid::regclass::text, rtt_ms FROM wan_linksample ORDER BY at")
    assert stored == [
        (f"wan_linksample_{now - timedelta(days=1):%Y%m%d}", None),
        (f"wan_linksample_{now:%Y%m%d}", 1.5),
    ]


def test_no_rows_no_statement(django_assert_num_queries: Any) -> None:
    with django_assert_num_queries(0):
        samples_copy("wan_linksample", LINK_COLUMNS, [])


def test_batch_that_postgres_refuses_stores_nothing_and_leaves_the_transaction_usable(pair: SitePair) -> None:
    now = timezone.now()
    rows = [_sample(pair, "fiber", now), _sample(pair, "fiber", now, rtt_ms="x")]
    with pytest.raises(psycopg2.DataError):
        samples_copy("wan_linksample", LINK_COLUMNS, rows)
    assert _sql("SELECT count(*) FROM wan_linksample") == [(0,)]


def test_retention_drops_whole_days_past_their_table_s_limit(db: None) -> None:
    _drop_all()
    today = NOON.date()
    for age in range(0, 36, 3):
        partitions_make(today - timedelta(days=age))
    dropped = partitions_drop(today)
    for table, days in PARTITIONED.items():
        oldest = today - timedelta(days=days)
        left = _partitions(table)
        assert f"{table}_{oldest:%Y%m%d}" in left
        assert all(_day(name) >= oldest for name in left)
        assert left.isdisjoint(dropped)
        assert any(name.startswith(table) for name in dropped)
    assert partitions_drop(today) == []


def _day(partition: str) -> date:
    return datetime.strptime(partition.rsplit("_", 1)[-1], "%Y%m%d").replace(tzinfo=UTC).date()


def test_task_keeps_today_writable(pair: SitePair) -> None:
    _drop_all()
    partitions()
    samples_copy("wan_trafficbin", BIN_COLUMNS, [(timezone.now().isoformat(), 1, "bulk", 10)])
    assert _sql("SELECT sum(bytes)::int FROM wan_trafficbin") == [(10,)]


def test_failures_are_kept_as_long_as_the_hours_that_a_report_counts() -> None:
    assert RETENTION["wan.FailoverEvent"].days >= HOURS_KEPT.days


def test_minutes_and_hours_go_when_they_are_old() -> None:
    now = timezone.now().replace(minute=0, second=0, microsecond=0)
    for days in (0, 31, 33, 396, 398):
        for column in ("minute", "hour"):
            count = {"minute": "sample", "hour": "minute"}[column]
            statement = (
                f"INSERT INTO wan_link{column} (wan_link_id, {column}, {count}_count) VALUES (1, %s, %s)"
            )
            _sql(statement, now - timedelta(days=days), days)
    minutes_pack(now + timedelta(hours=1))
    partitions()
    assert _sql("SELECT unnest(sample_count) FROM wan_minutepack ORDER BY 1") == [(0,), (31,)]
    assert _sql("SELECT minute_count FROM wan_linkhour ORDER BY 1") == [(1,), (31,), (33,), (396,)]
    assert _sql("SELECT min(month) >= %s FROM wan_linkmonth", now - HOURS_KEPT) == [(True,)]


def test_a_month_s_totals_equal_its_hours_whenever_minutes_arrive() -> None:
    month, end = NOON.replace(day=1, hour=0), NOON.replace(month=4, day=1, hour=0)
    chance = random.Random(1)
    moments = [end + timedelta(minutes=each) for each in chance.sample(range(-3000, 300), 60)]
    for part in (moments[:20], moments[20:40], moments[40:]):
        for at in part:
            _sql(
                "INSERT INTO wan_linkminute (wan_link_id, minute, sample_count, rtt_ms_avg, rtt_ms_max, rx_bps_avg) "
                "VALUES (%s, %s, 1, %s, %s, 8)",
                *(chance.choice([1, 2]), at, chance.choice([None, 10, 30]), chance.randrange(99)),
            )
        minutes_pack(end + timedelta(hours=chance.randrange(-20, 6)))
        found = month_measurements([1, 2], month, end)
        expected = _sql(
            """SELECT wan_link_id, sum(heard_count) * 60, max(rtt_ms_max), sum(minute_count) * 60,
                      sum(rtt_ms_avg * minute_count) / sum(minute_count) FILTER (WHERE rtt_ms_avg IS NOT NULL)
               FROM wan_linkhour WHERE hour < %s GROUP BY 1""",
            end,
        )
        assert len(expected) == 2
        for link, *values in expected:
            names = ("heard_s", "rtt_ms_max", "rx_bytes", "rtt_ms_avg")
            assert [found[link][name] for name in names] == pytest.approx(values)
    minutes_pack(end + timedelta(days=1))
    complete = month_measurements([1, 2], month, end)
    _sql("DELETE FROM wan_linkhour")
    assert complete[1]["rx_bytes"] + complete[2]["rx_bytes"] == 60 * sum(at < end for at in moments)
    assert month_measurements([1], month, end)[1]["rx_bytes"], "packed hours are not read again"


@pytest.mark.parametrize(
    ("at_s", "is_good"),
    [(NOON.timestamp(), True), (NOON.timestamp() + 3599, True), (NOON.timestamp() - 3599, True),
     (NOON.timestamp() + 3601, False), (NOON.timestamp() - 3601, False), (0, False), (1e18, False), (-1e18, False),
     (float("nan"), False), (float("inf"), False)],
)  # fmt: skip
def test_only_times_near_ours_are_storable(at_s: float, is_good: bool) -> None:
    assert is_storable(at_s, NOON) is is_good


def test_roll_up_writes_one_row_per_link_and_minute_of_side_a_and_repeats_itself(pair: SitePair) -> None:
    minute = timezone.now().replace(second=0, microsecond=0) - timedelta(minutes=2)
    samples_copy(
        "wan_linksample",
        LINK_COLUMNS,
        [
            _sample(pair, "fiber", minute, rtt_ms=10, loss_ratio=0, rx_bps=100, tx_bps=1),
            _sample(
                pair, "fiber", minute + timedelta(seconds=59), rtt_ms=30, loss_ratio=0.5, rx_bps=300, tx_bps=3
            ),
            _sample(pair, "fiber", minute + timedelta(seconds=60), rtt_ms=50),
            _sample(pair, "dsl", minute, rtt_ms=5),
            _sample(pair, "fiber", minute, device="b", rtt_ms=999),
        ],
    )
    ids = {row.link.name: row.pk for row in WanLink.objects.select_related("link")}
    columns = "wan_link_id, minute, rtt_ms_avg, rtt_ms_max, loss_ratio_avg, rx_bps_avg, sample_count"
    rows = f"SELECT {columns} FROM wan_linkminute"
    expected = {
        (ids["fiber"], minute, 20.0, 30.0, 0.25, 200.0, 2),
        (ids["fiber"], minute + timedelta(minutes=1), 50.0, 50.0, None, None, 1),
        (ids["dsl"], minute, 5.0, 5.0, None, None, 1),
    }
    for _ in range(2):
        minutes_roll_up(minute + timedelta(seconds=30))
        assert set(_sql(rows)) == expected
    samples_copy("wan_linksample", LINK_COLUMNS, [_sample(pair, "dsl", minute, rtt_ms=15)])
    rollup()
    assert (ids["dsl"], minute, 10.0, 15.0, None, None, 2) in set(_sql(rows)), "a late sample is taken over"


def test_series_is_side_a_ascending_limited_and_the_same_by_minute(pair: SitePair) -> None:
    start = timezone.now().replace(second=0, microsecond=0) - timedelta(minutes=3)
    times = [start + timedelta(seconds=20 * step) for step in (5, 0, 3, 1)]
    rows = [_sample(pair, "fiber", at, rtt_ms=index) for index, at in enumerate(times)]
    samples_copy(
        "wan_linksample", LINK_COLUMNS, [*rows, _sample(pair, "fiber", start, device="b", rtt_ms=77)]
    )
    pk = WanLink.objects.get(link__name="fiber").pk
    series = link_series(pk, start, "raw", 10)
    assert [(row["at_s"], row["rtt_ms"]) for row in series] == sorted(
        (at.timestamp(), float(index)) for index, at in enumerate(times)
    )
    assert series[0].keys() == {"at_s", "rtt_ms", "jitter_ms", "loss_ratio", "rx_bps", "tx_bps", "is_summary"}
    assert len(link_series(pk, start, "raw", 2)) == 2
    assert link_series(pk, times[0] + timedelta(seconds=1), "raw", 9) == []
    minutes_roll_up(start)
    by_minute = link_series(pk, start, "1m", 10)
    assert [(row["at_s"] - start.timestamp(), row["rtt_ms"]) for row in by_minute] == [(0, 2.0), (60, 1.0)]


def test_goodput_is_the_busier_direction_per_second(pair: SitePair) -> None:
    second = timezone.now().replace(microsecond=0) - timedelta(seconds=10)
    samples_copy(
        "wan_linksample",
        LINK_COLUMNS,
        [
            _sample(pair, "fiber", second, rx_bps=100, tx_bps=900),
            _sample(pair, "fiber", second + timedelta(milliseconds=500), rx_bps=300, tx_bps=10),
            _sample(pair, "dsl", second + timedelta(seconds=1), rx_bps=5, tx_bps=4),
            _sample(pair, "lte", second),
            _sample(pair, "fiber", second, device="b", rx_bps=10**6, tx_bps=10**6),
        ],
    )
    at_s = second.timestamp()
    assert goodput_by_second(second) == [("fiber", at_s, 600.0), ("dsl", at_s + 1, 5.0)]


def test_bins_of_a_flow_are_summed_and_cut_to_the_window(db: None) -> None:
    start = timezone.now().replace(microsecond=0)
    rows = [(start + timedelta(milliseconds=10 * step), 1, "bulk", 100 + step) for step in range(3)]
    rows += [(start, 2, "bulk", 1000), (start + timedelta(milliseconds=10), 1, "voice", 7)]
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)
    rows = [(start, 3, "bulk", 10**6)]
    samples_copy("wan_trafficbin", BIN_COLUMNS, rows)  # of a receiver that nobody asks for
    flows = traffic_bins(start, start + timedelta(milliseconds=20), [1, 2])
    at_s = start.timestamp()
    assert flows["bulk"] == [(at_s, 1100), (pytest.approx(at_s + 0.01), 101)]
    assert [size for _, size in flows["voice"]] == [7]
