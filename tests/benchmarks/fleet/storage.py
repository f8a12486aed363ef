"""The database per branch at full retention. Random values, which do not compress, are packed by the product."""

from nfvportal.server.bench.rows import Row
from tests.benchmarks.fleet.bed import fleet_bed

SIZE, DAYS = 50, 2
MINUTE_DAYS, HOUR_DAYS = 33, 397  # the minutes of the current day come on top of 32
HISTORY = f"""
    INSERT INTO wan_linkminute
    SELECT id, at, random(), random(), random(), random(), random(), 200 + 40 * random(), random(), random(), random(),
           random(), random(), random(), true
    FROM generate_series(current_date - {DAYS + 1}, current_date - interval '1 day 1 minute', '1 minute') at,
         wan_wanlink;
    INSERT INTO wan_linkhour
    SELECT id, at, 1, 1, 0, 1, 1, 1, 60, 60, 1
    FROM generate_series(current_date - {HOUR_DAYS}, current_date - {DAYS + 2}, '1 hour') at, wan_wanlink ORDER BY at;
    INSERT INTO wan_usagehour (gateway_id, hour, hosts, destinations)
    SELECT gateway_a_id, at, jsonb_object_agg(address, sizes) FILTER (WHERE n <= 50),
           coalesce(jsonb_object_agg(address, sizes) FILTER (WHERE at > now() - interval '1 day'), '{{}}')
    FROM (
        SELECT gateway_a_id, at, n, host('1.0.0.0'::inet + (3e9 * random())::bigint) AS address,
               jsonb_build_array((1e9 * random())::int, (1e8 * random())::int, 'desk-' || n) AS sizes
        FROM wan_sitepair, generate_series(now() - interval '7 days', now(), '1 hour') at, generate_series(1, 200) n
    ) talkers GROUP BY 1, 2;
    INSERT INTO wan_deniedconnection (gateway_id, first_at, at, source, destination, service, rule, packet_count)
    SELECT gateway_a_id, now(), now(), '10.100.200.100', '198.18.100.100', 'tcp:' || n, 'deny zone:trusted to any', n
    FROM generate_series(1, 5000) n, wan_sitepair;
    INSERT INTO wan_busiesthost (gateway_id, minute, is_upload, address, name, size_bytes)
    SELECT gateway_a_id, now() - n * interval '1 minute', true, '10.100.200.100', 'desk-10', n
    FROM generate_series(1, 5000) n, wan_sitepair;
    COMMIT; SELECT 1
"""
PARTITIONS = """
from datetime import date, timedelta
from apps.wan.history.portal.samples import days_make
for table in ("wan_minutepack", "wan_gatewayload"):
    days_make(table, [date.today() - timedelta(days) for days in range(32)])
"""
LOAD = """
    INSERT INTO wan_gatewayload
    SELECT gateway_a_id, at, array_agg(n), array_agg(99 * random()), array_agg(99 * random()), array_agg(n)
    FROM wan_sitepair, generate_series(current_date - 31, date_trunc('hour', now()) - interval '3 hours', '1 hour') at,
         generate_series(0, 59) n
    WHERE name LIKE '{pairs}' GROUP BY 1, 2 ORDER BY 2;
    COMMIT; SELECT 1
"""
MEASURES = {
    **dict.fromkeys(("rtt_ms_avg", "rtt_ms_min", "rtt_ms_max", "jitter_ms_avg"), "20 * random()"),
    **{f"{way}_bps_{each}": "1e7 * random()" for way in ("rx", "tx") for each in ("avg", "min", "max")},
    "loss_ratio_avg": "0.1 * (random() < 0.01)::int",
    "sample_count": "240",
}
# One minute in a hundred is lossy, so the timeline has more findings than it shows.
MONTH = f"""
    INSERT INTO wan_minutepack (wan_link_id, hour, minutes, {", ".join(MEASURES)})
    SELECT w.id, at, array_agg(n), {", ".join(f"array_agg({each})" for each in MEASURES.values())}
    FROM wan_wanlink w JOIN wan_sitepair p ON p.id = w.pair_id AND p.name = 'b1', generate_series(0, 59) n,
         generate_series(current_date - 31, date_trunc('hour', now()) - interval '3 hours', '1 hour') at
    GROUP BY 1, 2;
    INSERT INTO wan_linkhour SELECT wan_link_id, hour, 10, 20, 0, 5e6, 5e6, 1e7, 60, 60, 1 FROM wan_minutepack
    WHERE hour <= now() - interval '3 hours' ON CONFLICT DO NOTHING;
    {LOAD.format(pairs="b1")}
"""
SIZES = """
    SELECT coalesce(substring(relname FROM 'minutepack|linkminute|linkhour|usagehour|load|denied|host'), 'other'),
           sum(pg_total_relation_size(relid))::float8
    FROM pg_stat_user_tables GROUP BY 1
"""


def month_enter(bed):
    """Give branch ``b1`` a month of history, and return the ID of its site."""
    bed.portal.manage("shell", "-c", PARTITIONS)
    bed.portal.ask(MONTH)
    return bed.portal.ask("SELECT id FROM inventory_site WHERE name = 'b1'")[0][0]


def storage_rows(options):
    with fleet_bed(SIZE) as bed:
        bed.join()
        bed.portal.ask(HISTORY)
        bed.portal.manage("shell", "-c", PARTITIONS)
        bed.portal.ask(LOAD.format(pairs="%"))
        while bed.count("wan_linkminute WHERE minute < current_date - 1"):
            bed.portal.manage("shell", "-c", "from apps.wan.tasks import rollup; rollup()")
        size_mb = {name: size / SIZE / 1e6 for name, size in bed.portal.ask(SIZES)}
    size_mb["minutepack"] *= MINUTE_DAYS / DAYS
    size_mb["linkminute"] *= 2 / (
        24 * DAYS
    )  # it holds up to two hours; its index still has the size of all days
    detail = {name: round(each, 2) for name, each in size_mb.items()}
    return [Row("database_per_branch", sum(size_mb.values()), "MB", 20, detail=detail)]
