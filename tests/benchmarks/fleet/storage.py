"""The database per branch at full retention. Random values, which do not compress, are packed by the product."""

from nfvportal.bench.rows import Row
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
    SELECT gateway_a_id, at, jsonb_object_agg(address, sizes) FILTER (WHERE n <= 50), jsonb_object_agg(address, sizes)
    FROM (
        SELECT gateway_a_id, at, n, host('1.0.0.0'::inet + (3e9 * random())::bigint) AS address,
               jsonb_build_array((1e9 * random())::int, (1e8 * random())::int, 'desk-' || n) AS sizes
        FROM wan_sitepair, generate_series(now() - interval '1 day', now(), '1 hour') at, generate_series(1, 200) n
    ) talkers GROUP BY 1, 2;
    COMMIT; SELECT 1
"""
SIZES = """
    SELECT coalesce(substring(relname FROM 'wan_(minutepack|linkminute|linkhour|usagehour)'), 'other'),
           sum(pg_total_relation_size(relid))::float8
    FROM pg_stat_user_tables GROUP BY 1
"""


def storage_rows(options):
    with fleet_bed(SIZE) as bed:
        bed.join()
        bed.portal.ask(HISTORY)
        while bed.count("wan_linkminute WHERE minute < current_date - 1"):
            bed.portal.manage("shell", "-c", "from apps.wan.tasks import rollup; rollup()")
        size_mb = {name: size / SIZE / 1e6 for name, size in bed.portal.ask(SIZES)}
    size_mb["minutepack"] *= MINUTE_DAYS / DAYS
    size_mb["linkminute"] *= 2 / (
        24 * DAYS
    )  # it holds up to two hours; its index still has the size of all days
    detail = {name: round(each, 2) for name, each in size_mb.items()}
    return [Row("database_per_branch", sum(size_mb.values()), "MB", 15, detail=detail)]
